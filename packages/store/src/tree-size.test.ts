import { expect, test } from "vitest";
import { Store } from "./store.ts";

const OPTIONS = { expiration: null, dir: false, value: "", refresh: false };

test("counts files and value lengths but not directories", () => {
  const store = new Store({ now: () => 0n });

  store.set("/a/b/c", { ...OPTIONS, value: "four" });
  store.set("/a/d", { ...OPTIONS, value: "two" });
  store.set("/a/d", { ...OPTIONS, value: "12345" });
  store.set("/e", { ...OPTIONS, dir: true });

  expect([store.fileCount, store.valueChars]).toStrictEqual([2, 9]);
});

test("subtracts a large removed directory incrementally", () => {
  const store = new Store({ now: () => 0n });
  for (let n = 0; n < 25_000; n++) store.set(`/all/${n % 7}/${n}`, { ...OPTIONS, value: "x" });
  store.set("/kept", { ...OPTIONS, value: "yes" });

  store.delete("/all", { dir: true, recursive: true });
  expect(store.fileCount).toBeGreaterThan(1);
  for (let n = 0; n < 3; n++) store.deleteExpired(0n);

  expect([store.fileCount, store.valueChars]).toStrictEqual([1, 3]);
});
