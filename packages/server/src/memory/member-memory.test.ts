import { allocate, budgetBytes, MIN_LIMITS } from "@kv/http/internal/memory";
import { parseNodeId } from "@kv/raft/codec";
import { Store } from "@kv/store";
import { expect, test } from "vitest";
import { rememberingLogger } from "../../test/support/server.ts";
import { newMember } from "../cluster/member.ts";
import { newRequest } from "../entries/v2/request.ts";
import { MemberMemory } from "./member-memory.ts";
import { QuotaTable } from "./quota-table.ts";

const OWN_BYTES = budgetBytes(MIN_LIMITS, "clustered");
const OWN_KEYS_BYTES = allocate(OWN_BYTES).keysBytes;
const [A, B, C] = [parseNodeId("a"), parseNodeId("b"), parseNodeId("c")];
const COUNTS = { term: 1, commit: 1, etcdIndex: 1, uptimeMs: 1, memoryBytes: 1 };
const STATUS = {
  ...COUNTS,
  role: "follower",
  version: "2.3.8",
  leader: null,
  leadingMs: null,
  followers: null,
};

/** Returns the memory of member `a`. `statuses` has what its peers report. */
function memberWith(statuses: Record<string, object>, learners: string[] = []) {
  const members = ["a", ...Object.keys(statuses)].map((id) => newMember(parseNodeId(id), [id], `name-${id}`));
  const store = new Store({ namespaces: ["/0", "/1"], now: () => 0n });
  const errors: unknown[] = [];
  let nowMs = 0;
  const memory = new MemberMemory({
    id: A,
    limits: MIN_LIMITS,
    store,
    quotas: new QuotaTable(store),
    logger: rememberingLogger([]),
    now: () => nowMs,
    members: () => members,
    isLearner: (id) => learners.includes(id),
    isConnectedKv: () => true,
    fetchStatus: async (id) => JSON.stringify({ ...STATUS, id, ...statuses[id] }),
    onFatal: (error) => errors.push(error),
  });
  const tick = async (): Promise<void> => {
    nowMs += 1_000;
    memory.tick();
    await new Promise(setImmediate);
  };
  const fill = (sizeBytes: number): void => {
    const file = { dir: false, value: "x".repeat(200_000), unique: false, expiration: null };
    while (store.treeBytes <= sizeBytes) store.create(`/1/${store.index}`, file);
  };
  for (const { id } of members.slice(1)) memory.peerConnected(id);
  return { memory, errors, tick, fill };
}

function budget(ratio: number): object {
  return { memoryBudgetBytes: Math.floor(OWN_BYTES * ratio) };
}

/** Returns the status of a leader whose use and limit are these multiples of the budget of `a`. */
function leader(used: number, limit: number, more: object = {}): object {
  const memory = { usedBytes: OWN_KEYS_BYTES * used, budgetBytes: OWN_KEYS_BYTES * limit, full: false };
  const capacity = { memory, leaseRatio: 0, quotaRatio: 0 };
  return { ...budget(limit), role: "leader", learners: [A], capacity, ...more };
}

test("a small member lowers the limits only once it votes, and the rejection then names it", async () => {
  const learners = [C];
  const { memory, tick, fill } = memberWith({ b: budget(1), c: budget(0.25) }, learners);
  const admit = () => memory.gate.admit({ ...newRequest("PUT", "/1/new"), val: "x" });
  fill(OWN_KEYS_BYTES / 2);

  await tick();
  expect(memory.budget).toMatchObject({ sharedBytes: OWN_BYTES, memberCount: 3, limitedBy: [] });
  expect(admit()).not.toBeInstanceOf(Error);

  learners.pop();
  await tick();
  expect(admit()).toMatchObject({ etcdCause: expect.stringMatching(/; the limit is set by c \(name-c\)$/) });
  expect(memory.budget.metrics(0).limitedBy).toEqual([C]);
});

test("the only voter keeps the budget of a single member", async () => {
  const { memory, tick } = memberWith({ b: budget(1) }, [B]);
  await tick();
  expect(memory.budget.limit).toEqual(allocate(budgetBytes(MIN_LIMITS, "single")));
});

test("voters of about the same size are not named", async () => {
  const { memory, tick } = memberWith({ b: budget(0.98), c: {} });
  await tick();
  expect(memory.budget.limitedBy).toEqual([]);
});

test("a learner is too small for promotion if the keys exceed its budget, unless it is as large as the voters", async () => {
  const { memory, tick, fill } = memberWith({ b: budget(0.5), c: budget(0.98), d: budget(1) }, [B, C]);
  await tick();
  expect([memory.isTooSmall(B), memory.isTooSmall(C)]).toEqual([false, false]);

  fill(OWN_KEYS_BYTES);

  expect([memory.isTooSmall(B), memory.isTooSmall(C)]).toEqual([true, false]);
});

test.each([
  ["stops before it receives keys that do not fit", leader(1.1, 2), 1],
  ["runs while the keys fit", leader(0.9, 2), 0],
  ["runs if the keys exceed the budget of equal voters", leader(1.1, 1.02), 0],
  ["runs if the leader has promoted it", leader(1.1, 2, { learners: [] }), 0],
  ["ignores a follower, which may lag", leader(1.1, 2, { role: "follower" }), 0],
])("a learner %s", async (_, status, errorCount) => {
  const { errors, tick } = memberWith({ b: status }, [A]);
  await tick();
  expect(errors).toHaveLength(errorCount);
});

test("a learner stops when the keys outgrow it", async () => {
  const statuses = { b: leader(0.5, 2) };
  const { errors, tick, fill } = memberWith(statuses, [A]);
  await tick();

  statuses.b = leader(1.1, 2);
  fill(OWN_KEYS_BYTES);
  await tick();

  expect(errors).toMatchObject([{ fields: { code: "learner-too-small", limitBytes: OWN_KEYS_BYTES } }]);
});
