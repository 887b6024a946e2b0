// Checks each rule that a member passes to the raft driver. @kv/raft tests what the driver does with them.

import { unsavedLimitBytes, processLimits } from "@kv/http/internal/memory";
import { EMPTY_CONF_STATE, EntryType, MemoryStorage, parseNodeId, type Entry, type NodeId } from "@kv/raft";
import { RaftNode } from "@kv/raft/node";
import { describe, expect, test, vi } from "vitest";
import { attributesPath } from "../cluster/cluster.ts";
import { MAX_INFLIGHT_APPENDS, type ServerConfig } from "../config/config.ts";
import { encodeRequest } from "../entries/v2/request-codec.ts";
import { newRequest, VERSION_PATH } from "../entries/v2/request.ts";
import { startNode } from "./start-node.ts";

vi.mock(import("@kv/raft/node"), async (original) => ({ ...(await original()), RaftNode: vi.fn() as never }));

const [OWN, PEER, THIRD] = ["1", "2", "3"].map((text) => parseNodeId(text)) as [NodeId, NodeId, NodeId];

interface Setup {
  readonly config?: Partial<ServerConfig>;
  /** The members of a new cluster. */
  readonly peers?: readonly NodeId[];
  readonly removed?: readonly NodeId[];
  readonly compat?: string;
}

/** Starts a member from a snapshot at index 7. Returns the driver's options, and the state that their rules read. */
function start({ config, peers, removed = [], compat = "etcd2" }: Setup = {}) {
  const state = {
    featureLevel: 3,
    isStarted: true,
    isDelaying: false,
    isKv: false,
    dialect: "etcd2",
    remoteDialect: "etcd2",
  };
  const warn = vi.fn();
  const memory = new MemoryStorage();
  const confState = { ...EMPTY_CONF_STATE, voters: [OWN, PEER, THIRD] };
  memory.applySnapshot({ meta: { index: 7, term: 2, confState }, data: new Uint8Array(1) });
  const context = {
    config: { heartbeatMs: 100, electionMs: 1_000, etcd3Peers: false, ...config },
    started: { id: OWN, memory, peers: peers?.map((id) => ({ id })) ?? null, storage: { snapshotFiles: {} } },
    later: { snapshots: () => state },
    logger: { warn },
    random: () => 0,
    events: { onFatal: () => undefined },
  };
  const parts = {
    cluster: {
      get featureLevel() {
        return state.featureLevel;
      },
      isRemoved: (id: NodeId) => removed.includes(id),
    },
    compatMode: { compat, isKv: (id: NodeId) => id === PEER && state.isKv },
    transport: {
      dialect: (id: NodeId) => (id === PEER ? state.dialect : null),
      remoteDialect: (id: NodeId) => (id === PEER ? state.remoteDialect : null),
    },
    disk: {},
    machine: {},
    isStarted: () => state.isStarted,
  };
  startNode(context as never, parts as never);
  const options = vi.mocked(RaftNode).mock.lastCall![0];
  return { options, state, warn, context, parts };
}

function put(path: string): Entry {
  return { term: 2, index: 8, type: EntryType.Normal, data: encodeRequest(newRequest("PUT", path)) };
}

describe("applying ahead of the disk", () => {
  test.each([
    { featureLevel: 0, isStarted: false, isAllowed: false },
    { featureLevel: 0, isStarted: true, isAllowed: false },
    { featureLevel: 3, isStarted: false, isAllowed: false },
    { featureLevel: 3, isStarted: true, isAllowed: true },
  ])("at level $featureLevel, started: $isStarted, allowed: $isAllowed", ({ isAllowed, ...current }) => {
    const { options, state } = start();

    Object.assign(state, current);

    expect(options.unsavedRules?.isAllowed()).toBe(isAllowed);
  });

  test.each([
    [VERSION_PATH, true],
    [attributesPath(PEER), true],
    ["/2/users/a", true],
    ["/1/a", false],
  ])("a write to %s waits for its save: %s", (path, needsSave) => {
    expect(start().options.unsavedRules?.needsSave(put(path))).toBe(needsSave);
  });

  test.each([false, true])("is throttled if a snapshot delays writes: %s", (isDelaying) => {
    const { options, state } = start();

    state.isDelaying = isDelaying;

    expect(options.unsavedRules?.isThrottled()).toBe(isDelaying);
  });

  test("is limited by the member's memory", () => {
    expect(start().options.maxUnsavedBytes).toBe(unsavedLimitBytes(processLimits()));
  });
});

