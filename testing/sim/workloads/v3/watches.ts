// v3 watches, which keep resuming on other members. It checks that a watch receives each revision once, whole and in
// order, that no progress notification overtakes an event, and that a watch is compacted only if it has lost one.

import type { KeyRange } from "@kv/store/internal";
import { message } from "../../../../packages/server/src/entries/v3/schema.ts";
import {
  WATCH_REQUEST,
  WATCH_RESPONSE,
  type WatchResponse,
} from "../../../../packages/server/src/entries/v3/watch-messages.ts";
import { isStream, stopSource } from "../../../../packages/http/src/engine/response-body.ts";
import type { Incarnation } from "../../machine.ts";
import type { RandomStream } from "../../shared.ts";
import type { WorkloadContext } from "../context.ts";
import { parse, post } from "./json-calls.ts";
import {
  byKey,
  compactionOf,
  describe,
  includes,
  RANGES,
  type Change,
  type Compaction,
  type KeyModel,
} from "./key-model.ts";

const RECONNECT_MS = 50;
/** A member that is running and not paused delivers an applied event within this time. */
const DELIVERED_WITHIN_MS = 300;

/** Keys that change rarely, and absent ones among busy neighbours. */
const QUIET_RANGES: readonly KeyRange[] = [
  ...["/a/0", "/l/0", "/m/a-b", "/m/absent"].map((key) => ({ key, rangeEnd: "" })),
  ...["/a", "/l/absent", "/quiet"].map((directory) => ({ key: `${directory}/`, rangeEnd: `${directory}0` })),
];

const LINE = message<{ result?: WatchResponse }>({ result: [1, () => WATCH_RESPONSE] });

/** What a watch has received since its start or its last compaction. */
interface Run {
  readonly range: KeyRange;
  readonly from: number;
  /** The watch must have every event up to this revision. */
  through: number;
  readonly received: Change[];
  compaction: Compaction | null;
}

/** Three clients, each with a stream of several watches. They run until the simulation ends. */
export class V3Watches {
  readonly #context: WorkloadContext;
  readonly #random: RandomStream;
  readonly #runs: Run[] = [];

  constructor(context: WorkloadContext) {
    this.#context = context;
    this.#random = context.cluster.random("v3 watches");
    for (const ranges of [RANGES.slice(0, 2), RANGES.slice(2), QUIET_RANGES]) void this.#follow(ranges);
  }

  check(model: KeyModel): void {
    const { world } = this.#context;
    for (const { range, from, through, received, compaction } of this.#runs) {
      const expected = model.changes
        .filter(({ key, revision }) => includes(range, key) && revision >= from && revision <= through)
        .map((change) => textOf(isQuiet(range) ? { ...change, prevKv: null } : change));
      const actual = received.toSorted((a, b) => a.revision - b.revision || byKey(a, b)).map(textOf);
      const at = [...expected, undefined].findIndex((text, i) => text !== actual[i]);
      if (at >= 0)
        world.violate("v3-watch", `a watch on ${range.key} has ${actual[at]} instead of ${expected[at]}`);
      if (compaction !== null && !model.isJustified(compaction))
        world.violate("v3-watch", `nothing is lost of ${JSON.stringify(compaction)}`);
    }
  }

