import { parseNodeId } from "@kv/raft/codec";
import type { Store } from "@kv/store";
import { expect, test } from "vitest";
import { attributesPath, MEMBERS, newStore, REMOVED } from "./cluster.ts";
import { levelGoalOf, type LevelFacts } from "./founders.ts";
import { attributesJson, raftAttributesJson } from "./member.ts";

const URLS = ["http://127.0.0.1:1"];
const ATTRIBUTES = {
  unpublished: null,
  founder: attributesJson("m", URLS, { isShortScale: true, raisesLevel: true }),
  "level 0": attributesJson("m", URLS, { isShortScale: true }),
  // It publishes this at any level, and also if it has replaced etcd in place.
  "kvd 1.5": '{"name":"m","clientURLs":["http://127.0.0.1:1"],"shortIndexScale":true}',
  etcd: attributesJson("m", URLS),
};
const KINDS = Object.keys(ATTRIBUTES) as (keyof typeof ATTRIBUTES)[];

const FOUNDER: LevelFacts = {
  self: parseNodeId("1"),
  requested: 0,
  founding: "new",
  initial: 4,
  formatLevel: 0,
};

function storeOf(kinds: typeof KINDS, hasRemoved = false): Store {
  const store = newStore();
  const put = (path: string, value: string) =>
    store.set(path, { dir: false, value, expiration: null, refresh: false });
  for (const [at, kind] of kinds.entries()) {
    const id = parseNodeId(String(at + 1));
    put(`${MEMBERS}/${id}/raftAttributes`, raftAttributesJson(URLS, null));
    if (ATTRIBUTES[kind] !== null) put(attributesPath(id), ATTRIBUTES[kind]);
  }
  if (hasRemoved) put(`${REMOVED}/9`, "");
  return store;
}

test("a new cluster rises to 4 only if all its members are founders that request it, and none was removed", () => {
  const cases = KINDS.flatMap((a) => KINDS.flatMap((b) => KINDS.map((c) => [a, b, c])));
  for (const [kinds, hasRemoved] of cases.flatMap((one) => [[one, false] as const, [one, true] as const])) {
    const goalWith = (facts: Partial<LevelFacts>) =>
      levelGoalOf(storeOf(kinds, hasRemoved), { ...FOUNDER, ...facts });
    const hasOthers = kinds.some((kind) => kind !== "founder" && kind !== "unpublished");
    const isKept = hasRemoved || hasOthers;
    const goalIfNew = kinds.slice(1).includes("unpublished") ? "pending" : 4;
    const label = `${kinds.join()} ${hasRemoved}`;

    expect(goalWith({}), label).toBe(isKept ? 0 : goalIfNew);
    expect(goalWith({ requested: 3 }), label).toBe(isKept ? 3 : goalIfNew);
    expect(goalWith({ requested: 4 }), label).toBe(4);
    // `auto` replaces a founder that has lost its disk, and cannot stay at level 0.
    expect(goalWith({ founding: "auto" }), label).toBe(hasOthers ? 3 : 4);
  }
});

test.for<[string, Partial<LevelFacts>, number]>([
  ["existing data", { founding: undefined }, 0],
  ["existing data with the setting 3", { founding: undefined, requested: 3 }, 3],
  ["the initial level 0 with the setting 3", { initial: 3, requested: 3 }, 3],
  ["a founder that has yet to replay its rise to 3", { formatLevel: 3 }, 0],
  ["a member with auto that has yet to replay level 3", { founding: "auto", formatLevel: 3 }, 3],
  ["a founder whose rise to 4 was interrupted", { formatLevel: 4 }, 4],
])("the goal of %s", ([, facts, goal]) => {
  expect(levelGoalOf(storeOf(["founder", "founder"]), { ...FOUNDER, ...facts })).toBe(goal);
});

test.for(["new", "auto"] as const)("a founder with the state %s leaves level 3 as it is", (founding) => {
  const store = storeOf(["founder", "founder"]);
  store.featureLevel = 3;

  expect(levelGoalOf(store, { ...FOUNDER, founding })).toBeLessThanOrEqual(3);
});
