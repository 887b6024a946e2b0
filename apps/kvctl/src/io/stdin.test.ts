import { expect, test } from "vitest";
import { InputBytes, readValue } from "./stdin.ts";

async function* input(...chunks: readonly Uint8Array[]): AsyncGenerator<Buffer> {
  for (const chunk of chunks) yield Buffer.from(chunk);
}

test("reads a value to EOF byte for byte, including the final newline", async () => {
  expect([...(await readValue(input(Uint8Array.of(0xff, 0), Uint8Array.of(0x0a))))]).toEqual([0xff, 0, 0x0a]);
});

test("rejects empty input as a missing value", async () => {
  await expect(readValue(input())).rejects.toMatchObject({
    code: "E_ARGUMENT",
    message: "Error:  value required",
  });
});

test("rejects input that exceeds the server's size limit", async () => {
  const mebibyte = new Uint8Array(1024 * 1024);

  await expect(readValue(input(...Array.from({ length: 11 }, () => mebibyte)))).rejects.toMatchObject({
    code: "E_ARGUMENT",
  });
});

async function linesOf(...chunks: readonly Uint8Array[]): Promise<string[]> {
  const bytes = new InputBytes(() => input(...chunks));
  const lines: string[] = [];
  for (let line = await bytes.line(); line !== null; line = await bytes.line()) lines.push(line.toString());
  return lines;
}

test("splits lines only at line feeds, across chunk boundaries", async () => {
  const bytes = Buffer.from("ключ\u2028\r\n\nlast");

  const lines = await linesOf(bytes.subarray(0, 3), bytes.subarray(3));

  expect(lines).toEqual(["ключ\u2028\r", "", "last"]);
});

test("reads a binary value after a password line", async () => {
  const bytes = new InputBytes(() =>
    input(Buffer.from("pass"), Buffer.from("word\nval"), Uint8Array.of(0xff, 0x0a)),
  );

  const password = await bytes.line();
  const value = await readValue(bytes.rest());

  expect(password?.toString()).toBe("password");
  expect(value).toEqual(Buffer.from([...Buffer.from("val"), 0xff, 0x0a]));
});

test("reports the reason for a read error", async () => {
  const cause = Object.assign(new Error("EISDIR: illegal operation on a directory, read"), {
    code: "EISDIR",
  });
  const bytes = new InputBytes(() => ({
    [Symbol.asyncIterator]: () => ({ next: () => Promise.reject(cause) }),
  }));

  await expect(bytes.line()).rejects.toMatchObject({
    code: "E_FILE",
    message: "Error:  cannot read standard input: is a directory",
  });
});
