// A message fuzzer for fuzz.slow.test.ts and scripts/fuzz.mjs. It runs a three-node cluster and injects messages
// that no correct member would send. It has no model of the expected behaviour, and checks only that these
// never occur:
//
// - an undocumented error, or a fatal error that is not in DOCUMENTED_FATALS
// - a term, commit index or vote that regresses, or a committed entry that changes
// - a rejected message that changes state, or an entry applied out of order
// - an outgoing message that the codec cannot encode
//
// Runs are deterministic for a seed. Messages from a node to itself are skipped, because the driver drops
// them.

import { decodeMessage, encodeMessage } from "../../src/codec/index.ts";
import {
  bytes,
  entryAt,
  id,
  message,
  pseudoRandom,
  snapshotAt,
  TestNode,
  type NodeSetup,
} from "./cluster.ts";
import { RaftError } from "../../src/errors.ts";
import { MessageType, type Message } from "../../src/message.ts";
import type { Status } from "../../src/status.ts";
import { ConfChangeType, EntryType, NONE, type Entry, type NodeId, type Snapshot } from "../../src/types.ts";

const MEMBERS = ["1", "2", "3"];
const NON_MEMBERS = ["9", "8000000000000001", "ffffffffffffffff"];
const TYPES = Object.values(MessageType);
const UNKNOWN_TYPE = 99;
const HUGE_VALUES = [2 ** 31, 2 ** 32, 2 ** 53 - 2, Number.MAX_SAFE_INTEGER];
const EVENTS_PER_WORLD = 300;

/** The fatal errors that a peer's message may cause. */
const DOCUMENTED_FATALS = [
  /^commit \d+ is above the last index/,
  /^entry \d+ conflicts with a committed entry/,
  /^leader [0-9a-f]+ was never a member/,
  /^there is no (term|index) above/,
];

/** The number of injected messages per outcome. */
export type Outcomes = Map<string, number>;

type Random = (n: number) => number;

/**
 * Injects at least `count` messages and returns their outcomes.
 *
 * @throws {Error} with the seed and the message if an invariant is violated.
 */
export function fuzz(seed: number, count: number): Outcomes {
  const outcomes: Outcomes = new Map();
  for (let sent = 0, world = 0; sent < count; world++) {
    const random = pseudoRandom(seed * 7_919 + world + 1);
    try {
      sent += new HostileWorld(random, outcomes).run();
    } catch (cause) {
      throw new Error(`seed ${seed}, world ${world}: ${String(cause)}`, { cause });
    }
  }
  return outcomes;
}

/** A node that, like the driver, applies a malformed configuration change as a no-op. */
class FuzzedNode extends TestNode {
  override apply(entry: Entry): void {
    try {
      super.apply(entry);
    } catch (error) {
      if (!(error instanceof RaftError) || error.code !== "E_CODEC") throw error;
      this.raw.applyConfChange({ id: "0", type: ConfChangeType.AddNode, nodeId: NONE, context: null });
    }
  }
}

class HostileWorld {
  readonly #random: Random;
  readonly #outcomes: Outcomes;
  readonly #setup: NodeSetup;
  readonly #nodes: Map<NodeId, FuzzedNode>;
  /** The last applied index of each node. */
  readonly #appliedIndex = new Map<NodeId, number>();
  #inFlight: Message[] = [];
  #hostileCount = 0;

