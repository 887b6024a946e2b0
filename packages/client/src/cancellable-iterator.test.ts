import { once } from "node:events";
import { Readable, Writable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { expect, test, vi } from "vitest";
import { leavable } from "./leavable.ts";

async function* ticks(): AsyncGenerator<number, void, void> {
  for (let n = 1; ; n++) yield n;
}

test("generators that are dropped with their first event leave nothing at a signal that lives on", async () => {
  const { signal } = new AbortController();
  const added = vi.spyOn(signal, "addEventListener");
  const removed = vi.spyOn(signal, "removeEventListener");

  for (let i = 0; i < 3; i++) expect(await leavable(signal, ticks).next()).toEqual({ done: false, value: 1 });

  expect(added).toHaveBeenCalledTimes(3);
  expect(removed.mock.calls.map(([, listener]) => listener)).toEqual(
    added.mock.calls.map(([, listener]) => listener),
  );
});

test("a signal that is aborted while nobody waits is noticed with the next event", async () => {
  const controller = new AbortController();
  const events = leavable(controller.signal, async function* (signal) {
    for (;;) {
      signal.throwIfAborted();
      yield 1;
    }
  });
  await events.next();

  controller.abort(new Error("enough"));

  await expect(events.next()).rejects.toThrow("enough");
});

test("a stream made of events ends with its pipeline, also while it waits for one", async () => {
  const events = leavable(undefined, async function* (signal) {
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

test("what a program throws into it comes back", async () => {
  const events = leavable(undefined, ticks);
  await events.next();

  await expect(events.throw(new Error("its own"))).rejects.toThrow("its own");
});
