import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { MemoryStorage, MessageType, parseNodeId, Role, type Message, type NodeId } from "@kv/raft";
import { RaftNode } from "@kv/raft/node";
import { Store } from "@kv/store";
import { expect, test, vi } from "vitest";
import { encodeRequest } from "../../entries/v2/request-codec.ts";
import { newRequest } from "../../entries/v2/request.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";
import { StoredState } from "../../stored/stored-state.ts";
import { ManualClock } from "../../../../http/test/support/manual-clock.ts";
import { AGREEMENT_PATH, FloorAgreement } from "./floor-agreement.ts";

const RESTORED_INDEX = 7;
const RAFT_INDEX = 40;
const JUMPED = 2 ** 20;

async function restoredData(): Promise<Buffer> {
  const store = new Store({ now: () => 0n });
  store.set(AGREEMENT_PATH, { dir: false, value: `${RESTORED_INDEX}`, expiration: null, refresh: false });
  const chunks: Uint8Array[] = [];
  for await (const chunk of store.freeze(RESTORED_INDEX).encode({ pause: async () => {} }))
    chunks.push(chunk);
  return Buffer.concat(chunks);
}

/** A restored member. Like kvd, it writes as soon as the agreement allows it. */
class Member {
  readonly id: NodeId;
  readonly memory = new MemoryStorage();
  state!: StoredState;
  node!: RaftNode;
  agreement!: FloorAgreement;
  readonly #cluster: Cluster;

  constructor(id: NodeId, cluster: Cluster) {
    this.id = id;
    this.#cluster = cluster;
  }

  get hasSnapshot(): boolean {
    return this.node.status().commit > JUMPED;
  }

  get isLeader(): boolean {
    return this.node.status().role === Role.Leader;
  }

  get hasWritten(): boolean {
    return this.state.store.peek(`/1/${this.id}`) !== null;
  }

  start(): void {
    const { id, memory } = this;
    const { clock, random, onFatal, members } = this.#cluster;
    const state = new StoredState(() => 0n);
    state.restore(memory.snapshot());
    const send = (message: Message): void => {
      const isDelivered = this.#cluster.delivers(message);
      if (isDelivered) members.find((one) => one.id === message.to)?.node.step(message);
      if (message.type === MessageType.Snap) node.reportSnapshot(message.to, isDelivered);
    };
    const node: RaftNode = new RaftNode({
      raft: { id, random, applied: state.index },
      memory,
      stable: { save: async () => {}, saveSnapshot: async () => {}, close: async () => {} },
      transport: { send: (messages) => messages.forEach((one) => clock.after(random(150), () => send(one))) },
      machine: {
        apply: (entries) => entries.map((entry) => state.apply(entry)),
        applyConfChange: (change) => change,
        restore: (one) => state.restore(one),
      },
      clock,
      tickMs: 100,
      onFatal,
    });
    const deps = { id, store: state.store, memory, node: () => node, clock, logger: silentLogger, onFatal };
    Object.assign(this, { state, node, agreement: new FloorAgreement(deps) });
  }

  /** Restarts after a power loss, which loses the commit index because it is not fsynced. */
  async restart(): Promise<void> {
    await this.node.stop();
    const { hardState } = this.memory.initialState();
    this.memory.setHardState({ ...hardState, commit: this.memory.snapshot().meta.index });
    this.start();
  }

  write(): void {
    if (this.agreement.isPending || this.hasWritten) return;
    this.node.submit(encodeRequest({ ...newRequest("PUT", `/1/${this.id}`), val: "x" }));
  }
}

class Cluster {
  readonly clock = new ManualClock();
  readonly members: Member[] = [];
  readonly errors: unknown[] = [];
  readonly onFatal = (error: unknown): void => void this.errors.push(error);
  readonly random: (n: number) => number;
  isolated = new Set<Member>();
  /** The members whose agreement takes no step, as on a slow machine. */
  stalled = new Set<Member>();
  drops: (message: Message) => boolean = () => false;

