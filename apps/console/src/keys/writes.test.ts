// Checks against a mocked client that an undo never makes an expiring key permanent.

import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { clearNotices, notices } from "../parts/notice.ts";
import { LOST_DIRECTORY } from "./directory-ttl.tsx";
import { valueOf } from "./value.ts";
import { deleteValue, replaceValue } from "./writes.ts";

const LIFETIMES = {
  nothing: {},
  "a TTL": { ttl: 600, expiration: "2030-01-01T00:00:00Z" },
  "a lease": { lease: "00000000000000a1" },
};
const NAMES = ["nothing", "a TTL", "a lease"] as const;

const nodeOf = (value: string, modifiedIndex: number) => ({
  key: "/d/a",
  value,
  createdIndex: 1,
  modifiedIndex,
});
const undo = async (): Promise<void> => notices.value.at(-1)?.undo?.act();

let node: ReturnType<typeof nodeOf>;
let expiry: object;
/** The value and lifetime of each accepted write. */
let written: object[];

vi.mock(import("../session/api.ts"), async (original) => {
  const api = await original();
  const keys = {
    delete: async () => undefined,
    async set(
      _: string,
      value: string,
      options: { prevIndex?: number; ttl?: number | null; lease?: string },
    ) {
      if ((options.prevIndex ?? node.modifiedIndex) !== node.modifiedIndex)
        await api.requestJson("/conflict");
      written.push({ value, hasTtl: typeof options.ttl === "number", hasLease: options.lease !== undefined });
      node = nodeOf(value, node.modifiedIndex + 1);
      return { node };
    },
  };
  return {
    ...api,
    client: () => Object.assign(Object.create(null), { keys, txn: () => api.client().txn() }),
  };
});

beforeEach(() => {
  [node, written] = [nodeOf("old", 1), []];
  vi.stubGlobal("location", { href: "http://kv.invalid/ui/" });
  vi.stubGlobal("fetch", async (url: string) => {
    if (url.endsWith("/conflict"))
      return Response.json({ errorCode: 101, message: "Compare failed" }, { status: 412 });
    return Response.json(
      url.includes("/expiry/") ? expiry : { ok: true, index: 9, reads: [node], writes: [] },
    );
  });
});
afterEach(() => {
  clearNotices();
  vi.unstubAllGlobals();
});

test.each(NAMES.flatMap((before) => NAMES.map((since) => [before, since] as const)))(
  "undoing the save of a key that had %s and has received %s since keeps the later lifetime",
  async (before, since) => {
    await replaceValue(valueOf({ ...node, ...LIFETIMES[before] }), "new", null);
    node = { ...nodeOf("new", 3), ...LIFETIMES[since] };

    await undo();

    const kept = since === "nothing" ? before : since;
    expect(written.at(-1)).toEqual({ value: "old", hasTtl: kept === "a TTL", hasLease: kept === "a lease" });
  },
);

test.each(
  [false, true].flatMap((wasRemoved) => [null, 0, 999, 5_000].map((leftMs) => ({ wasRemoved, leftMs }))),
)(
  "undoing a deletion writes only if no expiring directory is gone or about to expire: %j",
  async ({ wasRemoved, leftMs }) => {
    expiry = { wasRemoved, directory: leftMs === null ? null : { key: "/d", leftMs } };
    await deleteValue(valueOf(node));

    const problem = await undo().catch((error: Error) => error.message);

    const isSafe = !wasRemoved && (leftMs === null || leftMs === 5_000);
    expect([problem, written.length]).toEqual(isSafe ? [undefined, 1] : [LOST_DIRECTORY, 0]);
  },
);
