import { allocate } from "@kv/http/internal/memory";
import { Store } from "@kv/store";
import { LEASE_LIMITS } from "@kv/store/internal";
import { expect, test } from "vitest";
import { QuotaTable } from "../memory/quota-table.ts";
import { capacityChecks } from "./capacity-checks.ts";

function findings(store: Store, keysBytes: number): object[] {
  const checks = capacityChecks(store, { limit: { ...allocate(0), keysBytes } }, new QuotaTable(store));
  return checks.map((check) => check.test(null)).filter((fields) => fields !== null);
}

test("at 80% of the budget, names the directory that holds the leak", () => {
  const store = new Store({ namespaces: ["/1"], now: () => 0n });
  for (const [path, count] of Object.entries({
    "/1/web": 30,
    "/1/batch/a": 5,
    "/1/batch/_tmp": 40,
    "/1/db": 30,
  }))
    for (let i = 0; i < count; i++)
      store.create(path, { dir: false, value: "v", unique: true, expiration: null });
  expect(findings(store, store.treeBytes / 0.79)).toEqual([]);
  expect(findings(store, store.treeBytes / 0.81)).toMatchObject([{ largest: "/batch/_tmp" }]);
});

test("at 80% of the leases, names the user that holds the most", () => {
  const store = new Store({ namespaces: ["/1"], now: () => 0n });
  for (let i = 0; i < 0.8 * LEASE_LIMITS.count; i++)
    store.leases.grant(String(i), 60, i < 9 ? "web" : "batch");
  expect(findings(store, Infinity)).toMatchObject([{ user: "batch", userLeases: store.leases.size - 9 }]);
  store.leases.revoke("0", null);
  expect(findings(store, Infinity)).toEqual([]);
});
