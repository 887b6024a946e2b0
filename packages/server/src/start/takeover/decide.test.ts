// Tests the cases that the simulator's model of etcd lacks: membership changes, and databases that have diverged.

import { parseNodeId as id } from "@kv/raft/codec";
import { expect, test } from "vitest";
import { decideTakeover, isOfPlan, type EtcdReport } from "./decide.ts";

/** A capital letter is a learner. */
const membersOf = (names: string) =>
  Array.from(names, (name) => ({
    id: id(name.toLowerCase()),
    name,
    peerUrls: [],
    clientUrls: [],
    isLearner: name < "a",
  }));

function report(name: string, commit: number, last: number, rest: Partial<EtcdReport> = {}): EtcdReport {
  const termEnds = last < commit ? [] : [{ index: last, term: rest.term ?? 2 }];
  const data = { completeThrough: Math.min(commit, last), revision: commit, keyCount: 1 };
  return {
    id: id(name),
    clusterId: id("1"),
    term: 2,
    commit,
    termEnds,
    members: membersOf("abc"),
    acceptsDrawnId: true,
    level: 3,
    keysHash: "x",
    v2: "none",
    ...data,
    ...rest,
  };
}

function summaryOf(reports: readonly EtcdReport[]): string {
  const decision = decideTakeover(reports);
  expect(decideTakeover(reports.toReversed())).toStrictEqual(decision);
  if (decision.outcome === "wait") return `waits for ${decision.missing.map(({ name }) => name).join()}`;
  if (decision.outcome === "reject") return String(decision.error.fields["reason"]);
  const { source, meta } = decision.plan;
  return `${source.name} at ${meta.index}/${meta.term} with ${meta.confState.voters.join()}`;
}

const listing = (names: string) => ({ members: membersOf(names) });

test.each([
  ["waits for c", [report("a", 5, 5), report("b", 5, 5)]],
  ["waits for D", [report("a", 5, 5), report("b", 6, 6, listing("abcD")), report("c", 5, 5)]],
  ["b at 7/3 with a,b", [report("a", 5, 6), report("b", 6, 6, listing("ab"))]],
  ["b at 10/8 with a,b,c", [report("a", 4, 9), report("b", 5, 5), report("c", 3, 3, { term: 7 })]],
  ["a at 7/4 with a,b,c", [report("a", 5, 5), report("b", 5, 6), report("c", 4, 6, { term: 3 })]],
  ["a at 7/3 with a,b", [report("a", 5, 6, listing("abC")), report("b", 4, 5), report("c", 4, 6)]],
  ["in no database", [report("a", 5, 6), report("b", 5, 7), report("c", 5, 5)]],
  ["in no database", [report("a", 6, 5), report("b", 5, 5), report("c", 5, 5)]],
  [
    "in no database",
    [report("a", 5, 6), report("b", 5, 6), report("c", 5, 6, { term: 3, completeThrough: 6 })],
  ],
  // Two of three voters are a majority, whatever the learner has.
  [
    "in no database",
    [
      report("a", 5, 6, listing("abcD")),
      report("b", 5, 6, listing("abcD")),
      report("c", 5, 5, listing("abcD")),
      report("d", 5, 5, listing("abcD")),
    ],
  ],
  ["different data", [report("a", 5, 5), report("b", 5, 5, { revision: 4 }), report("c", 5, 5)]],
  ["different data", [report("a", 5, 5), report("b", 5, 5), report("c", 5, 5, { keyCount: 2 })]],
])("decides alike in any order: %s (%#)", (expected, reports) => {
  expect(summaryOf(reports)).toContain(expected);
});

test("makes another plan if the files of any member change", () => {
  const changes = [{}, { term: 3 }, { commit: 3 }, { completeThrough: 3 }, { revision: 3 }, { keyCount: 3 }];
  const decisions = changes.map((change) =>
    decideTakeover([report("a", 5, 5), report("b", 5, 5), report("c", 4, 4, change)]),
  );

  expect(new Set(decisions.flatMap((one) => (one.outcome === "convert" ? one.plan.id : []))).size).toBe(6);
});

/** Decides for three complete members. */
const decideFor = (changes: readonly Partial<EtcdReport>[], begunId?: string) =>
  decideTakeover(
    changes.map((change, at) => report("abc"[at]!, 5, 5, change)),
    begunId,
  );

function planOf(changes: readonly Partial<EtcdReport>[]) {
  const decision = decideFor(changes);
  if (decision.outcome !== "convert") throw new Error(decision.outcome);
  return decision.plan;
}

const LAGGING = { commit: 4, completeThrough: 4 };

test.each([
  [[{}, { keysHash: "y" }, {}], { odd: "b", hint: "start etcd, and replace b" }],
  [[{}, {}, { keyCount: 2 }], { odd: "c" }],
  [[{}, {}, { keysHash: "y", ...LAGGING }], { odd: "c" }],
  [[{ keysHash: "y" }, { keysHash: "z" }, {}], { odd: "a,b,c" }],
  [[{}, {}, { keysHash: "y", revision: 4, ...LAGGING }], null],
  [[{ v2: "merged" }, { v2: "merged" }, { v2: "merged" }], null],
  [[{ v2: "omitted" }, { v2: "merged" }, { v2: "omitted" }], { members: "b" }],
  [[{ v2: "omitted" }, { v2: "omitted" }, LAGGING], null],
  [[{ v2: "merged" }, { v2: "merged" }, { v2: "undecided" }], { members: "c" }],
] as const)("for the reports %j, the rejection has %j", (changes, fields) => {
  expect(decideFor(changes)).toMatchObject(fields === null ? { outcome: "convert" } : { error: { fields } });
});

test("only a plan that has begun is exempt from the checks that kvd 1.3 lacks", () => {
  const { id: begunId } = planOf([{ level: 2 }, {}, {}]);
  const changes = [{ v2: "undecided" }, { keysHash: "y" }, {}] as const;

  expect([begunId, "0123456789abcdef"].map((one) => decideFor(changes, one).outcome)).toEqual([
    "convert",
    "reject",
  ]);
});

test("a staged snapshot belongs to a plan if the second halves of their IDs are equal", () => {
  const plan = planOf([{}, {}, {}]);
  const ids = [plan.id, `00000000${plan.id.slice(8)}`, `${plan.id.slice(0, 8)}00000000`, null];

  expect(ids.map((one) => isOfPlan(one, plan))).toEqual([true, true, false, false]);
});

function planAt(levels: readonly number[], begunId: string | null = null) {
  const decision = decideTakeover(
    levels.map((level, at) => report("abc"[at]!, 5, 5, { level })),
    begunId,
  );
  if (decision.outcome !== "convert") throw new Error(decision.outcome);
  return decision.plan;
}

test("selects level 3 only if all members report it, and finishes a takeover that began at level 2", () => {
  const previous = planAt([2, 2, 2]);
  const plan = planAt([3, 3, 3]);
  expect([previous.level, plan.level, isOfPlan(previous.id, plan)]).toEqual([2, 3, false]);
  expect([planAt([3, 2, 3]), planAt([3, 3, 2]), planAt([3, 3, 3], previous.id)]).toEqual([
    previous,
    previous,
    previous,
  ]);
  expect(planAt([3, 3, 3], plan.id)).toEqual(plan);
});