  constructor(random: Random, outcomes: Outcomes) {
    this.#random = random;
    this.#outcomes = outcomes;
    const isSafe = random(2) === 0;
    this.#setup = {
      voters: MEMBERS,
      preVote: isSafe,
      checkQuorum: isSafe,
      stepDownOnRemoval: random(2) === 0,
      compat: random(4) === 0 ? "etcd2" : "modern",
      maxInflightMsgs: 1 + random(4),
      random,
    };
    this.#nodes = new Map(MEMBERS.map((one) => [id(one), new FuzzedNode({ ...this.#setup, id: one })]));
  }

  /** Runs a few hundred random events and returns the number of injected messages. */
  run(): number {
    const random = this.#random;
    this.#guard(this.#anyNode(), (node) => node.raw.campaign());
    for (let event = 0; event < EVENTS_PER_WORLD; event++) {
      const kind = random(20);
      if (kind < 3) this.#guard(this.#anyNode(), (node) => node.raw.tick(1 + random(5)));
      else if (kind === 3) this.#guard(this.#anyNode(), (node) => this.#propose(node));
      else if (kind < 8) this.#deliver();
      else this.#sendHostile();
    }
    return this.#hostileCount;
  }

  #propose(node: TestNode): void {
    const { raw, storage } = node;
    const kind = this.#random(8);
    if (kind === 0) {
      raw.proposeConfChange({ id: "0", type: ConfChangeType.AddLearner, nodeId: id("4"), context: null });
    } else if (kind === 1) raw.readIndex(bytes("read"));
    else if (kind === 2) raw.transferLeader(this.#pick(MEMBERS.map(id)));
    else if (
      kind === 3 &&
      raw.applied > storage.snapshot().meta.index &&
      raw.applied <= storage.lastIndex()
    ) {
      storage.createSnapshot(raw.applied, raw.confState, bytes("state"));
      storage.compact(raw.applied);
    } else raw.propose(bytes("data"));
  }

  #deliver(): void {
    const messages = this.#inFlight;
    this.#inFlight = [];
    for (const one of messages) {
      const node = this.#nodes.get(one.to);
      if (node !== undefined) this.#guard(node, () => this.#step(node, one));
    }
  }

  #sendHostile(): void {
    const node = this.#anyNode();
    const forged = this.#corrupt(this.#forge(node));
    if (forged === null) {
      this.#note("rejected by the codec");
      return;
    }
    if (forged.from === node.id) return;
    this.#hostileCount++;
    this.#guard(node, () => this.#note(this.#step(node, forged)), forged);
  }

  /** Steps a message and checks the invariants against the previous state. */
  #step(node: TestNode, one: Message): string {
    const before = node.raw.status();
    const committed = termAt(node, before.commit);
    const result = node.raw.step(one);
    const after = node.raw.status();
    if (!result.ok) {
      check(JSON.stringify(after) === JSON.stringify(before), "a rejected message changes nothing");
      return result.code;
    }
    check(after.term >= before.term, "the term never decreases");
    check(after.commit >= before.commit, "the commit index never decreases");
    const hasKeptVote = after.term > before.term || before.vote === NONE || after.vote === before.vote;
    check(hasKeptVote, "a node votes at most once per term");
    const now = termAt(node, before.commit);
    check(now === null || now === committed, "a committed entry never changes");
    return "taken";
  }

  /**
   * Runs an action on a node and handles the resulting Readys. Restarts the node from storage after a
   * documented fatal error.
   */
  #guard(node: TestNode, act: (node: TestNode) => void, cause: Message | null = null): void {
    try {
      act(node);
      this.#drain(node);
    } catch (error) {
      const isDocumented =
        error instanceof RaftError &&
        error.code === "E_FATAL" &&
        DOCUMENTED_FATALS.some((known) => known.test(error.message));
      if (!isDocumented) throw new Error(`${JSON.stringify(cause)}: ${String(error)}`, { cause: error });
      this.#note("E_FATAL");
      const again = new FuzzedNode({ ...this.#setup, id: node.id, restartFrom: node.storage });
      this.#nodes.set(node.id, again);
      this.#appliedIndex.delete(node.id);
    }
  }

  #drain(node: TestNode): void {
    while (node.raw.hasReady()) {
      const { snapshot, committedEntries } = node.handle();
      if (snapshot !== null) this.#appliedIndex.set(node.id, snapshot.meta.index);
      for (const { index } of committedEntries) {
        const last = this.#appliedIndex.get(node.id) ?? index - 1;
        check(index === last + 1, "entries are applied in order and without gaps");
        this.#appliedIndex.set(node.id, index);
      }
    }
    // Round-trip through the codec, which rejects terms and indexes that are not safe integers.
    for (const one of node.sent.splice(0)) this.#inFlight.push(decodeMessage(encodeMessage(one)));
    node.applied.length = 0;
    checkStatus(node.raw.status());
  }

  /** Creates a plausible message with some invalid fields. */
  #forge(node: TestNode): Message {
    const { term, lastIndex, commit } = node.raw.status();
    const random = this.#random;
    const near = (value: number): number => {
      if (random(8) === 0) return this.#pick(HUGE_VALUES);
      return clamp(value + random(5) - 2);
    };
    const genuine = this.#inFlight.length > 0 && random(3) === 0 ? this.#pick(this.#inFlight) : null;
    const index = near(lastIndex);
    const forged = message(random(50) === 0 ? (UNKNOWN_TYPE as MessageType) : this.#pick(TYPES));
    Object.assign(forged, genuine, {
      type: forged.type,
      from: this.#pick([...MEMBERS, ...MEMBERS, ...NON_MEMBERS, NONE]),
      to: node.id,
      term: random(20) === 0 ? this.#pick(HUGE_VALUES) : clamp(term + random(4) - 1),
      logTerm: near(term),
      index,
      commit: random(10) === 0 ? near(lastIndex) : Math.min(commit, random(commit + 1)),
      reject: random(2) === 0,
      rejectHint: near(lastIndex),
    });
    if (genuine !== null && random(2) === 0)
      Object.assign(forged, { type: genuine.type, entries: genuine.entries });
    else if (random(2) === 0) forged.entries = this.#forgeEntries(index, term, near);
    if (random(6) === 0) forged.snapshot = this.#forgeSnapshot(near(lastIndex), near(term));
    if (random(6) === 0)
      forged.context = this.#pick([bytes("CampaignTransfer"), bytes("12345678"), bytes("")]);
    return forged;
  }

  #forgeEntries(index: number, term: number, near: (value: number) => number): Entry[] {
    const random = this.#random;
    return Array.from({ length: random(5) }, (_, i): Entry => {
      const isOdd = random(6) === 0;
      const entry = entryAt(isOdd ? near(index) : clamp(index + 1 + i), isOdd ? near(term) : term, "x");
      if (random(6) > 0) return entry;
      return {
        ...entry,
        type: this.#pick(Object.values(EntryType)),
        data: this.#pick([null, bytes("?"), bytes("")]),
      };
    });
  }

  #forgeSnapshot(index: number, term: number): Snapshot {
    const random = this.#random;
    const { meta, data } = snapshotAt(index, term, MEMBERS.slice(0, random(4)));
    const confState = {
      ...meta.confState,
      learners: random(4) === 0 ? [id("1"), id("4")] : [],
      votersOutgoing: random(4) === 0 ? [id("2")] : [],
      learnersNext: random(4) === 0 ? [id("3")] : [],
      autoLeave: random(4) === 0,
    };
    return { meta: { ...meta, confState }, data };
  }

  /** Corrupts the encoded bytes of one message in four. Returns null if the codec rejects the result. */
  #corrupt(forged: Message): Message | null {
    const random = this.#random;
    if (random(4) > 0) return forged;
    try {
      const encoded = encodeMessage(forged);
      for (let i = random(3); i >= 0; i--) encoded[random(encoded.length)] = random(256);
      return Object.assign(decodeMessage(encoded), { to: forged.to });
    } catch (error) {
      if (error instanceof RaftError && (error.code === "E_CODEC" || error.code === "E_U64_RANGE"))
        return null;
      throw error;
    }
  }

  #anyNode(): TestNode {
    return this.#pick([...this.#nodes.values()]);
  }

  #pick<T>(values: readonly T[]): T {
    return values[this.#random(values.length)]!;
  }

  #note(outcome: string): void {
    this.#outcomes.set(outcome, (this.#outcomes.get(outcome) ?? 0) + 1);
  }
}

function checkStatus(status: Status): void {
  const { applied, commit, lastIndex, term } = status;
  check(applied <= commit && commit <= lastIndex, "applied, commit and last index are in order");
  check(Number.isSafeInteger(term) && Number.isSafeInteger(lastIndex), "terms and indexes are below 2^53");
}

/** Returns the term of an entry, or null if it was compacted. */
function termAt(node: TestNode, index: number): number | null {
  const { firstIndex } = node.raw.status();
  return index < firstIndex ? null : node.raw.entries(index, index + 1)[0]!.term;
}

/** Clamps an index or term to the range that the codec accepts. */
function clamp(value: number): number {
  return Math.min(Math.max(0, value), Number.MAX_SAFE_INTEGER);
}

function check(isTrue: boolean, invariant: string): void {
  if (!isTrue) throw new Error(`broken: ${invariant}`);
}
