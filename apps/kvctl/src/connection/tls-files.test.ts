import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { rootCertificates } from "node:tls";
import { expect, onTestFinished, test } from "vitest";
import type { GlobalOptions } from "../flags/global-flags.ts";
import { readTlsFiles } from "./tls-files.ts";

test("a reread skips a file that is unchanged, still empty or missing", () => {
  const dir = mkdtempSync(join(tmpdir(), "kvctl-tls-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const caFile = join(dir, "ca.crt");
  const [before = "", after = ""] = rootCertificates;
  writeFileSync(caFile, before);
  const files = readTlsFiles({ caFile, certFile: null, keyFile: null } as GlobalOptions);

  expect(files?.reread?.()).toBeNull();
  writeFileSync(caFile, "");
  expect(files?.reread?.()).toBeNull();
  rmSync(caFile);
  expect(files?.reread?.()).toBeNull();
  writeFileSync(caFile, after);
  expect(String(files?.reread?.()?.ca)).toBe(after);
});
