import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { rootCertificates } from "node:tls";
import { expect, onTestFinished, test } from "vitest";
import { loadCredentials, secureContextError } from "./load.ts";

const NO_FILES = { certFile: "", keyFile: "", clientCertAuth: false, trustedCaFile: "", caFile: "" };

const [OLD = "", NEW = ""] = rootCertificates;
const commented = (text: string): string => text.replaceAll(/^/gm, "# ");

test.each([
  ["# before each line", `${OLD.replaceAll(/^/gm, "#")}\n${NEW}`, [NEW]],
  ["# before the first line only", `${NEW}\n# ${OLD}`, [NEW]],
  ["// before each line", `${OLD.replaceAll(/^/gm, "  // ")}\n${NEW}`, [NEW]],
  ["; after a byte order mark", `\uFEFF;${OLD}\r\n${NEW}`, [NEW]],
  ["# before the only CA", `#${OLD}`, []],
  ["the first joined CA", `${commented(OLD)}${NEW}`, [NEW]],
  ["the second joined CA", `${NEW}${commented(OLD)}`, [NEW]],
  ["the second joined CA, after the shared line", `${NEW}${commented(OLD).slice(2)}`, [NEW]],
  ["two of three joined CAs", `${commented(OLD + OLD)}${NEW}`, [NEW]],
  ["a banner", `# ----------BEGIN CERTIFICATE---------- of ours\n${NEW}`, [NEW]],
  ["comments above them", `# old\n${OLD}\n# new\r\n${NEW}`, [OLD, NEW]],
  ["no newline between them", `\uFEFF${OLD}${NEW}`, [OLD, NEW]],
])("trusts only the CAs that are not commented out: %s", async (_, text, trusted) => {
  expect(await trustedBy(text)).toEqual(trusted);
});

test.each(["", "\n", "\r\n"])(
  "ignores any commented-out subset of three CAs joined by %j",
  async (separator) => {
    const three = rootCertificates.slice(0, 3);
    const text = three.join(separator);
    for (let choice = 0; choice < 8; choice++) {
      const removed = three.filter((_, i) => (choice >> i) & 1);
      const overlapsRemoved = (start: number, end: number): boolean =>
        removed.some((pem) => start < text.indexOf(pem) + pem.length && end > text.indexOf(pem));
      const edited = text.replaceAll(/.+/g, (line, at: number) =>
        overlapsRemoved(at, at + line.length) ? `#\t${line}` : line,
      );

      expect(await trustedBy(edited), `choice ${choice}`).toEqual(
        three.filter((pem) => !removed.includes(pem)),
      );
    }
  },
);

async function trustedBy(text: string): Promise<unknown> {
  const directory = await mkdtemp(join(tmpdir(), "kvd-tls-"));
  onTestFinished(() => rm(directory, { recursive: true }));
  const trustedCaFile = join(directory, "ca.crt");
  await writeFile(trustedCaFile, text);
  const { dial } = await loadCredentials({ ...NO_FILES, trustedCaFile });
  return dial?.ca;
}

test.each([
  ["error:0A00018E:SSL routines::ca md too weak", "tls-signature-weak"],
  ["error:0A00018F:SSL routines::ee key too small", "tls-key-too-short"],
  ["error:05800074:x509 certificate routines::key values mismatch", "tls-files-rejected"],
])("reports %s as %s", (reason, code) => {
  expect(secureContextError(new Error(reason), "a.crt").fields).toEqual({ code, file: "a.crt" });
});