  async #follow(ranges: readonly KeyRange[]): Promise<void> {
    const { world, cluster, log } = this.#context;
    let runs = ranges.map((range) => this.#newRun(range, log.firstIndex));
    for (;;) {
      await world.sleep(RECONNECT_MS);
      const member = cluster.machine(this.#random.below(60)).running;
      if (member?.server.readiness.isReady !== true || member.server.featureLevel === 0) continue;
      await this.#connect(runs, member);
      // The client restarts, and replays a part of the history.
      const from = Math.max(log.firstIndex, log.acknowledgedIndex - this.#random.below(200));
      if (this.#random.chance(0.2) && ranges !== QUIET_RANGES)
        runs = ranges.map((range) => this.#newRun(range, from));
    }
  }

  /** Reads one stream until it fails, a watch is compacted, or the client disconnects after a random time. */
  async #connect(runs: Run[], member: Incarnation): Promise<void> {
    const { world } = this.#context;
    const { process, server } = member;
    const controller = new AbortController();
    const { signal } = controller;
    const readDelayMs = this.#random.pick([0, 0, 1_000]);
    const startMs = world.nowMs;
    const options = { progressNotify: false, filters: [], watchId: 0n, fragment: false };
    const creates = runs.map((run) => ({
      createRequest: { ...run.range, ...options, prevKv: !isQuiet(run.range), startRevision: startOf(run) },
    }));
    const requests = runs.some(({ range }) => isQuiet(range))
      ? creates
      : [...creates, { progressRequest: {} }];
    const { startIndex } = server.localState.store.changes;
    const read = async (): Promise<void> => {
      const { body } = await post(server, signal, "/watch", WATCH_REQUEST, requests);
      if (!isStream(body)) throw new Error("the response is not a stream");
      const source = body[Symbol.asyncIterator]();
      signal.addEventListener("abort", () => stopSource(source));
      let rest = "";
      for await (const chunk of { [Symbol.asyncIterator]: () => source }) {
        const lines = (rest + Buffer.from(chunk).toString()).split("\n");
        rest = lines.pop()!;
        for (const line of lines)
          if (signal.aborted || !process.isAlive || !this.#receive(runs, line, member)) return;
        if (readDelayMs > 0) await world.sleep(readDelayMs);
      }
    };
    const leave = async (): Promise<void> => {
      await world.sleep(this.#random.pick([0, 500, 3_000]));
      const { etcdIndex } = server;
      await world.sleep(DELIVERED_WITHIN_MS);
      if (signal.aborted || readDelayMs > 0 || !process.isAlive || process.pausedUntilMs >= startMs) return;
      for (const run of runs) run.through = Math.max(run.through, etcdIndex);
      if (runs.some((run) => startOf(run) < startIndex)) world.count("v3WatchSkippedEvicted");
    };
    if (member.isStopping || process.pausedUntilMs > startMs) return;
    await Promise.race([read(), leave()]);
    controller.abort();
    world.count("v3WatchResumed");
  }

  /** Returns false if the client has to reconnect. */
  #receive(runs: Run[], line: string, member: Incarnation): boolean {
    const { machine, server } = member;
    const { world } = this.#context;
    if (world.isTracing) world.trace(`${machine.name} WATCH ${line}`);
    const { result } = parse(LINE, line);
    if (result === undefined) return false;
    const { header, events, compactRevision } = result;
    const watchId = Number(result.watchId);
    const run = runs[watchId]!;
    if (result.canceled) {
      world.count("v3WatchCompacted");
      if (compactRevision <= startOf(run)) world.violate("v3-watch", `${machine.name} sent ${line}`);
      run.compaction = compactionOf(run.range, startOf(run), member);
      // Most clients read the keys again, and watch from the current revision.
      const from = this.#random.chance(0.3) ? compactRevision : server.etcdIndex + 1;
      runs[watchId] = this.#newRun(run.range, from);
      return false;
    }
    if (result.created) return true;
    if (events.length === 0) {
      world.count("v3WatchProgress");
      for (const one of watchId < 0 ? runs : [run]) {
        if (isQuiet(one.range) || header.revision < one.through)
          world.violate("v3-watch", `${machine.name} sent ${line} after ${one.through}`);
        one.through = header.revision;
      }
      return true;
    }
    let lowest = run.through + 1;
    for (const { type, kv, prevKv = null } of events) {
      const { key, modRevision: revision } = kv;
      if (revision < lowest)
        world.violate("v3-watch", `${machine.name} sent revision ${revision} after ${run.through}`);
      if (revision === run.through) world.count("v3WatchGroup");
      lowest = run.through = revision;
      run.received.push({ revision, key, kv: type === 0 ? kv : null, prevKv });
    }
    return true;
  }

  #newRun(range: KeyRange, from: number): Run {
    const run = { range, from, through: from - 1, received: [], compaction: null };
    this.#runs.push(run);
    return run;
  }
}

function isQuiet(range: KeyRange): boolean {
  return QUIET_RANGES.includes(range);
}

/** Like most programs, a quiet watcher requests no progress, and resumes after its last event however old that is. */
function startOf({ range, from, through, received }: Run): number {
  return (isQuiet(range) ? (received.at(-1)?.revision ?? from - 1) : through) + 1;
}

function textOf({ revision, key, kv, prevKv }: Change): string {
  return `#${revision} ${key}: ${describe(kv)} after ${describe(prevKv)}`;
}
