// Watch streams (/kv/watch). It checks that a stream delivers each event group once, whole and in order, or reports a
// gap, also if it resumes on another member, and that an initial state matches the events before it.

import { HISTORY_CAPACITY } from "@kv/store/internal";
import { ListingSlots } from "../../../packages/server/src/streams/listing-slots.ts";
import { StreamMetrics } from "../../../packages/server/src/streams/metrics.ts";
import { StreamHub } from "../../../packages/server/src/streams/stream-hub.ts";
import { SseParser, type SseEvent } from "../../../packages/server/test/support/sse.ts";
import type { Incarnation } from "../machine.ts";
import type { RandomStream } from "../shared.ts";
import type { WorkloadContext } from "./context.ts";

const RECONNECT_MS = 50;
/** A member that is running and not paused delivers an applied event within this time. */
const DELIVERED_WITHIN_MS = 100;

interface Node {
  readonly key: string;
  readonly value?: string;
  readonly modifiedIndex: number;
}

/** What a client has received since its start, its last gap or its last reset. */
interface Run {
  readonly from: number;
  /** The client must have every event up to this index. */
  through: number;
  /** Each event as its index and the index of its frame. */
  readonly received: string[];
  /** The files as of `from - 1`, if the run began with a reset. */
  readonly files: string[] | null;
}

interface Client {
  readonly paths: readonly string[];
  readonly initial: boolean;
  readonly runs: Run[];
  lastEventId: string;
  /** The files of a reset that is not complete yet. */
  pending: string[] | null;
}

