// Tests that large listings match the unsliced output, are time-sliced, and are shared and cached.

import * as fc from "fast-check";
import { afterEach, expect, test, vi } from "vitest";
import { EtcdError, Listing, Store } from "@kv/store";
import { Listings, type ListingRequest } from "./listings.ts";
import { keyEventJson } from "./write-key-event.ts";

const NOW = 1_700_000_000_000_000_000n;
const PLAIN = { dir: false, value: "v", expiration: null, refresh: false };
const { signal } = new AbortController();
const ALL: ListingRequest = { recursive: true, sorted: true, signal };
const LONG = "x".repeat(270_000);

let now = NOW;
afterEach(() => void (now = NOW));

const newStore = (): Store => new Store({ namespaces: ["/1"], now: () => now });

/** A manually stepped event loop. */
class ManualLoop {
  readonly #callbacks: (() => void)[] = [];
  readonly defer = (callback: () => void): void => void this.#callbacks.push(callback);

  /** Runs one iteration. Returns false if nothing was deferred. */
  next(): boolean {
    const callback = this.#callbacks.shift();
    callback?.();
    return callback !== undefined;
  }

  all(): number {
    let count = 0;
    while (this.next()) count++;
    return count;
  }
}

function listing(store: Store, path: string, shown: ListingRequest): Listing {
  const read = store.read(path, shown);
  if (!(read instanceof Listing)) throw new Error("not large enough");
  return read;
}

function textOf(chunks: readonly Uint8Array[]): string {
  return Buffer.concat(chunks).toString();
}

/** Serializes a listing to completion. */
async function print(store: Store, path: string, shown: ListingRequest): Promise<string> {
  const iterations = new ManualLoop();
  const body = new Listings(iterations.defer).body(listing(store, path, shown), shown);
  iterations.all();
  return textOf(await body);
}

test("matches the output of a get for any names, values and TTLs", async () => {
  const name = fc.oneof(
    fc.constantFrom("a", "b", "_hidden"),
    fc
      .string({ unit: "binary", minLength: 1, maxLength: 4 })
      .filter((text) => !text.includes("/") && text !== "." && text !== ".."),
    fc.constantFrom("\udc80", '"', "\\", "<&>", "\u2028", "\u{1f600}"),
  );
  const entry = fc.record({
    path: fc.array(name, { minLength: 1, maxLength: 3 }).map((names) => names.join("/")),
    value: fc.oneof(fc.string({ unit: "binary" }), fc.constantFrom('"<\udcff>\n', "")),
    dir: fc.boolean(),
    expiration: fc.constantFrom(null, NOW + 1_500_000_000n, NOW, NOW - 5_000_000_000n),
  });
  await fc.assert(
    fc.property(
      fc.array(entry, { maxLength: 20 }),
      fc.constantFrom("/1", "/1/d", '/1/d/"q"'),
      fc.boolean(),
      async (entries, path, recursive) => {
        const store = newStore();
        store.set('/1/d/"q"/long', { ...PLAIN, value: LONG });
        store.set("/1/long", { ...PLAIN, value: LONG });
        store.set("/1/d/long", { ...PLAIN, value: LONG });
        for (const { path: below, value, dir, expiration } of entries) {
          try {
            store.set(`${path}/${below}`, { ...PLAIN, value: dir ? "" : value, dir, expiration });
          } catch (error) {
            if (!(error instanceof EtcdError)) throw error;
          }
        }
        const shown = { recursive, sorted: true, signal };

        expect(await print(store, path, shown)).toBe(keyEventJson(store.get(path, shown)));
      },
    ),
  );
});

test("splits a long body into chunks that concatenate correctly", async () => {
  const store = newStore();
  for (let i = 0; i < 10_000; i++) store.set(`/1/d/é${i}`, PLAIN);
  const iterations = new ManualLoop();

  const body = new Listings(iterations.defer).body(listing(store, "/1/d", ALL), ALL);
  iterations.all();
  const chunks = await body;

  expect(chunks.length).toBeGreaterThan(3);
  expect(textOf(chunks)).toBe(keyEventJson(store.get("/1/d", ALL)));
});

test("interleaves listings, so a long one does not block a short one", async () => {
  const store = newStore();
  for (let i = 0; i < 50_000; i++) store.set(`/1/long/${i}`, PLAIN);
  for (let i = 0; i < 2_000; i++) store.set(`/1/short/${i}`, PLAIN);
  const iterations = new ManualLoop();
  const listings = new Listings(iterations.defer);
  const done: string[] = [];
  const long = Promise.resolve(listings.body(listing(store, "/1/long", ALL), ALL)).then(() =>
    done.push("long"),
  );
  const short = Promise.resolve(listings.body(listing(store, "/1/short", ALL), ALL)).then(() =>
    done.push("short"),
  );

  for (let iteration = 0; iteration < 10; iteration++) iterations.next();
  await short;
  expect(done).toEqual(["short"]);

  expect(iterations.all()).toBeGreaterThan(20);
  await long;
});

