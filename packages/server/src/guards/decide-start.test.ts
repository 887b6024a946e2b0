import { parseNodeId } from "@kv/raft";
import { expect, test } from "vitest";
import type { Member } from "../api/server-api.ts";
import type { PeerProbe } from "../cluster/probe-peers.ts";
import { decideStart, type LocalMembership, type StartMode } from "./decide-start.ts";

const [SAME, FOREIGN] = [parseNodeId("c1"), parseNodeId("c2")];

/** One letter per member; upper case if it has started. This member is `a`, and `f` shares its URL. */
function members(letters: string): Member[] {
  return letters.split("").map((letter) => {
    const name = letter.toLowerCase();
    const peerUrls = [`http://${name === "f" ? "a" : name}:2380`];
    return {
      id: parseNodeId(name),
      name,
      peerUrls,
      clientUrls: letter === name ? [] : [`http://${name}:2379`],
    };
  });
}

const peer = (at: string) => ({ id: parseNodeId(at), peerUrls: [`http://${at}:2380`] });
const down = (at: string): PeerProbe => ({ peer: peer(at), error: "connection refused" });

function lists(at: string, letters: string, clusterId = SAME): PeerProbe {
  return { peer: peer(at), cluster: { clusterId, members: members(letters) } };
}

function version(at: string, cluster: string | null): PeerProbe {
  return { peer: peer(at), versions: { server: "2.3.8", cluster } };
}

function status(at: string, leader: string | null, id = at): PeerProbe {
  const counts = { term: 2, commit: 5, etcdIndex: 3, uptimeMs: 1, memoryBytes: 1 };
  const rest = { version: "2.3.8", leadingMs: null, followers: null };
  return { peer: peer(at), status: { id, leader, role: "follower", ...counts, ...rest } };
}

const REPEATED = { isFlagRepeated: true };
const FIVE = { members: members("ABCDE") };
const NOT_IN_LOG = { members: members("BC") };
const ETCD3 = { release: { version: "3.4.23", minCluster: "3.0.0" } };
const INCOMPATIBLE = "E_JOIN incompatible-cluster-version";
const NO_FORCE = "E_BOOTSTRAPPED old-cluster";

test.each<[StartMode, string, PeerProbe[], string, Partial<LocalMembership>?]>([
  ["new", "no peer responds", [], "proceed"],
  ["new", "the peers are bootstrapping too", [lists("b", "abc")], "proceed"],
  ["new", "the cluster started without this member", [lists("b", "aBC")], "proceed"],
  ["new", "this member has run before", [lists("b", "ABC")], "E_BOOTSTRAPPED already-bootstrapped"],
  ["new", "its URL was added under a new ID", [lists("b", "BCf")], "E_BOOTSTRAPPED must-join-existing"],
  ["new", "this member was removed", [lists("b", "BC")], "E_BOOTSTRAPPED removed-from-cluster"],
  ["new", "another cluster runs", [lists("b", "BCF", FOREIGN)], "wait other-cluster-running"],
  ["new", "another cluster has not started", [lists("b", "bf", FOREIGN)], "proceed"],

  ["join", "one peer reports a version", [lists("b", "aBC"), version("b", "2.3.0"), down("c")], "proceed"],
  ["join", "this member has run before", [lists("b", "ABC")], "E_BOOTSTRAPPED already-bootstrapped"],
  ["join", "no peer reports a version", [lists("b", "aBC"), down("b"), down("c")], INCOMPATIBLE],
  [
    "join",
    "the cluster version is not set yet",
    [lists("b", "aBC"), version("b", null), down("c")],
    "proceed",
  ],
  ["join", "it is not set, and the peer is too old", [version("b", null)], INCOMPATIBLE, ETCD3],
  ["join", "the cluster is too old", [version("b", "2.1.0")], INCOMPATIBLE],
  ["join", "one peer's version is too new", [version("b", "2.3.0"), version("c", "3.4.0")], INCOMPATIBLE],
  ["join", "etcd 3 peers are allowed", [version("b", "3.4.0")], "proceed", ETCD3],
  ["join", "the version is 100", [version("b", "100.0.0")], "E_VERSION newer-kvd-required", ETCD3],

  ["force", "all peers are down", [down("b"), down("c")], "proceed"],
  ["force", "a peer has a leader", [down("b"), status("c", "b")], `${NO_FORCE}-has-leader`],
  ["force", "one of two peers runs", [status("b", null)], `${NO_FORCE}-has-quorum`],
  ["force", "one of four peers runs", [status("b", null), lists("b", "ABCDE")], "proceed", FIVE],
  [
    "force",
    "two of four peers run",
    [status("b", null), lists("c", "ABCDE")],
    `${NO_FORCE}-has-quorum`,
    FIVE,
  ],
  ["force", "a non-member responds at a peer's URL", [status("b", "e", "e"), lists("b", "E")], "proceed"],
  ["force", "this is a copy of a running etcd", [lists("a", "ABC"), lists("b", "ABC")], "proceed"],
  ["force", "this member was just added", [lists("b", "aBC")], `${NO_FORCE}-expects-member`, NOT_IN_LOG],
  ["force", "this is a backup of a running cluster", [lists("b", "BC")], "proceed", NOT_IN_LOG],
  ["force", "this backup runs elsewhere", [lists("b", "A"), lists("c", "A")], "proceed", NOT_IN_LOG],
  ["force", "the flag is left over", [down("a")], "ignore-flag force-new-cluster-ignored", REPEATED],
  ["force", "the flag is left over in a copy", [status("a", "b")], "proceed", REPEATED],

  ["forced", "the old members are down or leaderless", [down("b"), status("c", null)], "proceed"],
  ["forced", "a new member runs at an old URL", [status("b", "a", "e")], "proceed"],
  ["forced", "the old cluster has a leader", [status("b", "c")], "warn old-cluster-still-running"],
  ["forced", "this member's ID runs elsewhere", [status("b", null, "a")], "warn backup-restored-twice"],
])("%s: %s", (...[mode, _situation, probes, expected, overrides]) => {
  const local = { id: parseNodeId("a"), clusterId: SAME, members: members("abc"), ...overrides };

  const decision = decideStart(mode, local, probes);

  expect(decision === null ? "proceed" : `${decision.action} ${decision.fields.code}`).toBe(expected);
});
