// Allocates the address and certificate of a TLS client listener.

import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePorts, nextHost } from "../../testing/harness/addresses.ts";
import { makeCa, makeCertificate, type CertificateFiles } from "../../testing/harness/certificates.ts";

/** An unused address and a P-256 certificate for it. */
export interface TlsListener extends CertificateFiles {
  readonly url: URL;
}

/** Creates the certificate in a temporary directory, which `stack` deletes. */
export async function newTlsListener(stack: AsyncDisposableStack): Promise<TlsListener> {
  const dir = await mkdtemp(join(tmpdir(), "kv-bench-tls-"));
  stack.defer(() => rm(dir, { recursive: true, force: true }));
  const host = nextHost();
  const [port] = await freePorts(host, 1);
  const files = makeCertificate(dir, "server", { ca: makeCa(dir, "ca"), host });
  return { url: new URL(`https://${host}:${port}`), ...files };
}
