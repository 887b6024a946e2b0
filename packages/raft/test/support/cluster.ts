// Test fixtures: manually driven nodes and an in-memory network with cuttable links. Election timeouts are
// deterministic. Not part of the public API.

import { decodeConfChange, decodeConfChangeV2 } from "../../src/codec/index.ts";
import { MemoryStorage } from "../../src/memory-storage.ts";
import { Message, MessageType } from "../../src/message.ts";
import type { RaftOptions } from "../../src/options.ts";
import { RawNode } from "../../src/raw-node.ts";
import type { Ready } from "../../src/ready.ts";
import {
  EMPTY_CONF_STATE,
  EntryType,
  NONE,
  type ConfState,
  type Entry,
  type NodeId,
  type Snapshot,
} from "../../src/types.ts";

/** Casts a string literal to a NodeId. */
export function id(text: string): NodeId {
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- tests write ids as literals
  return text as NodeId;
}

/** The initial state of a test node. Entries start at index 1, and the configuration needs no snapshot. */
export interface NodeSetup extends Partial<Omit<RaftOptions, "id" | "storage">> {
  readonly id?: string;
  readonly voters?: readonly string[];
  readonly learners?: readonly string[];
  /** The terms of the log's entries. */
  readonly log?: readonly number[];
  readonly term?: number;
  readonly vote?: string;
  readonly commit?: number;
  /** Wraps or replaces the node's `MemoryStorage`. */
  readonly wrap?: (storage: MemoryStorage) => RaftOptions["storage"];
  /** Reuses an earlier node's storage, to simulate a restart. */
  readonly restartFrom?: MemoryStorage;
}

/** A storage with an initial configuration but no snapshot. */
export class TestStorage extends MemoryStorage {
  readonly #confState: ConfState;

  constructor(confState: ConfState) {
    super();
    this.#confState = confState;
  }

  override initialState(): ReturnType<MemoryStorage["initialState"]> {
    const state = super.initialState();
    return super.snapshot().meta.index > 0 ? state : { ...state, confState: this.#confState };
  }
}

/** A node with its storage and a record of what it has sent and applied. */
export class TestNode {
  readonly id: NodeId;
  readonly storage: MemoryStorage;
  readonly raw: RawNode;
  readonly sent: Message[] = [];
  readonly applied: Entry[] = [];

  constructor(setup: NodeSetup = {}) {
    const { voters = ["1", "2", "3"], learners = [], log = [], term, vote, commit, ...others } = setup;
    const { wrap, restartFrom, ...options } = others;
    this.id = id(setup.id ?? "1");
    this.storage =
      restartFrom ??
      new TestStorage({
        ...EMPTY_CONF_STATE,
        voters: voters.map(id),
        learners: learners.map(id),
      });
    if (restartFrom === undefined) {
      this.storage.append(entriesOf(log));
      const lastTerm = log.at(-1) ?? 0;
      this.storage.setHardState({ term: term ?? lastTerm, vote: id(vote ?? NONE), commit: commit ?? 0 });
    }
    this.raw = new RawNode({
      checkQuorum: false,
      preVote: false,
      stepDownOnRemoval: false,
      random: () => 0,
      ...options,
      id: this.id,
      storage: wrap === undefined ? this.storage : wrap(this.storage),
    });
  }

  /** Takes, persists and applies one Ready. Its messages are collected in `sent`. */
  handle(): Ready {
    const ready = this.raw.ready();
    this.persist(ready);
    for (const entry of ready.committedEntries) this.apply(entry);
    this.raw.advance(ready);
    return ready;
  }

  persist(ready: Ready): void {
    if (ready.snapshot !== null) this.storage.applySnapshot(ready.snapshot);
    if (ready.hardState !== null) this.storage.setHardState(ready.hardState);
    this.storage.append(ready.entries);
    this.sent.push(...ready.messages);
  }

  apply(entry: Entry): void {
    this.applied.push(entry);
    if (entry.type === EntryType.ConfChange) {
      this.raw.applyConfChange(decodeConfChange(entry.data ?? new Uint8Array(0)));
    } else if (entry.type === EntryType.ConfChangeV2) {
      this.raw.applyConfChange(decodeConfChangeV2(entry.data ?? new Uint8Array(0)));
    }
  }

