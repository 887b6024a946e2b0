import { Store } from "@kv/store";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { newTxnRequest } from "../entries/txn/txn-request.ts";
import { kindOf } from "../entries/kinds.ts";
import { growthBound, subtreeGrowth } from "./subtree-growth.ts";

const ROOTS = ["/1", "/1/a", "/1/a/ab"];

const write = fc.record({
  op: fc.constantFrom("set", "set", "append", "delete"),
  path: fc
    .array(fc.constantFrom("a", "ab", "_h"), { minLength: 1, maxLength: 4 })
    .map((names) => `/1/${names.join("/")}`),
  value: fc.constantFrom("", "short", "x".repeat(300), "€".repeat(5_000), "\udcff".repeat(16_000)),
  ttl: fc.constant(0),
  lease: fc.constant(null),
  owner: fc.constant(null),
  recursive: fc.constant(true),
});

test.each([0, 3])(
  "predicts the exact growth of every transaction that succeeds (level %i)",
  async (level) => {
    const transactions = fc.array(fc.array(write, { maxLength: 4 }), { minLength: 20 });
    const property = fc.property(transactions, (all) => {
      const store = new Store({ namespaces: ["/1"], now: () => 0n });
      store.featureLevel = level;
      const sizeOf = (root: string): number => store.usage.at(root)?.sizeBytes ?? 0;
      for (const writes of all) {
        const request = newTxnRequest({ writes });
        const predicted = ROOTS.map(
          (root) =>
            sizeOf(root) +
            subtreeGrowth(
              store.usage,
              root,
              kindOf(request).branchesOf(request, store)[0]!.changes,
              Infinity,
            ),
        );
        for (const [at, root] of ROOTS.entries())
          expect(predicted[at]).toBeLessThanOrEqual(
            sizeOf(root) + growthBound(kindOf(request).branchesOf(request, store)[0]!.changes),
          );
        if (store.transact(request).failure !== null) continue;
        expect(ROOTS.map(sizeOf)).toEqual(predicted);
      }
      store.checkInvariants();
      expect(sizeOf("/1")).toBe(store.treeBytes);
    });
    await fc.assert(property, { seed: 1, numRuns: 100 });
  },
);
