import { execFileSync } from "node:child_process";
import { closeSync, constants, mkdtempSync, openSync, readFileSync, readSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { PassThrough } from "node:stream";
import { buffer } from "node:stream/consumers";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import type { KvctlError } from "../errors/kvctl-error.ts";
import { StandardStream, openPrivateStream } from "./stdout.ts";

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "kvctl-stream-"));
});
afterEach(() => rmSync(directory, { recursive: true }));

const never = (): never => {
  throw new Error("not expected");
};

test("writes synchronously to a file", async () => {
  const path = join(directory, "out");
  const fd = openSync(path, "w");
  const stream = new StandardStream({ fd, openStream: never, onReaderGone: never, onFailure: never });

  stream.write("é\n");
  stream.write("");
  stream.write("x".repeat(100_000));

  expect(readFileSync(path, "utf8")).toBe(`é\n${"x".repeat(100_000)}`);
  await stream.written();
  closeSync(fd);
});

test.each([
  ["a descriptor that cannot be written to", "r", /^Error: {2}cannot write output: EBADF/],
  ["a full disk", null, /^Error: {2}cannot write output: ENOSPC/],
])("reports %s as E_FILE", (_what, flag, message) => {
  const fd = flag === null ? openSync("/dev/full", "w") : openSync("/dev/null", flag);
  const failures: KvctlError[] = [];
  const onFailure = (error: KvctlError): void => void failures.push(error);
  const stream = new StandardStream({ fd, openStream: never, onReaderGone: never, onFailure });

  stream.write("a");

  expect(failures).toEqual([
    expect.objectContaining({ code: "E_FILE", message: expect.stringMatching(message) }),
  ]);
  closeSync(fd);
});

describe("on a pipe", () => {
  let reader: number;
  let writer: number;
  beforeEach(() => {
    const path = join(directory, "pipe");
    execFileSync("mkfifo", [path]);
    reader = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
    writer = openSync(path, constants.O_WRONLY | constants.O_NONBLOCK);
  });
  afterEach(() => closeSync(writer));

  test("passes overflow to the Node.js stream, in order and without loss", async () => {
    const rest = new PassThrough({ highWaterMark: 1 });
    const stream = new StandardStream({
      fd: writer,
      openStream: () => rest,
      onReaderGone: never,
      onFailure: never,
    });
    const text = Array.from({ length: 100_000 }, (_, i) => `${i}\n`).join("");
    const later = buffer(rest);

    stream.write(text);
    stream.write("end\n");
    await stream.written();
    rest.end();

    const scratch = Buffer.alloc(text.length);
    const immediate = scratch.subarray(0, readSync(reader, scratch));
    expect(immediate.length).toBeLessThan(text.length); // the pipe must have overflowed
    expect(Buffer.concat([immediate, await later]).toString()).toBe(`${text}end\n`);
    closeSync(reader);
  });

  test("reports a closed reader", () => {
    let gone = 0;
    closeSync(reader);
    const stream = new StandardStream({
      fd: writer,
      openStream: never,
      onReaderGone: () => gone++,
      onFailure: never,
    });
    stream.write("a");
    expect(gone).toBe(1);
  });

  test("uses only the stream after neverBlock", async () => {
    const rest = new PassThrough();
    const stream = new StandardStream({
      fd: writer,
      openStream: () => rest,
      onReaderGone: never,
      onFailure: never,
    });

    stream.neverBlock();
    stream.write("a");
    await stream.written();

    expect(rest.read().toString()).toBe("a");
    closeSync(reader);
  });

  test("leaves the shared descriptor in blocking mode", async () => {
    const shared = openSync(join(directory, "pipe"), constants.O_WRONLY);
    const stream = openPrivateStream(shared, never);

    await new Promise((resolve) => stream.write("a", resolve));

    expect(readSync(reader, Buffer.alloc(2))).toBe(1);
    const about = readFileSync(`/proc/self/fdinfo/${shared}`, "latin1");
    const [, flags = ""] = /^flags:\s*(\d+)$/m.exec(about) ?? [];
    expect(flags).not.toBe("");
    expect(Number.parseInt(flags, 8) & constants.O_NONBLOCK).toBe(0);
    stream.destroy();
    closeSync(shared);
    closeSync(reader);
  });

  test("uses the given stream if the descriptor is not a pipe", () => {
    const file = openSync(join(directory, "out"), "w");
    const given = new PassThrough();
    expect(openPrivateStream(file, () => given)).toBe(given);
    closeSync(file);
    closeSync(reader);
  });

  test.each(["EPIPE", "ECONNRESET"])("reports a reader that closes during a pending write: %s", (code) => {
    let gone = 0;
    const rest = new PassThrough();
    const stream = new StandardStream({
      fd: writer,
      openStream: () => rest,
      onReaderGone: () => gone++,
      onFailure: never,
    });
    stream.write("x".repeat(1_000_000));
    rest.emit("error", Object.assign(new Error(`write ${code}`), { code }));
    expect(gone).toBe(1);
    closeSync(reader);
  });
});
