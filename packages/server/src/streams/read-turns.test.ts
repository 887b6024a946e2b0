// How long reads share the event loop and the memory for their results.

import { Store } from "@kv/store";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { ManualClock } from "../../../http/test/support/manual-clock.ts";
import { ListingBody } from "./listing-body.ts";
import { ListingSlots, type SlotHolder } from "./listing-slots.ts";
import { StreamMetrics } from "./metrics.ts";
import { Pacer } from "./pacer.ts";

test("callers take turns, however many reads each has", async () => {
  const pacer = new Pacer();
  let order = "";
  const read = async (caller: string) => {
    await pacer.wait(caller);
    order += caller;
  };
  await Promise.all("aaaaabbc".split("").map(read));
  expect(order).toBe("abcabaaa");
});

test("all results but one fit into the limit, and every read gets its slot", async () => {
  const read = fc.record({
    caller: fc.constantFrom("a", "b", "c"),
    sizeBytes: fc.constantFrom(0, 10, 300, 5_000),
  });
  const property = fc.property(fc.array(fc.oneof(read, read, fc.nat()), { size: "medium" }), (steps) => {
    const metrics = new StreamMetrics();
    const slots = new ListingSlots(new ManualClock(), metrics, 1_000);
    const active: SlotHolder[] = [];
    const release = (at: number) =>
      active.splice(at % active.length, 1).map((holder) => slots.release(holder));
    for (const step of steps) {
      if (typeof step === "number") release(step);
      else {
        const holder: SlotHolder = { ...step, granted: () => active.push(holder), timedOut() {} };
        if (slots.acquire(holder)) holder.granted();
      }
      const sizes = active.map(({ sizeBytes = 0 }) => sizeBytes);
      expect(sizes.reduce((a, b) => a + b, 0) - Math.max(0, ...sizes)).toBeLessThanOrEqual(1_000);
    }
    while (active.length > 0) release(0);
    expect(metrics.listingsWaiting).toBe(0);
    const fresh = [5_000, 500].map((sizeBytes) => ({ caller: "a", sizeBytes, granted() {}, timedOut() {} }));
    expect(fresh.map((holder) => slots.acquire(holder))).toEqual([true, true]);
  });
  await fc.assert(property);
});

test("a slow reader delays another user's large read only if the heap cannot hold both", () => {
  const granted = [0, 10_000].map((spareHeapBytes) => {
    const slots = new ListingSlots(new ManualClock(), new StreamMetrics(), 1_000, { spareHeapBytes });
    return ["a", "b"].filter((caller) =>
      slots.acquire({ caller, sizeBytes: 5_000, granted() {}, timedOut() {} }),
    );
  });
  expect(granted).toEqual([["a"], ["a", "b"]]);
});

test.each(["/1/d", "/1"])(
  "listings of %s wait if the children that they collect do not fit",
  async (path) => {
    const store = new Store({ now: () => 0n, namespaces: ["/1"] });
    for (let at = 0; at < 2_000; at++)
      store.set(`/1/d/${at}`, { dir: false, value: "", expiration: null, refresh: false });
    const metrics = new StreamMetrics();
    const slots = new ListingSlots(new ManualClock(), metrics, 40_000);
    const read = () => store.read(path, { recursive: path === "/1", sorted: true });
    const listings = ["a", "b", "c", "d"].map(async (caller) => {
      const body = new ListingBody(slots, { caller, read, chunks: () => ["chunk"].values() });
      await body.open(store, read(), new AbortController().signal);
      await body.return();
    });

    expect([metrics.listings, metrics.listingsWaiting]).toEqual([2, 2]);
    await Promise.all(listings);
  },
);
