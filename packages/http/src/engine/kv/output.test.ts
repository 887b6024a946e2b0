import { Socket } from "node:net";
import { Writable } from "node:stream";
import { setImmediate } from "node:timers/promises";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { Output } from "./output.ts";
import { WriteBatcher } from "./write-batcher.ts";

/** Returns an output on a busy listener, which defers every response. */
function batchedOutput() {
  let sent = "";
  const socket = new Writable({
    write(chunk: Buffer, _encoding, done) {
      sent += chunk.toString("latin1");
      done();
    },
  });
  const batcher = new WriteBatcher();
  batcher.countResponse = () => true;
  return { output: new Output(socket as Socket, batcher), sent: () => sent };
}

test("sends every write once and in order, however writes are deferred", async () => {
  const step = fc.constantFrom("begin", "short", "long", "bytes", "cork", "flush", "iteration");
  await fc.assert(
    fc.property(fc.array(step, { minLength: 20 }), async (steps) => {
      const { output, sent } = batchedOutput();
      let written = "";
      for (const [position, kind] of [...steps, "iteration"].entries()) {
        const text = `${position},`.repeat(kind === "long" ? 3_000 : 1);
        if (kind === "begin") output.beginResponse();
        else if (kind === "cork") output.corkUntilIdle();
        else if (kind === "flush" || kind === "iteration") {
          if (kind === "flush") output.flush();
          else await setImmediate();
          expect(sent()).toBe(written);
        } else {
          if (kind === "bytes") output.writeBytes(Buffer.from(text));
          else output.writeLatin1(text);
          written += text;
        }
      }
    }),
  );
});

test.each([1, 1_000])("reports backpressure for 100 KB in %i deferred responses", (count) => {
  const { output, sent } = batchedOutput();

  for (let n = 0; n < count; n++) {
    output.beginResponse();
    output.writeLatin1("x".repeat(100_000 / count));
  }

  expect(sent()).toBe("");
  expect(output.isStuck).toBe(true);
});

test("isSent is true only if the socket has completed every write, however small", async () => {
  await fc.assert(
    fc.property(fc.array(fc.constantFrom(1, 100, 100_000, "complete")), (steps) => {
      const socket = new Socket();
      const completions: (() => void)[] = [];
      const write = (_chunk: Buffer, _encoding: string, done: () => void): void =>
        void completions.push(done);
      Object.assign(socket, { _write: write, _writev: null });
      const output = new Output(socket, new WriteBatcher());
      for (const step of steps) {
        if (typeof step === "string") completions.shift()?.();
        else output.writeBytes(new Uint8Array(step));
        expect(output.isSent).toBe(completions.length === 0);
      }
    }),
  );
});
