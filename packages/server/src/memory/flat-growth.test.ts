// The admission gate's predictions for transactions of the v3 API.

import { Store } from "@kv/store";
import type { FlatTxn, RequestOp } from "@kv/store/internal";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { sampled } from "../../../../testing/support/sampled.mjs";
import { applyV3 } from "../apply/v3-applier.ts";
import { COMPARE, PUT_REQUEST } from "../entries/v3/key-messages.ts";
import { flatBranchesOf } from "../entries/v3/v3-branches.ts";
import { V3_KIND } from "../entries/v3/v3-kind.ts";
import { checkTxn, DEFAULT_LIMITS } from "../entries/v3/v3-limits.ts";
import { newV3Request, type V3Request } from "../entries/v3/v3-request.ts";
import { V3Error } from "../errors/v3-error.ts";
import { escapeBytes } from "../entries/write-cost.ts";
import { gateOf } from "../../test/support/admission-gate.ts";
import { freedByRanges } from "./range-credit.ts";
import { escapeGrowth, growthBound, subtreeGrowth } from "./subtree-growth.ts";

const put = (key: string, value: string): RequestOp => ({
  requestPut: { ...PUT_REQUEST.empty(), key, value },
});
const remove = (key: string): RequestOp => ({ requestDeleteRange: { key, rangeEnd: "", prevKv: false } });
const requestOf = (success: RequestOp[], failure: RequestOp[] = [], compare: FlatTxn["compare"] = []) =>
  newV3Request({ txn: { compare, success, failure } });

const removeBelow = (key: string, keptDepth = 0): RequestOp => ({
  requestDeleteRange: { key: `${key}/`, rangeEnd: `${key}0`, prevKv: false, keptDepth },
});
const absent = (key: string) => [{ ...COMPARE.empty(), key }];

function txnsOf(names: string[]): fc.Arbitrary<FlatTxn> {
  const keys = fc
    .tuple(
      fc.constantFrom("/q", "/q", "/r"),
      fc.array(fc.constantFrom(...names), { minLength: 1, maxLength: 3 }),
    )
    .map((parts) => parts.flat().join("/"));
  const write = fc.oneof(
    {
      weight: 4,
      arbitrary: fc
        .tuple(keys, fc.constantFrom(200, 200, 1_000))
        .map(([key, size]) => put(key, "x".repeat(size))),
    },
    keys.map(remove),
    fc.tuple(keys, fc.nat(3)).map(([key, keptDepth]) => removeBelow(key, keptDepth)),
    keys.map((key) => ({ requestDeleteRange: { key, rangeEnd: "\0", prevKv: false } })),
  );
  const txnOf = (operation: fc.Arbitrary<RequestOp>) =>
    fc.record({
      compare: keys.map(absent),
      success: fc.array(operation, { maxLength: 5 }),
      failure: fc.array(operation, { maxLength: 2 }),
    });
  return txnOf(
    fc.oneof(
      write,
      write,
      txnOf(write).map((requestTxn) => ({ requestTxn })),
    ),
  ).filter(isValid);
}

function isValid(txn: FlatTxn): boolean {
  try {
    checkTxn(txn, DEFAULT_LIMITS);
    return true;
  } catch (error) {
    if (error instanceof V3Error) return false;
    throw error;
  }
}

test("a transaction grows a directory by at most its prediction, whichever branch it takes and whatever it moves", async () => {
  const property = fc.property(fc.array(txnsOf(["a", "b", "", "~value"]), { maxLength: 8 }), (list) => {
    const store = new Store({ namespaces: ["/0", "/1"], now: () => 0n });
    store.featureLevel = 3;
    const used = () => store.usage.at("/1/q")?.sizeBytes ?? 0;
    for (const txn of list) {
      const predictions = flatBranchesOf(txn, store).map((branch) => {
        const added = subtreeGrowth(store.usage, "/1/q", branch.changes, Infinity);
        expect(growthBound(branch.changes)).toBeGreaterThanOrEqual(added);
        // A file that moves to a deeper `~value`, or within its own transaction, has a longer path than predicted.
        const slackBytes = 32 * branch.changes.length;
        return freedByRanges(store, "/1/q", branch).reduce(
          (sum, node) => sum - node.sizeBytes,
          added + slackBytes,
        );
      });
      const before = used();
      applyV3(store, newV3Request({ txn }), false);
      expect(used() - before).toBeLessThanOrEqual(Math.max(...predictions));
    }
  });
  await fc.assert(property, { numRuns: sampled(2_000) });
});

