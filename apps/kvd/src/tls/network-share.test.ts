// Certificates may be on a share, and its server may fall silent while the member runs.

import type * as FsPromises from "node:fs/promises";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test, vi } from "vitest";
import { Certificates } from "./certificates.ts";
import { recordingLogger } from "./recording-logger.test.support.ts";

const share = vi.hoisted(() => ({ isSilent: false, waitingCount: 0 }));

vi.mock("node:fs/promises", async (importOriginal) => {
  const real = await importOriginal<typeof FsPromises>();
  const stat = (path: string, options: { readonly bigint: true }): Promise<unknown> => {
    if (!share.isSilent) return real.stat(path, options);
    share.waitingCount++;
    return Promise.withResolvers<unknown>().promise;
  };
  return { ...real, stat };
});

test("looks at files that do not answer keep one thread for all kinds, and leave the others to the log", async () => {
  const directory = await mkdtemp(join(tmpdir(), "kvd-share-"));
  const [trustedCaFile, caFile] = [join(directory, "trusted.crt"), join(directory, "ca.crt")];
  await writeFile(trustedCaFile, "");
  await writeFile(caFile, "");
  const files = { certFile: "", keyFile: "", clientCertAuth: false, trustedCaFile, caFile };
  const looks: (() => void)[] = [];
  const clock = {
    unixMs: () => 0,
    after: (_delayMs: number, callback: () => void) => {
      looks.push(callback);
      return () => undefined;
    },
  };
  const deps = { logger: recordingLogger([]), clock };
  const peer = await Certificates.open("peer", files, [], deps);
  const client = await Certificates.open("client", files, [], deps);
  for (const certificates of [peer, client]) certificates.watch(() => undefined);

  share.isSilent = true;
  for (const look of looks) look();
  await new Promise((resolve) => {
    setImmediate(resolve);
  });

  expect(share.waitingCount).toBe(1);
  for (const certificates of [peer, client]) certificates.close();
  await rm(directory, { recursive: true });
});
