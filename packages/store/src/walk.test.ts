import { expect, test } from "vitest";
import { Store } from "./store.ts";

test("visits every node once, parents first and siblings in byte order", () => {
  const store = new Store({ now: () => 0n, namespaces: ["/1"] });
  const permanent = { dir: false, expiration: null, refresh: false };
  for (const path of ["/1/b/x", "/1/_h/y", "/1/\u{10000}", "/1/\uffff", "/1/a"]) {
    store.set(path, { ...permanent, value: path });
  }
  store.set("/1/b/t", { ...permanent, value: "", expiration: 10n ** 18n });

  const found = [...store.walk("/1")];

  expect(found.map(({ path, isHidden }) => `${path}${isHidden ? " hidden" : ""}`)).toEqual([
    "/1",
    "/1/_h hidden",
    "/1/_h/y hidden",
    "/1/a",
    "/1/b",
    "/1/b/t",
    "/1/b/x",
    "/1/\uffff",
    "/1/\u{10000}",
  ]);
  expect(found.find(({ path }) => path === "/1/b/t")).toMatchObject({ value: "", expiration: 10n ** 18n });
  expect(found[0]).toMatchObject({ value: null, expiration: null });
  // A hidden directory is visible if the walk starts at it.
  expect([...store.walk("/1/_h")].map(({ isHidden }) => isHidden)).toEqual([false, false]);
  expect(() => [...store.walk("/1/none")]).toThrow("Key not found");
});
