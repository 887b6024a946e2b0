// An in-process cluster for driver tests, with a manual clock, partitions, and saves that a test can hold.

import { parseNodeId } from "../../src/codec/index.ts";
import type { RaftError } from "../../src/errors.ts";
import type { MemoryStorage } from "../../src/memory-storage.ts";
import { Message } from "../../src/message.ts";
import type { ConfChange, Entry, NodeId, Snapshot, SnapshotSource } from "../../src/types.ts";
import { systemClock, type Clock } from "../../src/node/clock.ts";
import { MemoryStable } from "../../src/node/memory-stable.ts";
import { runNode, type RaftNode } from "../../src/node/node.ts";
import type { AsyncNodeOptions } from "../../src/node/options.ts";
import type { SaveBatch, StableStorage, StateMachine } from "../../src/node/interfaces.ts";

export const TICK_MS = 100;

export const text = (data: Uint8Array | null): string =>
  data === null ? "" : new TextDecoder().decode(data);
export const bytes = (data: string): Uint8Array => new TextEncoder().encode(data);

export async function readAll(source: SnapshotSource): Promise<Uint8Array> {
  let whole = "";
  for await (const chunk of source.read()) whole += text(chunk);
  return bytes(whole);
}

interface Timer {
  readonly at: number;
  readonly callback: () => void;
}

export class ManualClock implements Clock {
  time = 0;
  #timers: Timer[] = [];
  #deferred: (() => void)[] = [];

  get hasDeferred(): boolean {
    return this.#deferred.length > 0;
  }

  get timerCount(): number {
    return this.#timers.length;
  }

  now(): number {
    return this.time;
  }

  after(delayMs: number, callback: () => void): () => void {
    const timer = { at: this.time + delayMs, callback };
    this.#timers.push(timer);
    return () => {
      this.#timers = this.#timers.filter((other) => other !== timer);
    };
  }

  defer(callback: () => void): void {
    this.#deferred.push(callback);
  }

  /** Runs the deferred callbacks, like one event-loop iteration. */
  runDeferred(): void {
    const deferred = this.#deferred;
    this.#deferred = [];
    for (const callback of deferred) callback();
  }

  /** Fires each due timer once, as happens after a pause. */
  fireTimers(): void {
    const due = this.#timers.filter((timer) => timer.at <= this.time);
    this.#timers = this.#timers.filter((timer) => timer.at > this.time);
    for (const { callback } of due) callback();
  }
}

/** A disk that completes writes immediately, or on request after `hold`. */
export class TestDisk implements StableStorage {
  readonly batches: SaveBatch[] = [];
  readonly snapshots: Snapshot[] = [];
  isClosed = false;
  #memory: MemoryStable;
  #isHeld = false;
  #held: { readonly resolve: () => void; readonly reject: (error: Error) => void }[] = [];

  constructor(memory: MemoryStable = new MemoryStable()) {
    this.#memory = memory;
  }

  /** Returns a disk with the completed writes of another one, which must have no snapshot. */
  static async copyOf(disk: TestDisk): Promise<TestDisk> {
    const memory = disk.load();
    const entries = memory.entries(1, memory.lastIndex() + 1, Infinity) as Entry[];
    const stable = new MemoryStable();
    const { hardState } = memory.initialState();
    await stable.save({ hardState, entries, snapshot: null, mustSync: true });
    return new TestDisk(stable);
  }

  get inFlight(): number {
    return this.#held.length;
  }

  async save(batch: SaveBatch): Promise<void> {
    this.batches.push(batch);
    await this.#gate();
    await this.#memory.save(batch);
  }

  async saveSnapshot(snapshot: Snapshot): Promise<void> {
    this.snapshots.push(snapshot);
    await this.#gate();
    await this.#memory.saveSnapshot(snapshot);
  }

  close(): Promise<void> {
    this.isClosed = true;
    return Promise.resolve();
  }

  /** Returns what would survive a crash: all completed writes. */
  load(): MemoryStorage {
    return this.#memory.load();
  }

  hold(): void {
    this.#isHeld = true;
  }