test("readers at the same index share one body, during and after serialization", async () => {
  const store = newStore();
  for (let i = 0; i < 5_000; i++) store.set(`/1/d/${i}`, PLAIN);
  const iterations = new ManualLoop();
  const listings = new Listings(iterations.defer);
  const closes: ReturnType<typeof vi.spyOn>[] = [];
  const send = (shown = ALL): ReturnType<Listings["body"]> => {
    const requested = listing(store, "/1/d", shown);
    closes.push(vi.spyOn(requested, "close"));
    return listings.body(requested, shown);
  };

  const first = send();
  iterations.next();
  const second = send();
  expect(closes[1]).toHaveBeenCalledOnce();
  iterations.all();
  expect(await second).toBe(await first);
  expect(closes[0]).toHaveBeenCalledOnce();
  expect(send()).toBe(await first);
  expect(closes[2]).toHaveBeenCalledOnce();

  for (const other of [{ sorted: false }, { recursive: false }]) {
    expect(send({ ...ALL, ...other })).toBeInstanceOf(Promise);
  }
  store.set("/1/d/0", { ...PLAIN, value: "new" });
  const after = send();
  iterations.all();
  expect(textOf(await after)).toBe(keyEventJson(store.get("/1/d", ALL)));
});

test("cancels a listing only when its last reader disconnects", async () => {
  const store = newStore();
  for (let i = 0; i < 50_000; i++) store.set(`/1/d/${i}`, PLAIN);
  const iterations = new ManualLoop();
  const listings = new Listings(iterations.defer);
  const [one, other] = [new AbortController(), new AbortController()];
  const printed = listing(store, "/1/d", ALL);
  const close = vi.spyOn(printed, "close");
  const bodies = [one, other].map((reader, n) => {
    const requested = n === 0 ? printed : listing(store, "/1/d", ALL);
    return listings.body(requested, { ...ALL, signal: reader.signal });
  });

  iterations.next();
  one.abort();
  iterations.next();
  expect(close).not.toHaveBeenCalled();
  other.abort();

  expect(close).toHaveBeenCalledOnce();
  expect(iterations.all()).toBeLessThanOrEqual(1);
  for (const body of bodies) expect(await body).toEqual([]);
  const gone = listings.body(listing(store, "/1/d", ALL), { ...ALL, signal: AbortSignal.abort() });
  expect(iterations.all()).toBeLessThanOrEqual(1);
  expect(await gone).toEqual([]);
});

test("runs four listings at a time and completes all of them", async () => {
  const store = newStore();
  const iterations = new ManualLoop();
  const listings = new Listings(iterations.defer);
  const done: number[] = [];
  const bodies = Array.from({ length: 10 }, (_, n) => {
    for (let i = 0; i < 5_000; i++) store.set(`/1/${n}/${i}`, PLAIN);
    const body = listings.body(listing(store, `/1/${n}`, ALL), ALL);
    return Promise.resolve(body).then((chunks) => {
      done.push(n);
      return textOf(chunks);
    });
  });

  // Each takes more than two slices, so the first four finish before the last one starts.
  iterations.all();
  const texts = await Promise.all(bodies);

  expect(new Set(done.slice(0, 4))).toEqual(new Set([0, 1, 2, 3]));
  expect(texts).toEqual(Array.from({ length: 10 }, (_, n) => keyEventJson(store.get(`/1/${n}`, ALL))));
});

test("a failing listing does not affect others", async () => {
  const store = newStore();
  for (let i = 0; i < 5_000; i++) store.set(`/1/d/${i}`, PLAIN);
  for (let i = 0; i < 5_000; i++) store.set(`/1/e/${i}`, PLAIN);
  const iterations = new ManualLoop();
  const listings = new Listings(iterations.defer);
  const broken = listing(store, "/1/d", ALL);
  vi.spyOn(broken, "slices").mockImplementation(function* () {
    yield;
    throw new RangeError("Invalid string length");
  });
  const failing = expect(listings.body(broken, ALL)).rejects.toThrow("Invalid string length");
  const whole = listings.body(listing(store, "/1/e", ALL), ALL);

  iterations.all();

  await failing;
  expect(textOf(await whole)).toBe(keyEventJson(store.get("/1/e", ALL)));
  const again = listings.body(listing(store, "/1/d", ALL), ALL);
  iterations.all();
  expect(textOf(await again)).toBe(keyEventJson(store.get("/1/d", ALL)));
});

test("does not cache a body with a TTL, or share it once the TTL is serialized", async () => {
  const store = newStore();
  store.set("/1/d/0", { ...PLAIN, expiration: NOW + 10_000_000_000n });
  for (let i = 1; i < 5_000; i++) store.set(`/1/d/${i}`, PLAIN);
  const iterations = new ManualLoop();
  const listings = new Listings(iterations.defer);
  const early = listings.body(listing(store, "/1/d", ALL), ALL);
  iterations.next();
  iterations.next();
  iterations.next();

  now = NOW + 2_000_000_000n;
  const late = listings.body(listing(store, "/1/d", ALL), ALL);
  iterations.all();

  expect(textOf(await early)).toContain('"ttl":10,');
  expect(textOf(await late)).toContain('"ttl":8,');
  now = NOW + 5_000_000_000n;
  const later = listings.body(listing(store, "/1/d", ALL), ALL);
  iterations.all();
  expect(textOf(await later)).toContain('"ttl":5,');
});
