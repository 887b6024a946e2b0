import { execFileSync } from "node:child_process";
import { closeSync, constants, mkdtempSync, openSync, readFileSync, readSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { StderrWriter } from "./stderr-writer.ts";
import type { LostLines } from "./stderr-writer.ts";

let dir: string;
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), "kvd-log-output-"));
});
afterEach(() => rmSync(dir, { recursive: true, force: true }));

/** Opens both ends of a FIFO. `read` drains it. */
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
        return text; // EAGAIN: the pipe is empty
      }
    }
  };
  return { writer, read, closeReader: () => closeSync(reader), [Symbol.dispose]: () => closeSync(writer) };
}

const line = (n: number): string => `${String(n).padStart(99, ".")}\n`;

test("writes synchronously if the reader keeps up", () => {
  using to = pipe();

  new StderrWriter(to.writer).write("one\n");

  expect(to.read()).toBe("one\n");
});

test("does not block on a stalled reader, and delivers every line when it resumes", async () => {
  using to = pipe();
  const output = new StderrWriter(to.writer);

  const lines = Array.from({ length: 5_000 }, (_, n) => line(n)); // 500 KB, more than the pipe buffer
  for (const one of lines) output.write(one);

  let text = "";
  while (text.length < lines.length * 100) {
    text += to.read();
    await new Promise((resolve) => setImmediate(resolve));
  }
  expect(text).toBe(lines.join(""));
});

test("keeps the newest lines intact when the queue overflows, and counts the dropped ones", () => {
  using to = pipe();
  const output = new StderrWriter(to.writer);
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
  expect(lost).toStrictEqual([{ count: 30_000 - lines.length, reason: "reader too slow" }]);
});

test("flush times out on a stalled reader", () => {
  using to = pipe();
  const output = new StderrWriter(to.writer);
  for (let n = 0; n < 5_000; n++) output.write(line(n));

  output.flush(50);

  expect(to.read()).toContain(line(0));
});

test("survives a closed reader and reports the lost lines to the next one", () => {
  using to = pipe();
  const output = new StderrWriter(to.writer);
  const lost: LostLines[] = [];
  output.onLost = (one) => {
    lost.push(one);
    output.write("reported\n");
  };

  to.closeReader();
  output.write("one\n");
  output.write("two\n");
  const successor = openSync(join(dir, "pipe"), constants.O_RDONLY | constants.O_NONBLOCK);
  output.write("three\n");

  const buffer = Buffer.alloc(100);
  expect(buffer.toString("latin1", 0, readSync(successor, buffer))).toBe("three\nreported\n");
  expect(lost).toStrictEqual([{ count: 2, reason: "broken pipe" }]);
  closeSync(successor);
});

test("appends to a file after the lines of other writers", () => {
  const path = join(dir, "file");
  const descriptor = openSync(path, "a");
  const output = new StderrWriter(descriptor);

  output.write("one\n");
  execFileSync("sh", ["-c", `echo other >>"$1"`, "sh", path]);
  output.write("two\n");

  expect(readFileSync(path, "latin1")).toBe("one\nother\ntwo\n");
  closeSync(descriptor);
});