/** The streaming clients. They run until the simulation ends. */
export class Streams {
  readonly #context: WorkloadContext;
  readonly #random: RandomStream;
  readonly #hubs = new WeakMap<Incarnation, StreamHub>();
  readonly #clients: readonly Client[];
  readonly #losses: {
    readonly paths: readonly string[];
    readonly after: number;
    readonly startIndex: number;
  }[] = [];

  constructor(context: WorkloadContext) {
    this.#context = context;
    this.#clients = [
      { paths: ["/1"], initial: false },
      { paths: ["/1/a", "/1/r", "/1/t"], initial: false },
      { paths: ["/1/a", "/1/q", "/1/r"], initial: true },
      ...(context.cluster.shape.hasTinyLog === true ? [{ paths: ["/1/a", "/1/quiet"], initial: false }] : []),
    ].map((client) => ({
      ...client,
      runs: [runFrom(context.log.firstIndex, null)],
      lastEventId: "",
      pending: null,
    }));
    this.#random = context.cluster.random("streams");
    for (const client of this.#clients)
      context.world.after(this.#random.below(5_000), () => void this.#follow(client));
  }

  check(): void {
    const { world, log } = this.#context;
    if (!log.isComplete) return;
    const exactAfter = log.lastUnversioned();
    for (const { paths, after, startIndex } of this.#losses) {
      // A directory's removal hides the age of its files if its content is dropped.
      const causes = log
        .all(after + 1, log.lastIndex)
        .filter((event) => event.etcdIndex < startIndex || event.isDirectoryRemoval());
      if (
        after >= exactAfter &&
        !causes.some(({ node }) => paths.some((path) => `${node.key}/`.startsWith(`${path}/`)))
      )
        world.violate("watch", `a stream on ${paths.join()} has a gap after ${after}, but has lost no event`);
    }
    for (const { paths, runs } of this.#clients) {
      for (const { from, through, received, files } of runs) {
        const expected = paths
          .flatMap((path) => log.between(`${path}/`, from, through))
          .toSorted((a, b) => a.etcdIndex - b.etcdIndex)
          .map(({ etcdIndex, groupThrough }) => `${etcdIndex}/${groupThrough}`);
        if (expected.join() !== received.join())
          world.violate(
            "watch",
            `a stream on ${paths.join()} received ${received.join()} instead of ${expected.join()}`,
          );
        const state = paths.flatMap((path) =>
          [...log.filesAt(`${path}/`, from - 1)].map((file) => file.join("=")),
        );
        if (files !== null && files.toSorted().join() !== state.toSorted().join())
          world.violate("watch", `the state of ${paths.join()} at index ${from - 1} is not ${files.join()}`);
      }
    }
  }

  async #follow(client: Client): Promise<void> {
    const { world, cluster, log } = this.#context;
    for (;;) {
      const member = cluster.machine(this.#random.below(60)).running;
      if (member?.server.readiness.isReady === true && member.server.etcdIndex >= log.firstIndex - 1)
        await this.#connect(client, member);
      await world.sleep(RECONNECT_MS);
      if (!this.#random.chance(0.3)) continue;
      // The client restarts and reads everything again.
      client.lastEventId = "";
      client.runs.push(runFrom(log.firstIndex, null));
    }
  }

  /** Reads one stream until it closes, the member exits, or the client disconnects after a random time. */
  async #connect(client: Client, member: Incarnation): Promise<void> {
    const { world, log } = this.#context;
    const { paths, initial, lastEventId } = client;
    const options = {
      from: initial ? 0 : log.firstIndex,
      lastEventId,
      initial,
      authorize: () => Promise.resolve(null),
    };
    const stream = this.#hubOf(member).open({ paths, recursive: true }, options);
    const parser = new SseParser(lastEventId);
    const readDelayMs = this.#random.pick([0, 0, 3_000]);
    const startMs = world.nowMs;
    let isOpen = true;
    const read = async (): Promise<void> => {
      for await (const chunk of stream) {
        if (!isOpen || !member.process.isAlive) return;
        for (const event of parser.push(chunk)) this.#receive(client, event, member);
        if (readDelayMs > 0) await world.sleep(readDelayMs);
      }
      isOpen = false;
    };
    const leave = async (): Promise<void> => {
      await world.sleep(this.#random.pick([0, 500, 3_000, 8_000]));
      const { etcdIndex } = member.server;
      await world.sleep(DELIVERED_WITHIN_MS);
      const { isAlive, pausedUntilMs } = member.process;
      const run = client.runs.at(-1)!;
      if (isOpen && readDelayMs === 0 && isAlive && pausedUntilMs < startMs)
        run.through = Math.max(run.through, etcdIndex);
    };
    await Promise.race([read(), leave()]);
    isOpen = false;
    client.pending = null;
    await stream.return();
    world.count("streamResumed");
  }

  #receive(client: Client, { event, id, data }: SseEvent, { machine, server }: Incarnation): void {
    const { world, cluster } = this.#context;
    const index = indexOf(id);
    const previous = indexOf(client.lastEventId);
    client.lastEventId = id;
    if (event !== "reset" && index < previous)
      world.violate("watch", `${machine.name} sent ${id} after ${previous}`);
    const isLoss = event === "gap" || (event === "reset" && previous > 0);
    const { startIndex } = server.localState.store.changes;
    if (isLoss) this.#losses.push({ paths: client.paths, after: previous, startIndex });
    if (isLoss && cluster.shape.hasTinyLog !== true && previous >= server.etcdIndex - HISTORY_CAPACITY)
      world.violate(
        "watch",
        `${machine.name} lost the events after ${previous} at index ${server.etcdIndex}`,
      );
    if (isLoss) world.count("streamGap");
    if (event === "gap") client.runs.push(runFrom(index + 1, null));
    else if (event === "reset") client.pending = [];
    else if (event === "nodes") {
      const nodes: readonly Node[] = data.nodes;
      const files = nodes.filter(({ value }) => value !== undefined);
      client.pending?.push(...files.map(({ key, value }) => `/1${key}=${value}`));
    } else if (event === "progress" && client.pending !== null) {
      client.runs.push(runFrom(index + 1, client.pending));
      client.pending = null;
    } else if (event === "closed") world.count("streamClosed");
    const run = client.runs.at(-1)!;
    run.through = Math.max(run.through, index);
    if (event !== "changes") return;
    const events: readonly { readonly node: Node }[] = data.events;
    for (const { node } of events) run.received.push(`${node.modifiedIndex}/${index}`);
  }

  #hubOf(member: Incarnation): StreamHub {
    const known = this.#hubs.get(member);
    if (known !== undefined) return known;
    const { localState: local, clusterId } = member.server;
    if (this.#random.chance(0.5)) local.store.changes.limit(0);
    const metrics = new StreamMetrics();
    const hub = new StreamHub({ local, clusterId, slots: new ListingSlots(local.clock, metrics), metrics });
    this.#hubs.set(member, hub);
    return hub;
  }
}

function runFrom(from: number, files: string[] | null): Run {
  return { from, through: from - 1, received: [], files };
}

/** Returns the index of an event ID, or 0 for the empty ID. */
function indexOf(id: string): number {
  return Number(id.split("-")[1] ?? 0);
}
