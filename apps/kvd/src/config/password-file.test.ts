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
])("of %j line ends and empty lines are none of the password", async (content, password) => {
  expect(await readPassword(file(content), "root-password-file")).toBe(password);
});

test.each(["utf8", "utf16le"] as const)("a byte-order mark is none of the password: %s", async (encoding) => {
  const content = Buffer.from("\ufeffnew-password\r\n", encoding);

  expect(await readPassword(file(content), "root-password-file")).toBe("new-password");
});

test("without the flag there is no password", async () => {
  expect(await readPassword("", "root-password-file")).toBeNull();
});

test.each([
  ["an empty file", () => file("\n"), "is empty"],
  ["no file", () => join(dir, "nowhere"), "cannot read --root-password-file"],
])("%s stops the start", async (_, path, message) => {
  const reading = readPassword(path(), "root-password-file");

  await expect(reading).rejects.toThrow(message);
  await expect(reading).rejects.toMatchObject({ code: "E_PASSWORD_FILE" });
});