describe("a peer", () => {
  test.each([
    ["may be etcd 2.x", {}, false, false],
    ["is known to be kv", { isKv: true }, true, false],
    ["has connected as kv without being a known member", { remoteDialect: "kv" }, true, false],
    ["is connected as kv", { isKv: true, dialect: "kv" }, true, true],
  ])("that %s", (_, current, getsStaleReply, mayBeTransferee) => {
    const { options, state } = start();

    Object.assign(state, current);

    const rulesFor = (id: NodeId) => [
      options.raft.mayReplyToStaleLeader?.(id),
      options.raft.supportsTransfer?.(id),
    ];
    expect(rulesFor(PEER)).toEqual([getsStaleReply, mayBeTransferee]);
    expect(rulesFor(THIRD)).toEqual([false, false]);
  });

  test("always gets the reply to a stale leader with --etcd3-peers", () => {
    expect(start({ config: { etcd3Peers: true } }).options.raft.mayReplyToStaleLeader?.(PEER)).toBe(true);
  });

  test.each(["etcd2", "modern"])("gets the messages of the current compat mode: %s", (compat) => {
    expect(start({ compat }).options.raft.compat).toBe(compat);
  });

  test("gets a snapshot again only after the transport has reported the outcome", () => {
    const { options } = start();

    expect([options.raft.retrySnapshotOnUnreachable, options.snapshotTimeoutMs]).toEqual([false, Infinity]);
  });
});

describe("the start", () => {
  test("applies the entries after the snapshot, with the member's own storage and handlers", () => {
    const { options, context, parts } = start();

    expect(options.raft).toMatchObject({ id: OWN, applied: 7, maxInflightMsgs: MAX_INFLIGHT_APPENDS });
    expect(options.raft.random).toBe(context.random);
    expect(options.memory).toBe(context.started.memory);
    expect(options.snapshotFiles).toBe(context.started.storage.snapshotFiles);
    expect(options.stable).toBe(parts.disk);
    expect(options.onFatal).toBe(context.events.onFatal);
  });

  test("counts the election timeout in whole heartbeats", () => {
    const { options } = start({ config: { heartbeatMs: 30, electionMs: 500 } });

    expect(options).toMatchObject({ tickMs: 30, raft: { heartbeatTick: 1, electionTick: 16 } });
    expect(options.raft).toMatchObject({ keepElectionTimer: true, exemptLeaderFromLease: true });
  });

  test.each([
    ["a restarted member", undefined, 0],
    ["a new single member", [OWN], 0],
    ["a new cluster", [OWN, PEER, THIRD], 9],
  ])("of %s", (_, peers, initialTicks) => {
    const { options } = start(peers === undefined ? {} : { peers });

    expect(options.initialTicks).toBe(initialTicks);
    expect(options.bootstrap?.map(({ id }) => id)).toEqual(peers);
  });

  test("keeps the snapshot's voters if none was removed", () => {
    const { options, warn } = start();

    expect([options.raft.confState, warn.mock.calls]).toEqual([undefined, []]);
  });

  test("drops removed members from the snapshot's voters, and logs that", () => {
    const { options, warn } = start({ removed: [THIRD] });

    expect(options.raft.confState?.voters).toEqual([OWN, PEER]);
    expect(warn).toHaveBeenCalledExactlyOnceWith(expect.any(String), {
      code: "removed-voters-repaired",
      members: THIRD,
    });
  });
});
