import type { Compat, NodeId } from "@kv/raft";
import { parseNodeId } from "@kv/raft";
import type { PeerProtocol } from "@kv/rafthttp";
import { expect, test } from "vitest";
import { CompatMode } from "./compat-mode.ts";
import { rememberingLogger } from "../../../test/support/server.ts";

const [B, C] = ["b", "c"].map(parseNodeId) as [NodeId, NodeId];

/**
 * Creates member a's CompatMode. `knows` sets the peers and their protocols, and returns the resulting mode.
 */
function memberA(): {
  readonly compatMode: CompatMode;
  readonly set: Compat[];
  readonly lines: string[];
  readonly unreachable: Set<NodeId>;
  knows(others: readonly NodeId[] | null, dialects: Readonly<Record<NodeId, PeerProtocol>>): Compat;
} {
  const set: Compat[] = [];
  const lines: string[] = [];
  const unreachable = new Set<NodeId>();
  const deferred: (() => void)[] = [];
  let others: readonly NodeId[] | null = null;
  let dialects: Readonly<Record<NodeId, PeerProtocol>> = {};
  const compatMode = new CompatMode({
    logger: rememberingLogger(lines),
    others: () => others,
    dialect: (id) => dialects[id] ?? null,
    missesPreVotes: (id) => unreachable.has(id),
    setCompat: (compat) => set.push(compat),
    defer: (callback) => deferred.push(callback),
  });
  return {
    compatMode,
    set,
    lines,
    unreachable,
    knows(members, protocols) {
      others = members;
      dialects = protocols;
      compatMode.changed();
      compatMode.changed();
      expect(deferred).toHaveLength(1);
      deferred.shift()?.();
      return compatMode.compat;
    },
  };
}

test.each<{
  name: string;
  others: readonly NodeId[] | null;
  protocols: Readonly<Record<NodeId, PeerProtocol>>;
  expected: Compat;
}>([
  { name: "membership not applied yet", others: null, protocols: {}, expected: "etcd2" },
  { name: "single member", others: [], protocols: {}, expected: "modern" },
  { name: "all others kv", others: [B, C], protocols: { [B]: "kv", [C]: "kv" }, expected: "modern" },
  { name: "one etcd", others: [B, C], protocols: { [B]: "kv", [C]: "etcd2" }, expected: "etcd2" },
  { name: "one unknown", others: [B, C], protocols: { [B]: "kv" }, expected: "modern" },
  { name: "one unknown, one etcd", others: [B, C], protocols: { [B]: "etcd2" }, expected: "etcd2" },
  { name: "all unknown", others: [B, C], protocols: {}, expected: "modern" },
  {
    name: "a removed etcd member",
    others: [B],
    protocols: { [B]: "kv", [C]: "etcd2" },
    expected: "modern",
  },
])("$name: $expected", ({ others, protocols, expected }) => {
  expect(memberA().knows(others, protocols)).toBe(expected);
});

test("follows membership and protocol changes and logs each switch once", () => {
  const a = memberA();
  const both = { [B]: "kv", [C]: "kv" } as const;

  const seen = [
    a.knows([], {}),
    a.knows([B], {}), // added, not started yet
    a.knows([B], { [B]: "kv" }),
    a.knows([B, C], { [B]: "kv", [C]: "etcd2" }), // etcd 2.3.8 joins
    a.knows([B, C], both), // and is replaced by kv
    a.knows([B, C], both),
    a.knows([B, C], { ...both, [B]: "etcd2" }), // b is rolled back to etcd
    a.knows([C], both), // b is removed
  ];

  expect(seen).toEqual(["modern", "modern", "modern", "etcd2", "modern", "modern", "etcd2", "modern"]);
  expect(a.set).toEqual(["modern", "etcd2", "modern", "etcd2", "modern"]);
  expect(a.lines.filter((line) => line.includes("prevote-enabled"))).toHaveLength(3);
  expect(a.lines.filter((line) => line.includes("prevote-disabled"))).toHaveLength(2);
});

test("keeps PreVote during a long election if a peer has been down since this member started", () => {
  const a = memberA();
  a.unreachable.add(C);

  expect(a.knows([B, C], { [B]: "kv" })).toBe("modern");
  // The peer responds, but opens no stream.
  expect(a.knows([B, C], { [B]: "kv", [C]: "kv" })).toBe("etcd2");
});

test("isKv follows the peer's current protocol", () => {
  const a = memberA();

  a.knows([B, C], { [B]: "kv", [C]: "etcd2" });
  const before = [a.compatMode.isKv(B), a.compatMode.isKv(C)];
  a.knows([B, C], {});

  expect(before).toEqual([true, false]);
  expect(a.compatMode.isKv(B)).toBe(false);
});

test("disables PreVote while pre-votes do not reach a kv peer", () => {
  const a = memberA();
  a.unreachable.add(C);

  const before = a.knows([B, C], { [B]: "kv", [C]: "kv" });
  a.unreachable.clear();

  expect([before, a.knows([B, C], { [B]: "kv", [C]: "kv" })]).toEqual(["etcd2", "modern"]);
  expect(a.compatMode.isKv(C)).toBe(true);
});
