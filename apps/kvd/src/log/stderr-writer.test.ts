import { execFileSync } from "node:child_process";
import { closeSync, constants, mkdtempSync, openSync, readFileSync, readSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { LogOutput } from "./log-output.ts";
import type { LostLines } from "./log-output.ts";

let dir: string;
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), "kvd-log-output-"));
});
afterEach(() => rmSync(dir, { recursive: true, force: true }));

/** A pipe with both ends open; `read` takes what is in it. */
function pipe() {
  const path = join(dir, "pipe");
  execFileSync("mkfifo", [path]);
  const reader = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
  const writer = openSync(path, constants.O_WRONLY);
  const buffer = Buffer.alloc(1_048_576);
  const read = (): string => {
    let text = "";
    for (;;) {
      try {
        const size = readSync(reader, buffer);
        if (size === 0) return text;
        text += buffer.toString("latin1", 0, size);
      } catch {
        return text; // EAGAIN: nothing more for now
      }
    }
  };
  return { writer, read, closeReader: () => closeSync(reader), [Symbol.dispose]: () => closeSync(writer) };
}

const line = (n: number): string => `${String(n).padStart(99, ".")}\n`;

test("what a reader takes is written before the call returns", () => {
  using to = pipe();

  new LogOutput(to.writer).write("one\n");

  expect(to.read()).toBe("one\n");
});

test("a reader that hangs does not stop the writer, and gets everything when it reads again", async () => {
  using to = pipe();
  const output = new LogOutput(to.writer);

  const lines = Array.from({ length: 5_000 }, (_, n) => line(n)); // half a megabyte: more than a pipe holds
  for (const one of lines) output.write(one);

  let text = "";
  while (text.length < lines.length * 100) {
    text += to.read();
    await new Promise((resolve) => setImmediate(resolve));
  }
  expect(text).toBe(lines.join(""));
});

test("of more than the bound the latest lines are kept, whole, and the others counted", () => {
  using to = pipe();
  const output = new LogOutput(to.writer);
  const lost: LostLines[] = [];
  output.onLost = (one) => lost.push(one);

  for (let n = 0; n < 30_000; n++) output.write(line(n));
  let text = "";
  while (lost.length === 0) {
    text += to.read();
    output.flush(0);
  }
  text += to.read();

  const lines = text.trimEnd().split("\n");
  expect(lines.every((one) => /^\.+\d+$/.test(one) && one.length === 99)).toBe(true);
  expect(lines.at(-1)).toMatch(/\.29999$/);
  expect(lost).toStrictEqual([{ count: 30_000 - lines.length, reason: "nobody read them in time" }]);
});

test("the end of the process does not wait for a reader that hangs", () => {
  using to = pipe();
  const output = new LogOutput(to.writer);
  for (let n = 0; n < 5_000; n++) output.write(line(n));

  output.flush(50);

  expect(to.read()).toContain(line(0));
});

test("a reader that has gone is no error; its successor learns what is missing", () => {
  using to = pipe();
  const output = new LogOutput(to.writer);
  const lost: LostLines[] = [];
  output.onLost = (one) => {
    lost.push(one);
    output.write("told\n");
  };

  to.closeReader();
  output.write("one\n");
  output.write("two\n");
  const successor = openSync(join(dir, "pipe"), constants.O_RDONLY | constants.O_NONBLOCK);
  output.write("three\n");

  const buffer = Buffer.alloc(100);
  expect(buffer.toString("latin1", 0, readSync(successor, buffer))).toBe("three\ntold\n");
  expect(lost).toStrictEqual([{ count: 2, reason: "broken pipe" }]);
  closeSync(successor);
});

test("a file gets its lines behind what others write there", () => {
  const path = join(dir, "file");
  const descriptor = openSync(path, "a");
  const output = new LogOutput(descriptor);

  output.write("one\n");
  execFileSync("sh", ["-c", `echo other >>"$1"`, "sh", path]);
  output.write("two\n");

  expect(readFileSync(path, "latin1")).toBe("one\nother\ntwo\n");
  closeSync(descriptor);
});
