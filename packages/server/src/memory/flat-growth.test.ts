// The admission gate's predictions for transactions of the v3 API.

import { Store } from "@kv/store";
import type { FlatTxn, RequestOp } from "@kv/store/internal";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { sampled } from "../../../../testing/support/sampled.mjs";
import { applyV3 } from "../apply/v3-applier.ts";
import { COMPARE, PUT_REQUEST } from "../entries/v3/key-messages.ts";
import { newV3Request } from "../entries/v3/v3-request.ts";
import { escapeBytes } from "../entries/write-cost.ts";
import { gateOf } from "./admission-gate.test.support.ts";
import { changesOf, escapeGrowth, growthBound, subtreeGrowth } from "./subtree-growth.ts";

const put = (key: string, value: string): RequestOp => ({
  requestPut: { ...PUT_REQUEST.empty(), key, value },
});
const remove = (key: string): RequestOp => ({ requestDeleteRange: { key, rangeEnd: "", prevKv: false } });
const requestOf = (success: RequestOp[], failure: RequestOp[] = [], compare: FlatTxn["compare"] = []) =>
  newV3Request({ txn: { compare, success, failure } });

const keys = fc
  .array(fc.constantFrom("a", "b", "", "~value"), { minLength: 1, maxLength: 3 })
  .map((names) => `/q/${names.join("/")}`);
const branches = fc
  .uniqueArray(fc.tuple(keys, fc.constantFrom(null, 200, 200, 1_000)), {
    selector: ([key]) => key,
    maxLength: 4,
  })
  .map((writes) => writes.map(([key, size]) => (size === null ? remove(key) : put(key, "x".repeat(size)))));
const requests = fc
  .tuple(branches, branches, keys)
  .map(([success, failure, key]) => requestOf(success, failure, [{ ...COMPARE.empty(), key }]));

test("a transaction grows a directory by at most its prediction, whichever branch it takes and whatever it moves", () => {
  const property = fc.property(fc.array(requests, { maxLength: 8 }), (list) => {
    const store = new Store({ namespaces: ["/0", "/1"], now: () => 0n });
    store.featureLevel = 2;
    const used = () => store.usage.at("/1/q")?.sizeBytes ?? 0;
    for (const request of list) {
      const changes = changesOf(request, store);
      const [before, predicted] = [used(), subtreeGrowth(store.usage, "/1/q", changes, Infinity)];
      applyV3(store, request, false);
      // A file that moves to a deeper `~value`, or within its own transaction, has a longer path than predicted.
      const slackBytes = predicted === 0 ? 0 : 32 * changes.length;
      expect(used() - before).toBeLessThanOrEqual(predicted + slackBytes);
      expect(growthBound(changes)).toBeGreaterThanOrEqual(predicted);
    }
  });
  fc.assert(property, { seed: 1, numRuns: sampled(1_000) });
});

test("the memory budget counts the escapes of the shorter of two values for one key", () => {
  const { store } = gateOf();
  const binary = "\u0001".repeat(500_000);
  const changes = changesOf(requestOf([put("/a", "x".repeat(500_001))], [put("/a", binary)]), store);
  expect(escapeBytes(binary)).toBeGreaterThan(0);
  expect(escapeGrowth(store.usage, changes)).toBe(escapeBytes(binary));
});

test("a full memory budget rejects puts and grants, but no delete or overwrite of the same size", () => {
  const { store, gate, budget } = gateOf();
  store.featureLevel = 2;
  const value = "x".repeat(1_000_000);
  for (let at = 0; store.treeBytes <= budget.quota.limit; at++)
    applyV3(store, requestOf([put(`/${at}`, value)]), false);
  const growing = [requestOf([], [put("/new", "")]), newV3Request({ grant: { id: "1", ttl: 9, floor: 0 } })];
  for (const request of growing) expect(gate.admit(request)).toHaveProperty("errorCode");
  expect(gate.admit(requestOf([put("/0", value), remove("/1")]))).toMatchObject({
    guards: [{ path: "/1/0" }],
  });
});
