import { assert, expect, test } from "vitest";
import { Listing } from "./listing.ts";
import { Store } from "./store.ts";

const MB = 1_000_000;
const FILE = { dir: false, value: "x".repeat(MB), expiration: null, refresh: false };
const TREE = { dir: true, recursive: true };

test.each<[string, number, (store: Store) => unknown]>([
  ["a write elsewhere", 0, (store) => store.set("/1/other", FILE)],
  ["two overwrites of a key", 1, (store) => [store.set("/1/d/a", FILE), store.set("/1/d/a", FILE)]],
  ["the removal of a subdirectory", 2, (store) => store.delete("/1/d/sub", TREE)],
  ["the removal of its directory", 3, (store) => store.delete("/1/d", TREE)],
  [
    "a snapshot",
    4,
    (store) => store.recover(Buffer.concat([...store.freeze().slices()].filter((chunk) => chunk !== null))),
  ],
])("after %s, a listing retains %i values", (_, count, change) => {
  const store = new Store({ namespaces: ["/1"], now: () => 0n });
  for (const key of ["other", "d/a", "d/sub/b", "d/sub/c"]) store.set(`/1/${key}`, FILE);
  const listing = store.read("/1/d", { recursive: true, sorted: true });
  assert(listing instanceof Listing);
  change(store);
  expect(Math.round(listing.retainedBytes / MB)).toBe(count);
  listing.close();
  expect(listing.retainedBytes).toBe(0);
});
