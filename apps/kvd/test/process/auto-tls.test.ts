// Tests --auto-tls and --peer-auto-tls on one member. etcd/takeover-tls.long.test.ts has the clusters.

import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { existsSync, readFileSync, statSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { createServer } from "node:tls";
import { expect, test } from "vitest";
import { freePorts } from "../../../../testing/harness/addresses.ts";
import { makeCa, makeCertificate, makeSelfSigned } from "../../../../testing/harness/certificates.ts";
import { newMember, type Member } from "../../../../testing/harness/member.ts";
import { probe } from "../support/tls-probe.ts";

const secure = (url: string): string => url.replace("http:", "https:");

function httpsFlags({ clientUrl, peerUrl }: Member): readonly string[] {
  return [
    "--replace-etcd3",
    ...["listen", "advertise"].map((name) => `--${name}-client-urls=${secure(clientUrl)}`),
    ...["listen", "initial-advertise"].map((name) => `--${name}-peer-urls=${secure(peerUrl)}`),
  ];
}

test("generates certificates at the first start, and replaces only a corrupt one", async () => {
  await using member = await newMember("a");
  const flags = [...httpsFlags(member), "--auto-tls", "--peer-auto-tls", "--self-signed-cert-validity=3"];
  const path = (name: string): string => join(member.dataDir, "fixtures", name);
  const stored = () => ["client", "peer"].map((kind) => readFileSync(path(`${kind}/cert.pem`), "utf8"));
  const run = async (): Promise<void> => {
    await member.start(flags);
    await member.process.logged(/web console is at/);
    const [client, peer] = stored();
    for (const [url, ca] of [
      [member.clientUrl, client],
      [member.peerUrl, peer],
    ] as const) {
      const pinned = { ca, rejectUnauthorized: true };
      expect((await probe(secure(url), null, "http/1.1", pinned)).isServed).toBe(true);
    }
    await member.process.kill("SIGTERM");
  };

  expect((await member.spawn([...flags, "--check-config"]).exit()).code).toBe(0);
  expect(existsSync(member.dataDir)).toBe(false);
  await run();
  const [client = "", peer] = stored();
  const { validFrom, validTo } = new X509Certificate(client);
  expect(Math.round((Date.parse(validTo) - Date.parse(validFrom)) / 86_400_000)).toBe(3 * 365);
  expect(statSync(path("peer/key.pem")).mode & 0o777).toBe(0o600);

  truncateSync(path("peer/key.pem"), 40);
  await run();
  expect(stored()[0]).toBe(client);
  expect(stored()[1]).not.toBe(peer);
  expect(member.process.log.match(/code=(?:tls-|data-dir-)[\w-]+/g)).toEqual([
    "code=tls-auto-unauthenticated",
  ]);
});

test.for(["--auto-tls", "--auto-tls --peer-auto-tls"])(
  "%s does not turn off the verification of a peer port with certificate files",
  async (line) => {
    await using member = await newMember("a");
    const { hostname: host } = new URL(member.peerUrl);
    const ca = makeCa(member.dir, "ca");
    const own = makeCertificate(member.dir, "own", { ca, host });
    const other = makeSelfSigned(member.dir, "other");
    const [port] = await freePorts(host, 1);
    const peer = createServer({ cert: readFileSync(other.cert), key: readFileSync(other.key) });
    await once(peer.listen(port, host).unref(), "listening");

    const started = member.spawn([
      ...httpsFlags(member),
      ...line.split(" "),
      `--initial-cluster=a=${secure(member.peerUrl)},b=https://${host}:${port}`,
      `--peer-cert-file=${own.cert}`,
      `--peer-key-file=${own.key}`,
      `--peer-trusted-ca-file=${ca.cert}`,
    ]);

    await started.logged(/code=peer-stream-down .*self.signed certificate/);
    expect((await probe(secure(member.peerUrl), other)).isServed).toBe(false);
    expect((await probe(secure(member.peerUrl), own)).isServed).toBe(true);
    peer.close();
  },
);
