// Tests that a store can read its own snapshots, even after calls that kvd never makes.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { StoreImage } from "./image.ts";
import type { Listing } from "./listing.ts";
import { Store } from "./store.ts";

const FILE = { dir: false, value: "v", expiration: null, refresh: false };
const now = (): bigint => 1_700_000_000_000_000_000n;

function snapshotOf(store: Store): Buffer {
  return Buffer.concat([...store.freeze().slices()].filter((chunk) => chunk !== null));
}

function recovered(store: Store): Store {
  const later = new Store({ now });
  later.recover(snapshotOf(store));
  expect(snapshotOf(later).toString()).toBe(snapshotOf(store).toString());
  return later;
}

const anyInstant = fc
  .tuple(fc.bigInt({ min: -(2n ** 64n), max: 2n ** 64n }), fc.bigInt({ min: 0n, max: 70n }))
  .map(([n, shift]) => n << shift);

test("round-trips any expiration", async () => {
  await fc.assert(
    fc.property(anyInstant, (expiration) => {
      const store = new Store({ now });
      store.set("/a", { ...FILE, expiration });
      store.update("/a", { ...FILE, expiration });

      expect(recovered(store).get("/a", { recursive: false, sorted: false }).node.expiration).toBe(
        expiration,
      );
    }),
  );
});

test.each([2, 1_002])("round-trips %d mirrored changes that share indexes in pairs", (count) => {
  const store = new Store({ now });
  for (let n = 0; n <= count; n++) {
    store.follow(10 + Math.floor(n / 2));
    store.set(`/${n}`, FILE);
  }

  expect(recovered(store).peek(`/${count}`)).toBe("v");
});

test("round-trips after a mirrored change fails", () => {
  const store = new Store({ now });
  store.follow(10);
  store.set("/a", FILE);
  store.follow(10);
  expect(() => store.set("/a/b", FILE)).toThrow("Not a directory");

  expect(recovered(store).index).toBe(10);
});

test("a snapshot excludes later changes with the same index", () => {
  const store = new Store({ now });
  const set = (path: string): void => {
    store.follow(5);
    store.set(path, FILE);
  };
  set("/a");
  const expected = snapshotOf(store).toString();

  const frozen = store.freeze();
  for (const path of ["/a", "/new", "/new", "/made/below", "/gone"]) set(path);
  store.delete("/gone", { dir: false, recursive: false });

  expect(Buffer.concat([...frozen.slices()].filter((chunk) => chunk !== null)).toString()).toBe(expected);
});

test("a listing is complete between follow() and the next change", () => {
  const store = new Store({ now });
  for (let n = 0; n < 2_000; n++) store.set(`/d/${n}`, FILE);
  store.follow(store.index);
  let count = 0;

  const listing = store.read("/d", { recursive: false, sorted: false }) as Listing;
  Array.from(listing.slices({ file: () => count++, enter: () => {}, leave: () => {} }));

  expect(count).toBe(2_000);
});

test.each(["/d/a/", "d/a", "/d//a"])("round-trips an adopted image with the path %s", (path) => {
  const image = new StoreImage(5, {});
  image.addFile(path, { value: "v", expiration: null, createdIndex: 1, modifiedIndex: 1 });
  image.addDirectory(`/other/${path}`, null, 1);
  const store = new Store({ now });
  store.adopt(image);

  expect(recovered(store).peek("/d/a")).toBe("v");
});
