import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { readPassword } from "./password-file.ts";

const dir = mkdtempSync(join(tmpdir(), "kvd-root-"));
afterAll(() => rmSync(dir, { recursive: true }));

function file(content: string | Uint8Array): string {
  const path = join(dir, "password");
  writeFileSync(path, content);
  return path;
}

test.each([
  ["new-password", "new-password"],
  ["new-password\n", "new-password"],
  ["new-password\r\n", "new-password"],
  [" two words \n\n", " two words "],
  ["new-password\n \r\n", "new-password"],
])("strips trailing newlines and blank lines from %j", async (content, password) => {
  expect(await readPassword(file(content), "root-password-file")).toBe(password);
});

test("strips a byte-order mark", async () => {
  const content = Buffer.from("\ufeffnew-password\r\n");

  expect(await readPassword(file(content), "root-password-file")).toBe("new-password");
});

test("returns null if the flag is not set", async () => {
  expect(await readPassword("", "root-password-file")).toBeNull();
});

test.each([
  ["an empty file", () => file("\n"), "password-file-empty"],
  ["UTF-16", () => file(Buffer.from("\ufeffsecret", "utf16le")), "password-file-unreadable"],
  ["Latin-1", () => file(Buffer.from("größe", "latin1")), "password-file-unreadable"],
  ["no file", () => join(dir, "nowhere"), "password-file-unreadable"],
])("fails with %s", async (_, path, code) => {
  await expect(readPassword(path(), "root-password-file")).rejects.toMatchObject({
    code: "E_PASSWORD_FILE",
    fields: { code, flag: "--root-password-file" },
  });
});
