// Runs `get --raw` against an in-process server.

import { startTestServer } from "@kv/client/testing";
import { expect, test } from "vitest";
import { Printer } from "../io/print.ts";
import { runProgram } from "../program.ts";

async function getRaw(url: string, ...argv: readonly string[]): Promise<readonly [number, Buffer]> {
  const chunks: Uint8Array[] = [];
  const write = (data: string | Uint8Array): void => void chunks.push(Buffer.from(data));
  const printer = new Printer({ stdout: { write, writeBytes: write }, stderr: { write: () => undefined } });
  const words = ["--timeout", "1m", "--total-timeout", "0", "--endpoints", url, "get", "--raw", ...argv];
  return [await runProgram(words, { printer, confirm: () => null, environment: {} }), Buffer.concat(chunks)];
}

test("--raw prints exact bytes at level 0, and nothing after an error", async () => {
  await using server = await startTestServer({ featureLevel: 0 });
  const everyByte = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte));
  // The second code unit of U+1F4A9 is in the range that stands for raw bytes.
  const mixed = Buffer.concat([Buffer.from("é\u{1f4a9}\ufffd"), Buffer.of(0xff, 0xc3)]);
  for (const value of [Buffer.alloc(0), Buffer.from("é\r\n"), everyByte, mixed]) {
    await server.client.keys.set("/dir/key", value);
    expect(await getRaw(server.url, "/dir/key")).toStrictEqual([0, value]);
  }

  expect(await getRaw(server.url, "/missing")).toStrictEqual([4, Buffer.alloc(0)]);
  expect(await getRaw(server.url, "/dir")).toStrictEqual([1, Buffer.alloc(0)]);
  expect(await getRaw(server.url, "-o", "json", "/dir/key")).toStrictEqual([1, Buffer.alloc(0)]);
});
