import * as fc from "fast-check";
import { expect, test } from "vitest";
import { RpcError, RpcStatus } from "../etcd/errors.ts";
import type { RangeRequest } from "../etcd/messages.ts";
import { Layout } from "../layout.ts";
import { afterBulkChanges, markBacklogEnd } from "./backlog.ts";

const layout = new Layout("");
const WINDOW = { from: 1, through: 1_001 };

/** A fake etcd at revision 1,001 whose number of keys is a function of the revision. */
function etcdWith(countAt: (revision: number) => number) {
  const etcd = {
    rangeCount: 0,
    range: async ({ revision = 0 }: RangeRequest) => {
      etcd.rangeCount++;
      return {
        header: { revision: WINDOW.through, raftTerm: 1 },
        kvs: [],
        more: false,
        count: countAt(revision),
      };
    },
  };
  return etcd;
}

test("the replay starts exactly after a large delete, wherever that is", async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 2, max: WINDOW.through }), async (deletedAt) => {
      const etcd = etcdWith((revision) => (revision < deletedAt ? 100_000 : 0) + revision);

      expect(await afterBulkChanges(etcd, layout, WINDOW)).toBe(deletedAt);
      expect(etcd.rangeCount).toBeLessThan(30);
    }),
  );
});

test.each<[string, (revision: number) => number, number]>([
  ["everything after ordinary writes", (revision) => 1_000_000 + revision, 1],
  ["the last 20,000 keys of an import", (revision) => 100 * revision, 801],
  [
    "nothing of a short import that was just deleted",
    (revision) => (revision > 990 && revision < 1_000 ? 100_000 : 0),
    1_000,
  ],
])("replays %s", async (_what, countAt, start) => {
  expect(await afterBulkChanges(etcdWith(countAt), layout, WINDOW)).toBe(start);
});

test("a full etcd does not prevent the replay", async () => {
  const noSpace = new RpcError(RpcStatus.ResourceExhausted, "etcdserver: mvcc: database space exceeded");

  expect(await markBacklogEnd({ ...etcdWith(() => 0), txn: () => Promise.reject(noSpace) }, layout, 1)).toBe(
    0,
  );
});
