import { describe, expect, test } from "vitest";
import { Store, type Watcher } from "@kv/store";
import { EVENTS_PER_SLICE, FanOut } from "./fan-out.ts";
import { LargeValues } from "./large-values.ts";
import { WatchBody, type WatchAccess } from "./watch.ts";
import { systemClock } from "../../../runtime/clock.ts";
import { Reauthorizer } from "../../../streams/reauthorizer.ts";

/** With its previous value, an event of this value counts as just over 128 KiB. */
const LARGE_VALUE = "v".repeat(65_536);

function newStore(): Store {
  return new Store({ namespaces: ["/1"], now: () => 0n });
}

function set(store: Store, key: string, value: string): void {
  store.set(`/1${key}`, { dir: false, value, expiration: null, refresh: false });
}

function watch(store: Store, options: { stream: boolean; since?: number }): Watcher {
  return store.watch("/1/a", { recursive: false, since: 0, ...options });
}

function allowed(store: Store): WatchAccess {
  const reauthorizer = new Reauthorizer({ store, clock: systemClock, outage: () => null });
  return { reauthorizer, isAllowed: async () => true };
}

function line(value: string, index: number): unknown {
  return { action: "set", node: { key: "/a", value, modifiedIndex: index, createdIndex: index } };
}

async function nextLine(body: WatchBody): Promise<unknown> {
  const { done, value } = await body.next();
  return done === true ? "end" : JSON.parse(String(value));
}

function iteration(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

async function countLines(body: WatchBody): Promise<number> {
  let count = 0;
  while ((await body.next()).done !== true) count++;
  return count;
}

function laterSnapshot(): Uint8Array {
  const other = newStore();
  for (let i = 0; i < 1_500; i++) set(other, "/a", String(i));
  return Buffer.concat([...other.freeze().slices()].filter((chunk) => chunk !== null));
}

describe("a watch body", () => {
  test("shares a very long value and its previous value with other watchers", async () => {
    const [store, fanOut, values] = [newStore(), new FanOut(), new LargeValues()];
    set(store, "/a", LARGE_VALUE.repeat(4));
    const bodies = [1, 2, 3].map(
      () => new WatchBody(watch(store, { stream: false }), fanOut, values, allowed(store)),
    );
    set(store, "/a", LARGE_VALUE.repeat(4));

    for (const body of bodies) await body.next();

    const chunks = [...new Set(bodies.flatMap(({ buffer }) => buffer ?? []))];
    expect(chunks.reduce((sum, { length }) => sum + length, 0) / LARGE_VALUE.length).toBeCloseTo(8, 1);
  });

  test("of a one-shot watch ends after one event", async () => {
    const store = newStore();
    const body = new WatchBody(
      watch(store, { stream: false }),
      new FanOut(),
      new LargeValues(),
      allowed(store),
    );

    const first = nextLine(body);
    set(store, "/a", "x");
    set(store, "/a", "y");

    expect(await first).toEqual(line("x", 1));
    expect(await nextLine(body)).toBe("end");
    expect(store.stats().watchers).toBe(0);
  });

  test("of a stream delivers every event in order", async () => {
    const store = newStore();
    set(store, "/a", "0");
    const body = new WatchBody(
      watch(store, { stream: true, since: 1 }),
      new FanOut(),
      new LargeValues(),
      allowed(store),
    );

    expect(await nextLine(body)).toMatchObject({ node: { value: "0" } });
    const second = nextLine(body);
    set(store, "/a", "1");
    set(store, "/a", "2");
    expect(await second).toMatchObject({ node: { value: "1" } });
    expect(await nextLine(body)).toMatchObject({ node: { value: "2" } });
  });

  test("reports missed events and then aborts", async () => {
    const store = newStore();
    const snapshot = laterSnapshot();
    const body = new WatchBody(
      watch(store, { stream: false }),
      new FanOut(),
      new LargeValues(),
      allowed(store),
    );
    const first = nextLine(body);

    store.recover(snapshot);

    expect(await first).toEqual({
      errorCode: 401,
      message: "The event in requested index is outdated and cleared",
      cause: "the requested history has been cleared [501/1]",
      index: 1_500,
    });
    await expect(body.next()).rejects.toMatchObject({ errorCode: 401 });
  });

  test("of an indexed long poll aborts silently on missed events, and the retry gets 401", async () => {
    const store = newStore();
    const body = new WatchBody(
      watch(store, { stream: false, since: 1 }),
      new FanOut(),
      new LargeValues(),
      allowed(store),
      true,
    );
    const first = body.next();

    store.recover(laterSnapshot());

    await expect(first).rejects.toMatchObject({ errorCode: 401 });
    expect(() => watch(store, { stream: false, since: 1 })).toThrow(
      expect.objectContaining({ errorCode: 401 }),
    );
  });

  test("delivers a burst to a client that keeps up, a limited number of events per iteration", async () => {
    const store = newStore();
    const body = new WatchBody(
      watch(store, { stream: true }),
      new FanOut(),
      new LargeValues(),
      allowed(store),
    );
    let count = 0;
    const reading = (async () => {
      while ((await body.next()).done !== true) count++;
    })();

    for (let i = 0; i < EVENTS_PER_SLICE + 300; i++) set(store, "/a", String(i));

    await iteration();
    expect(count).toBe(EVENTS_PER_SLICE);
    await iteration();
    expect(count).toBe(EVENTS_PER_SLICE + 300);
    expect(store.stats().watchers).toBe(1);
    await body.return();
    await reading;
  });

  test("closes after the queued events if 16 MiB arrive while the socket is not draining", async () => {
    const store = newStore();
    set(store, "/a", LARGE_VALUE);
    const body = new WatchBody(
      watch(store, { stream: true }),
      new FanOut(),
      new LargeValues(),
      allowed(store),
    );
    const first = body.next();
    set(store, "/a", LARGE_VALUE);
    await first;

    for (let i = 0; i < 200; i++) set(store, "/a", LARGE_VALUE);

    expect(store.stats().watchers).toBe(0);
    expect(await countLines(body)).toBe(128);
  });

  test("ends and closes its watcher on return", async () => {
    const store = newStore();
    const body = new WatchBody(
      watch(store, { stream: true }),
      new FanOut(),
      new LargeValues(),
      allowed(store),
    );
    const pending = nextLine(body);
    expect(store.stats().watchers).toBe(1);

    await body.return();

    expect(await pending).toBe("end");
    expect(await nextLine(body)).toBe("end");
    expect(store.stats().watchers).toBe(0);
  });
});

describe("fan-out", () => {
  test("wakes watches in order, in the next iteration", async () => {
    const woken: string[] = [];
    const fanOut = new FanOut();

    fanOut.add({ wake: () => woken.push("a") });
    fanOut.add({ wake: () => woken.push("b") });
    expect(woken).toEqual([]);

    await iteration();
    expect(woken).toEqual(["a", "b"]);
  });

  test("wakes a limited number per iteration, including late additions", async () => {
    let woken = 0;
    const fanOut = new FanOut();
    for (let i = 0; i < 600; i++) fanOut.add({ wake: () => woken++ });

    await iteration();
    expect(woken).toBe(256);
    fanOut.add({ wake: () => woken++ });
    await iteration();
    expect(woken).toBe(512);
    await iteration();
    expect(woken).toBe(601);

    fanOut.add({ wake: () => woken++ });
    await iteration();
    expect(woken).toBe(602);
  });
});