  constructor(seed: number) {
    let last = seed * 7_919;
    this.random = (n) => (last = (last * 48_271) % 2_147_483_647) % n;
  }

  static async restore(memberCount: number, seed: number): Promise<Cluster> {
    const cluster = new Cluster(seed);
    const voters = Array.from({ length: memberCount }, (_, i) => parseNodeId(`${i + 1}`));
    const confState = { voters, learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false };
    const snapshot = { meta: { index: RAFT_INDEX, term: 3, confState }, data: await restoredData() };
    for (const id of voters) {
      const member = new Member(id, cluster);
      member.memory.applySnapshot(snapshot);
      member.memory.setHardState({ ...member.memory.initialState().hardState, term: 3, commit: RAFT_INDEX });
      member.start();
      cluster.members.push(member);
    }
    return cluster;
  }

  delivers(message: Message): boolean {
    const isCut = [...this.isolated].some(({ id }) => id === message.from || id === message.to);
    return !isCut && !this.drops(message);
  }

  async step(): Promise<void> {
    this.clock.advance(100);
    await new Promise(setImmediate);
    for (const member of this.members) {
      if (!this.stalled.has(member)) member.agreement.tick();
      member.write();
    }
  }

  /** Runs until `find` returns a member, for at most a simulated minute. */
  async until(find: (member: Member) => boolean): Promise<Member> {
    for (let step = 0; step < 600; step++) {
      const found = this.members.find(find);
      if (found !== undefined) return found;
      await this.step();
    }
    throw new Error(`no member satisfies ${find.toString()}`);
  }

  /** Ends all faults except the loss of `lost`. The other members must then write above one floor. */
  async expectAgreement(lost: readonly Member[] = []): Promise<void> {
    Object.assign(this, { isolated: new Set(lost), stalled: new Set(lost), drops: () => false });
    const alive = this.members.filter((one) => !lost.includes(one));
    const indexes = (): Set<number> => new Set(alive.map(({ state }) => state.store.index));
    await this.until(() => alive.every(({ hasWritten }) => hasWritten) && indexes().size === 1);

    expect(this.errors).toStrictEqual([]);
    const [index] = indexes();
    const floors = new Set(alive.map(({ state }) => Number(state.store.peek(AGREEMENT_PATH)!.split("/")[1])));
    const [floor] = floors;
    expect(floors.size).toBe(1);
    expect(floor).toBeGreaterThan(1e14);
    expect(index).toBeGreaterThan(floor!);
  }
}

/**
 * Brings three members into a state in which only `first` has the snapshot. The others know its term but not that
 * the agreement is committed, and elect `leader`, whose appends are dropped.
 */
async function withLeaderBehind(seed: number) {
  const cluster = await Cluster.restore(3, seed);
  const first = await cluster.until(({ isLeader }) => isLeader);
  const others = cluster.members.filter((one) => one !== first);
  cluster.stalled = new Set(others);
  await cluster.until(({ hasSnapshot }) => hasSnapshot);
  cluster.isolated.add(first);
  await cluster.until(() => first.state.index > JUMPED);
  cluster.drops = ({ type }) => type === MessageType.App;
  for (const member of others) {
    await member.node.stop();
    member.memory.setHardState({ ...member.memory.initialState().hardState, term: first.node.term });
    await member.restart();
  }
  const leader = await cluster.until(
    ({ isLeader, memory }) => isLeader && Number(memory.term(memory.lastIndex())) > JUMPED,
  );
  expect([leader.hasSnapshot, leader.node.status().commit]).toStrictEqual([false, RAFT_INDEX]);
  return { cluster, first, leader, third: others.find((one) => one !== leader)! };
}

