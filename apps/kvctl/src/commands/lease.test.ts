import { EventEmitter, once } from "node:events";
import { Client } from "@kv/client";
import { expect, test, vi } from "vitest";
import { Printer } from "../io/print.ts";
import { runProgram } from "../program.ts";

test("lease renew --forever warns while a renewal hangs, and reports when it succeeds", async () => {
  const stderr = new EventEmitter();
  const lines: unknown[] = [];
  stderr.on("line", (line) => lines.push(line));
  const warned = once(stderr, "line");
  using request = vi.spyOn(Client.prototype, "request");
  request.mockResolvedValueOnce({ ttl: 1 }).mockReturnValueOnce(warned).mockRejectedValue(new Error("stop"));
  const printer = new Printer({
    stdout: { write: () => {} },
    stderr: { write: (text) => void stderr.emit("line", text) },
  });
  const words = ["--no-sync", "--endpoints", "http://kv.invalid", "lease", "renew", "-f", "0123456789abcdef"];
  await Promise.allSettled([runProgram(words, { printer, confirm: () => null, environment: {} })]);
  expect(lines.slice(0, 2)).toEqual([
    expect.stringContaining("may expire"),
    expect.stringContaining("renewed again"),
  ]);
});
