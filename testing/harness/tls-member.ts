// Starts a single member whose client port has TLS.

import { makeCa, makeCertificate } from "./certificates.ts";
import { initialCluster, type Member } from "./member.ts";

/** Starts `member` alone. Returns its https client URL, and the path of the CA certificate that verifies it. */
export async function startWithTls(
  member: Member,
  extraFlags: readonly string[],
): Promise<{ readonly url: string; readonly ca: string }> {
  const url = member.clientUrl.replace("http:", "https:");
  const ca = makeCa(member.dir, "ca");
  const { cert, key } = makeCertificate(member.dir, "server", { ca, host: new URL(url).hostname });
  const urls = [`--listen-client-urls=${url}`, `--advertise-client-urls=${url}`];
  await member.start([
    ...initialCluster([member]),
    ...urls,
    `--cert-file=${cert}`,
    `--key-file=${key}`,
    ...extraFlags,
  ]);
  return { url, ca: ca.cert };
}