  release(): void {
    this.#isHeld = false;
    for (const { resolve } of this.#held.splice(0)) resolve();
  }

  /** Completes the writes in flight and keeps holding later ones. */
  releaseOnce(): void {
    for (const { resolve } of this.#held.splice(0)) resolve();
  }

  fail(error: Error): void {
    for (const { reject } of this.#held.splice(0)) reject(error);
  }

  async #gate(): Promise<void> {
    if (!this.#isHeld) return;
    await new Promise<void>((resolve, reject) => this.#held.push({ resolve, reject }));
  }
}

/** A state machine that records its calls. */
export class LogMachine implements StateMachine {
  entries: Entry[] = [];
  readonly changes: ConfChange[] = [];
  readonly restored: Snapshot[] = [];
  rejectsChanges = false;

  /** The data of all non-empty normal entries. */
  get values(): string[] {
    return this.entries.filter(({ data, type }) => type === 0 && data !== null).map(({ data }) => text(data));
  }

  apply(entries: readonly Entry[]): readonly unknown[] {
    this.entries.push(...entries);
    return entries.map(({ data }) => `applied ${text(data)}`);
  }

  applyConfChange(change: ConfChange): ConfChange {
    this.changes.push(change);
    return this.rejectsChanges ? { ...change, nodeId: parseNodeId("0") } : change;
  }

  restore(snapshot: Snapshot): void {
    this.restored.push(snapshot);
    this.entries = [];
  }
}

export interface Member {
  readonly id: NodeId;
  readonly node: RaftNode;
  readonly machine: LogMachine;
  readonly disk: TestDisk;
  /** All messages that the member has sent. */
  readonly sent: Message[];
  readonly fatal: RaftError[];
}

export class Cluster {
  readonly clock: ManualClock = new ManualClock();
  readonly members: Map<NodeId, Member> = new Map();
  readonly ids: readonly NodeId[];
  readonly #cut = new Set<NodeId>();
  #statesHeld: Promise<void> = Promise.resolve();
  #seed = 1;

  constructor(size: number, options: Partial<AsyncNodeOptions> = {}) {
    this.ids = Array.from({ length: size }, (_, i) => parseNodeId(String(i + 1)));
    const bootstrap = this.ids.map((id) => ({ id }));
    for (const id of this.ids) this.start(id, new TestDisk(), { bootstrap, ...options });
  }

  /** Starts or restarts a member from its disk. */
  start(id: NodeId, disk: TestDisk, options: Partial<AsyncNodeOptions> = {}): Member {
    const machine = new LogMachine();
    const fatal: RaftError[] = [];
    const sent: Message[] = [];
    const node = runNode({
      raft: { id, random: (n) => this.#random(n) },
      memory: disk.load(),
      stable: disk,
      transport: { send: (messages) => this.#send(id, sent, messages) },
      machine,
      clock: this.clock,
      tickMs: TICK_MS,
      onFatal: (error) => fatal.push(error),
      ...options,
    });
    const member = { id, node, machine, disk, sent, fatal };
    this.members.set(id, member);
    return member;
  }

  member(id: string): Member {
    return this.members.get(parseNodeId(id))!;
  }

  get leader(): Member {
    const leaders = [...this.members.values()].filter(({ node }) => node.leader === node.id);
    return leaders.toSorted((a, b) => b.node.term - a.node.term)[0]!;
  }

  followers(): Member[] {
    return [...this.members.values()].filter((member) => member !== this.leader);
  }

  cut(member: Member): void {
    this.#cut.add(member.id);
  }

  /** Delays the transfer of snapshot files until `released` resolves. */
  holdStates(released: Promise<void>): void {
    this.#statesHeld = released;
  }

  heal(): void {
    this.#cut.clear();
  }

  /** Runs all pending work without advancing the clock. */
  async settle(): Promise<void> {
    do {
      this.clock.runDeferred();
      await new Promise<void>((resolve) => systemClock.defer(resolve));
    } while (this.clock.hasDeferred);
  }

  async tick(count: number): Promise<void> {
    for (let i = 0; i < count; i++) {
      this.clock.time += TICK_MS;
      this.clock.fireTimers();
      await this.settle();
    }
  }

  /** Makes the given member the leader. */
  async elect(id = "1"): Promise<Member> {
    await this.settle();
    const member = this.member(id);
    member.node.campaign();
    await this.settle();
    return member;
  }

  async stop(): Promise<void> {
    for (const { node, disk } of this.members.values()) {
      disk.release();
      await node.stop();
    }
  }

  #send(from: NodeId, sent: Message[], messages: readonly Message[]): void {
    sent.push(...messages);
    for (const message of messages) {
      if (this.#cut.has(from) || this.#cut.has(message.to)) continue;
      if (message.snapshot.source === undefined) this.members.get(message.to)?.node.step(message);
      else void this.#sendState(message, message.snapshot.source);
    }
  }

  async #sendState(message: Message, source: SnapshotSource): Promise<void> {
    const sender = this.members.get(message.from);
    try {
      await this.#statesHeld;
      const data = await readAll(source);
      const arrived = Object.assign(new Message(message.type), message);
      arrived.snapshot = { meta: message.snapshot.meta, data };
      this.members.get(message.to)?.node.step(arrived);
      sender?.node.reportSnapshot(message.to, true);
    } catch {
      sender?.node.reportSnapshot(message.to, false);
    }
  }

  // A deterministic linear congruential generator.
  #random(n: number): number {
    this.#seed = (Math.imul(this.#seed, 1_103_515_245) + 12_345) >>> 0;
    return Math.floor((this.#seed / 2 ** 32) * n);
  }
}
