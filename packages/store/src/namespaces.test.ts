// Tests that a store can read its own snapshots with any namespaces.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { StoreImage } from "./image.ts";
import { canonicalPath } from "./path.ts";
import { Store } from "./store.ts";

const FILE = { dir: false, value: "v", expiration: null, refresh: false };
const now = (): bigint => 0n;

function encode(store: Store): string {
  return Buffer.concat([...store.freeze().slices()].filter((chunk) => chunk !== null)).toString();
}

const anyPath = fc
  .array(fc.constantFrom("", ".", "..", "a", "b", "_c"), { maxLength: 4 })
  .map((names) => names.join("/"));

test("creates namespaces as directories in stores, images and recovered stores", async () => {
  await fc.assert(
    fc.property(fc.array(anyPath, { maxLength: 4 }), (namespaces) => {
      const [store, later] = [new Store({ namespaces, now }), new Store({ namespaces, now })];
      const image = new StoreImage(0, { namespaces });
      for (const path of namespaces.map(canonicalPath)) {
        expect([store.peekNode(path), image.peekNode(path)]).not.toContain(null);
        store.set(`${path}/key`, FILE);
      }

      later.recover(Buffer.from(encode(store)));

      later.checkInvariants();
      expect(encode(later)).toBe(encode(store));
    }),
  );
});

test("rejects deleting the parent of a namespace", () => {
  const store = new Store({ namespaces: ["/a/b"], now });

  expect(() => store.delete("/a", { dir: true, recursive: true })).toThrow("Root is read only");
  expect(store.set("/a/beside", FILE).action).toBe("set");
});

/** Returns the invalid child that earlier versions wrote for a namespace with this name. */
function misnamed(name: string, children = ""): string {
  const fields = `"CreatedIndex":0,"ModifiedIndex":0,"ExpireTime":"0001-01-01T00:00:00Z","Value":""`;
  return `"${name}":{"Path":"/${name}",${fields},"Children":{${children}}}`;
}

function snapshotWithKey(): string {
  const store = new Store({ now });
  store.set("/a/b/key", FILE);
  return encode(store);
}

test.each([1, 7, 1_000_000])(
  "loads the invalid children that earlier versions wrote for / and /a/b, in chunks of %d bytes",
  async (size) => {
    const whole = snapshotWithKey();
    const data = Buffer.from(whole.replace('"Children":{', `$&${misnamed("")},${misnamed("a/b")},`));
    async function* chunks(): AsyncGenerator<Uint8Array> {
      for (let at = 0; at < data.length; at += size) yield data.subarray(at, at + size);
    }
    const store = new Store({ namespaces: ["/", "/a/b"], now });

    await store.recoverInSlices(chunks(), { pause: () => Promise.resolve() });

    expect(encode(store)).toBe(whole);
  },
);

test.each([
  ["holds something", '"a":{', misnamed("x/y", misnamed("z"))],
  ["is not at the top", '"b":{', misnamed("x/y")],
])("rejects a child with an invalid name that %s", (_, before, child) => {
  const data = Buffer.from(snapshotWithKey().replace(before, `${child},$&`));

  expect(() => new Store({ now }).recover(data)).toThrow("invalid child name");
});