  /** Handles all pending Readys and returns the messages sent since the last call. */
  drain(): Message[] {
    while (this.raw.hasReady()) this.handle();
    return this.sent.splice(0);
  }

  /** Makes this node leader by simulating every peer's vote. The vote requests are discarded. */
  lead(): this {
    this.raw.campaign();
    this.drain();
    const { config, term } = this.raw.status();
    for (const voter of [...config.voters, ...config.votersOutgoing]) {
      if (voter !== this.id) this.raw.step(message(MessageType.VoteResp, { from: voter, to: this.id, term }));
    }
    return this;
  }

  /** Returns the terms of all entries, including unstable ones. */
  terms(): number[] {
    const { firstIndex, lastIndex } = this.raw.status();
    return this.raw.entries(firstIndex, lastIndex + 1).map((entry) => entry.term);
  }
}

/** Creates entries with the given terms, starting at index `first`. Each entry's data is its index. */
export function entriesOf(terms: readonly number[], first: number = 1): Entry[] {
  return terms.map((term, i) => entryAt(first + i, term, `${first + i}`));
}

export function entryAt(index: number, term: number, text: string = ""): Entry {
  return { term, index, type: EntryType.Normal, data: text === "" ? null : bytes(text) };
}

/** Creates a message with the given fields. */
export function message(
  type: MessageType,
  fields: Partial<Omit<Message, "type" | "from" | "to">> & { from?: string; to?: string } = {},
): Message {
  return Object.assign(new Message(type), fields);
}

export function snapshotAt(index: number, term: number, voters: readonly string[]): Snapshot {
  const confState = { ...EMPTY_CONF_STATE, voters: voters.map(id) };
  return { meta: { index, term, confState }, data: bytes(`state at ${index}`) };
}

export function bytes(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}

/** A set of nodes and a network that delivers messages in order. */
export class TestCluster {
  readonly nodes: Map<NodeId, TestNode>;
  /** Directed links that drop all messages, as "from>to". */
  readonly cut: Set<string> = new Set();

  constructor(nodes: readonly TestNode[]) {
    this.nodes = new Map(nodes.map((node) => [node.id, node]));
  }

  static of(count: number, setup: NodeSetup = {}): TestCluster {
    const ids = Array.from({ length: count }, (_, i) => `${i + 1}`);
    return new TestCluster(ids.map((one) => new TestNode({ voters: ids, ...setup, id: one })));
  }

  node(text: string): TestNode {
    const node = this.nodes.get(id(text));
    if (node === undefined) throw new Error(`there is no node ${text}`);
    return node;
  }

  isolate(text: string): void {
    for (const other of this.nodes.keys()) {
      if (other !== text) this.cut.add(`${text}>${other}`).add(`${other}>${text}`);
    }
  }

  /** Returns whether a node is partitioned from all others. */
  isDown(one: NodeId): boolean {
    return [...this.nodes.keys()].every((other) => other === one || this.cut.has(`${one}>${other}`));
  }

  heal(): void {
    this.cut.clear();
  }

  /** Delivers messages until the cluster is quiescent. */
  settle(): void {
    for (let round = 0; round < 1_000; round++) {
      const messages = [...this.nodes.values()].flatMap((node) => node.drain());
      if (messages.length === 0) return;
      for (const one of messages) {
        if (!this.cut.has(`${one.from}>${one.to}`)) this.nodes.get(one.to)?.raw.step(one);
      }
    }
    throw new Error("the cluster did not become quiescent");
  }

  campaign(text: string): void {
    this.node(text).raw.campaign();
    this.settle();
  }

  propose(text: string, data: string): void {
    this.node(text).raw.propose(bytes(data));
    this.settle();
  }
}

/** Returns a seeded pseudo-random generator. */
export function pseudoRandom(seed: number): (n: number) => number {
  let state = seed;
  return (n) => {
    state = (state * 48_271) % 2_147_483_647;
    return state % n;
  };
}
