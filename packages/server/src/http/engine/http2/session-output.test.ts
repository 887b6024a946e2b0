import { Writable } from "node:stream";
import { expect, test, vi } from "vitest";
import { SessionOutput } from "./session-output.ts";

/** `writes` has one text per system call. The socket completes a write only when the test calls `drain`. */
function setUp() {
  const writes: string[] = [];
  const callbacks: (() => void)[] = [];
  const socket = new Writable({
    writev(chunks, done) {
      writes.push(chunks.map(({ chunk }) => String(chunk)).join(""));
      callbacks.push(done);
    },
  });
  const output = new SessionOutput(socket);
  const write = (...texts: string[]) => {
    const done = vi.fn<() => void>();
    output.write(
      texts.map((text) => ({ chunk: Buffer.from(text) })),
      done,
    );
    return done;
  };
  return { output, write, writes, drain: () => callbacks.shift()!() };
}

test("writes a small message together with its trailers, and then applies backpressure", () => {
  const { output, write, writes, drain } = setUp();

  output.expectTrailers();
  expect(write("head,", "message,")).toHaveBeenCalledOnce();
  const done = write("trailers");

  expect(writes).toEqual(["head,message,trailers"]);
  expect(done).not.toHaveBeenCalled();
  drain();
  expect(done).toHaveBeenCalledOnce();
});

test("does not wait twice in a row", () => {
  const { output, write, writes } = setUp();

  for (const text of ["a,", "end of a,b"]) {
    output.expectTrailers();
    write(text);
  }

  expect(writes).toEqual(["a,end of a,b"]);
});

test("does not delay a stream's message or a large one", () => {
  const { output, write, writes, drain } = setUp();

  write("event");
  drain();
  output.expectTrailers();
  const done = write("x", "y".repeat(20_000));

  expect(writes.map(({ length }) => length)).toEqual([5, 20_001]);
  expect(done).not.toHaveBeenCalled();
});

test("waits for trailers again after a large write", () => {
  const { output, write, writes, drain } = setUp();
  write("x".repeat(20_000));
  drain();

  output.expectTrailers();
  write("message,");
  write("trailers");

  expect(writes.slice(1)).toEqual(["message,trailers"]);
});

test("stops waiting for trailers that do not come", async () => {
  const { output, write, writes } = setUp();

  output.expectTrailers();
  write("message");

  expect(writes).toEqual([]);
  await vi.waitFor(() => expect(writes).toEqual(["message"]), 10_000);
});
