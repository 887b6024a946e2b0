import { once } from "node:events";
import { Readable, Writable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { expect, test, vi } from "vitest";
import { cancellable } from "./cancellable-iterator.ts";

async function* ticks(): AsyncGenerator<number, void, void> {
  for (let n = 1; ; n++) yield n;
}

test("leaves no abort listener behind if a generator is abandoned after its first event", async () => {
  const { signal } = new AbortController();
  const added = vi.spyOn(signal, "addEventListener");
  const removed = vi.spyOn(signal, "removeEventListener");

  for (let i = 0; i < 3; i++)
    expect(await cancellable(signal, ticks).next()).toEqual({ done: false, value: 1 });

  expect(added).toHaveBeenCalledTimes(3);
  expect(removed.mock.calls.map(([, listener]) => listener)).toEqual(
    added.mock.calls.map(([, listener]) => listener),
  );
});

test("throws on the next call if the signal aborts between events", async () => {
  const controller = new AbortController();
  const events = cancellable(controller.signal, async function* (signal) {
    for (;;) {
      signal.throwIfAborted();
      yield 1;
    }
  });
  await events.next();

  controller.abort(new Error("enough"));

  await expect(events.next()).rejects.toThrow("enough");
});

test("stops a pending stream when its pipeline fails", async () => {
  const events = cancellable(undefined, async function* (signal) {
    yield 1;
    await once(signal, "abort");
    signal.throwIfAborted();
  });
  const full = new Writable({
    objectMode: true,
    write: (_event, _encoding, done) => done(new Error("full")),
  });

  await expect(pipeline(Readable.from(events), full)).rejects.toThrow("full");
});

test("rethrows the error passed to throw()", async () => {
  const events = cancellable(undefined, ticks);
  await events.next();

  await expect(events.throw(new Error("its own"))).rejects.toThrow("its own");
});
