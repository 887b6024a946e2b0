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

test("never delays the trailers of an earlier call", () => {
  const { output, write, writes, drain } = setUp();

  for (const text of ["a,", "end of a,b,", "end of b,c,"]) {
    output.expectTrailers();
    write(text);
    if (writes.length > 0) drain();
  }

  expect(writes).toEqual(["a,end of a,b,", "end of b,c,"]);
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

test("stops waiting for the trailers of a call that was reset", () => {
  const { output, write, writes, drain } = setUp();

  output.expectTrailers();
  write("message");
  output.cancelWait();
  drain();
  write("ping");
  drain();
  output.expectTrailers();
  output.cancelWait();
  write("event");

  expect(writes).toEqual(["message", "ping", "event"]);
});