const LARGE = "x".repeat(1_000);

test.each([
  ["renames a key", true, [remove("/q/a/0"), put("/q/a/3", LARGE)], []],
  ["renames a key with its directory", true, [put("/q/c/0", LARGE), remove("/q/b/0")], []],
  ["replaces a prefix", true, [removeBelow("/q/a"), put("/q/z", LARGE.repeat(3))], []],
  ["shrinks a value", true, [put("/q/a/0", ""), put("/q/z", "")], []],
  [
    "frees space in each branch",
    true,
    [remove("/q/a/0"), put("/q/y", LARGE)],
    [remove("/q/a/0"), put("/q/z", LARGE)],
  ],
  [
    "frees space in a nested transaction",
    true,
    [{ requestTxn: requestOf([remove("/q/a/0")]).txn }, put("/q/z", LARGE)],
    [],
  ],
  ["frees space only in the other branch", false, [remove("/q/a/0")], [put("/q/z", "")]],
  [
    "may not reach its delete",
    false,
    [{ requestTxn: requestOf([remove("/q/a/0")], [], absent("/x")).txn }, put("/q/z", "")],
    [],
  ],
  ["deletes one key twice", false, [remove("/q/a/0"), remove("/q/a/0"), put("/q/z", LARGE.repeat(2))], []],
  ["may not remove the directory", false, [removeBelow("/q/b", 2), put("/q/c/0", LARGE)], []],
])("at a full limit, a transaction that %s is admitted: %s", (_, isAdmitted, success, failure) => {
  const { store, gate, budget } = gateOf();
  store.featureLevel = 3;
  applyV3(store, requestOf(["/q/a/0", "/q/a/1", "/q/a/2", "/q/b/0"].map((key) => put(key, LARGE))), false);
  budget.quota.limit = store.treeBytes;
  const request = requestOf(success, failure, absent("/x"));
  const admission = gate.admit(request);
  expect("guards" in admission).toBe(isAdmitted);
  if (!("guards" in admission)) return;
  // Another member's write frees the same keys first.
  applyV3(store, requestOf([put("/q/a/0", ""), put("/q/b/0", "")]), false);
  const { entry } = V3_KIND.guard(request, admission.guards!, store)!;
  expect(applyV3(store, entry as V3Request, false)).toBe("guard-failed");
});

test("the memory budget counts the escapes of the shorter of two values for one key", () => {
  const { store } = gateOf();
  const binary = "\u0001".repeat(500_000);
  const { txn } = requestOf([put("/a", "x".repeat(500_001)), put("/a", binary)]);
  const { changes } = flatBranchesOf(txn!, store)[0]!;
  expect(escapeBytes(binary)).toBeGreaterThan(0);
  expect(escapeGrowth(store.usage, changes)).toBe(escapeBytes(binary));
});

test("a full memory budget rejects puts and grants, but no delete or overwrite of the same size", () => {
  const { store, gate, budget } = gateOf();
  store.featureLevel = 3;
  const value = "x".repeat(1_000_000);
  for (let at = 0; store.treeBytes <= budget.quota.limit; at++)
    applyV3(store, requestOf([put(`/${at}`, value)]), false);
  const growing = [
    requestOf([], [put("/new", "")], absent("/x")),
    newV3Request({ grant: { id: "1", ttl: 9, keptDepth: 0 } }),
  ];
  for (const request of growing) expect(gate.admit(request)).toHaveProperty("errorCode");
  expect(gate.admit(requestOf([put("/0", value), remove("/1")]))).toMatchObject({
    guards: [{ path: "/1/0" }],
  });
});
