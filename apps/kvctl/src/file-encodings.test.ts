// Checks that commands strip a byte-order mark from the files that users name, and reject other encodings than UTF-8.

import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { Printer } from "./io/print.ts";
import { runProgram } from "./program.ts";

/** Runs kvctl against a mock server, with `FILE` in `words` replaced by a file that contains `bytes`. */
async function runWithFile(bytes: Buffer, words: readonly string[]) {
  const directory = mkdtempSync(join(tmpdir(), "kvctl-encodings-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const file = join(directory, "input");
  writeFileSync(file, bytes);
  const logins: (string | undefined)[] = [];
  await using server = createServer((request, response) => {
    logins.push(request.headers.authorization);
    response.end('{"action":"get","node":{"key":"/a","value":"v","modifiedIndex":3,"createdIndex":3}}');
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const address = server.address();
  if (address === null || typeof address === "string") throw new Error("the server has no port");

  let stderr = "";
  const printer = new Printer({
    stdout: { write: () => undefined },
    stderr: { write: (text) => void (stderr += text.replace(file, "FILE")) },
  });
  const flags = ["--no-sync", "--timeout=1m", "--total-timeout=0", `-C=http://127.0.0.1:${address.port}`];
  const argv = [...flags, ...words.map((word) => (word === "FILE" ? file : word))];
  const exitCode = await runProgram(argv, { printer, confirm: () => null, environment: {} });
  return { exitCode, stderr, logins };
}

const WITH_PASSWORD = ["-u", "ann", "--password-file", "FILE", "get", "/a"];
const REJECTED = { exitCode: 1, stderr: expect.stringContaining("FILE is not UTF-8"), logins: [] };

test("reads a password file with a byte-order mark", async () => {
  const result = await runWithFile(Buffer.from("\ufeffsecret\r\n"), WITH_PASSWORD);

  expect(result).toEqual({ exitCode: 0, stderr: "", logins: [`Basic ${btoa("ann:secret")}`] });
});

test("rejects a UTF-16 password file before it sends a request", async () => {
  expect(await runWithFile(Buffer.from("\ufeffsecret\r\n", "utf16le"), WITH_PASSWORD)).toEqual(REJECTED);
});

test("import rejects a Latin-1 file before it sends a request", async () => {
  const bytes = Buffer.from('{"key":"/a","value":"1"}\n{"key":"/b","value":"caf\xe9"}\n', "latin1");

  const result = await runWithFile(bytes, ["import", "--file", "FILE"]);

  expect(result).toEqual(REJECTED);
});