test.for([false, true])(
  "a member with the snapshot sends no write to a leader without it (restarted: %s)",
  async (isRestarted) => {
    const { cluster, first, leader } = await withLeaderBehind(1);
    if (isRestarted) await first.restart();
    cluster.isolated.clear();
    cluster.drops = () => false;
    await cluster.until(() => first.node.status().lead === leader.id);
    for (let step = 0; step < 10; step++) await cluster.step();

    expect(leader.state.store.index).toBe(RESTORED_INDEX + 1);
    await cluster.expectAgreement();
  },
);

test("a leader without the snapshot finishes if its only follower has it", async () => {
  const { cluster, first, leader, third } = await withLeaderBehind(1);
  cluster.isolated = new Set([third]);
  await cluster.until(() => first.node.status().lead === leader.id);

  await cluster.expectAgreement([third]);
});

test.for([1, 2, 3, 4, 5, 6])(
  "the leader repeats the agreement's proposal if it is lost (seed %i)",
  async (seed) => {
    const cluster = await Cluster.restore(seed % 2 === 0 ? 3 : 1, seed);
    for (const { node } of cluster.members) {
      const submit = vi.spyOn(node, "submit");
      for (let lost = cluster.random(3); lost >= 0; lost--) submit.mockReturnValueOnce("ok");
    }

    await cluster.expectAgreement();
  },
);

test("discards its snapshot if an older kvd writes while the snapshot is spooled", async () => {
  const cluster = await Cluster.restore(1, 1);
  const member = cluster.members[0]!;
  const { id, state, memory, node } = member;
  const { clock, onFatal } = cluster;
  const fsync = Promise.withResolvers<void>();
  const file = { isWritten: false, isDiscarded: false };
  const spool = {
    isDiscarded: () => file.isDiscarded,
    claim: () => {},
    discard: () => void (file.isDiscarded = true),
  };
  member.agreement = new FloorAgreement({
    id,
    store: state.store,
    memory,
    node: () => node,
    clock,
    logger: silentLogger,
    onFatal,
    async spoolSnapshot(chunks) {
      const data = await buffer(chunks);
      file.isWritten = true;
      await fsync.promise;
      const read = (): AsyncIterable<Uint8Array> => Readable.from([data]);
      return { sizeBytes: data.length, read, spool };
    },
  });
  await cluster.until(() => file.isWritten);
  node.submit(encodeRequest({ ...newRequest("PUT", "/1/older"), val: "x" }));
  await cluster.until(() => state.store.peek("/1/older") === "x");

  fsync.resolve();
  await cluster.step();

  expect([file.isDiscarded, member.hasSnapshot]).toStrictEqual([true, false]);
  await cluster.until(({ hasWritten }) => hasWritten);
  expect([state.store.peek("/1/older"), cluster.errors]).toStrictEqual(["x", []]);
});

test.for(Array.from({ length: 60 }, (_, i) => i + 1))(
  "members reach one floor despite partitions, stalls, restarts and a lost minority (seed %i)",
  async (seed) => {
    const cluster = await Cluster.restore(seed % 3 === 0 ? 5 : 3, seed);
    const { members, random } = cluster;
    const some = (): Set<Member> => new Set(members.filter(() => random(3) === 0));
    const progress = (): string =>
      members.map(({ node, isLeader, hasSnapshot }) => [node.term, isLeader, hasSnapshot]).join();

    // Faults follow the steps of the agreement, because the states in between are short.
    for (let step = 0, faults = 2 + random(12), seen = ""; step < 200 && faults > 0; step++) {
      await cluster.step();
      if (seen === progress() && random(20) > 0) continue;
      seen = progress();
      if (members.some(({ hasSnapshot }) => hasSnapshot)) faults--;
      cluster.isolated = some();
      cluster.stalled = new Set([...some(), ...some()]);
      for (const member of some()) await member.restart();
    }

    const start = random(members.length);
    await cluster.expectAgreement(
      [...members, ...members].slice(start, start + random(members.length / 2 + 0.5)),
    );
  },
);
