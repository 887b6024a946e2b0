import { Store } from "@kv/store";
import { expect, test } from "vitest";
import { groupAt } from "./event-group.ts";

test("finds the group of an index only while the change log has it", () => {
  const store = new Store({ now: () => 0n });
  for (let write = 0; write < 1_100; write++)
    store.set("/a", { dir: false, value: "v", expiration: null, refresh: false });

  expect(groupAt(store.changes, 1_050)).toEqual({ from: 1_050, through: 1_050, size: 1 });
  expect([groupAt(store.changes, 50), groupAt(store.changes, 1_101)]).toEqual([null, null]);
});
