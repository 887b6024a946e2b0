// v2 watches. It checks that a watch delivers each event once and in order, or reports a gap, also if it resumes
// on another member. One more watch per process feeds the event log.

import { ErrorCode, type Watcher } from "@kv/store";
import type { Incarnation, Machine } from "../machine.ts";
import type { Operation } from "../plan.ts";
import { requestOf, type WorkloadContext } from "./context.ts";

const HISTORY_EVENTS = 1_000;
/** A tiny log has at least this many. */
const TINY_HISTORY_EVENTS = 12;
const DIRECTORIES = ["/1/", "/1/r/", "/1/q/", "/1/t/"];
const RECONNECT_MS = 50;

/** The indexes that a client has received since its start or its last gap. */
interface Run {
  readonly directory: string;
  readonly from: number;
  readonly received: number[];
  /** The member that the client is connected to, if its watch is waiting for events. */
  waitingOn: Incarnation | null;
}

/** The watching clients. They run until the simulation ends. */
export class Watches {
  readonly #context: WorkloadContext;
  readonly #runs: Run[] = [];
  /** The event log has every event up to this index, unless it is incomplete. */
  #observedThrough: number;

  constructor(context: WorkloadContext) {
    this.#context = context;
    this.#observedThrough = context.log.firstIndex - 1;
    context.cluster.onStarted((member) => void this.#observe(member));
  }

  /** Follows a directory with streams or long polls, and moves to the next member after each timeout. */
  async follow({ kind, target, variant, timeoutMs }: Operation): Promise<void> {
    const { world, cluster, log } = this.#context;
    let run = this.#newRun(DIRECTORIES[variant % DIRECTORIES.length]!, log.firstIndex);
    for (let next = target; ; next++) {
      run = await this.#watch(cluster.machine(next), run, kind === "watch", 3 * timeoutMs);
      world.count("watchResumed");
      await world.sleep(RECONNECT_MS);
    }
  }

  check(): void {
    const { world, log } = this.#context;
    if (!log.isComplete) return;
    for (const { directory, from, received, waitingOn } of this.#runs) {
      const through = Math.max(received.at(-1) ?? 0, waitingOn?.server.etcdIndex ?? 0);
      const expected = log.between(directory, from, through).map(({ node }) => node.modifiedIndex);
      const at = expected.findIndex((index, i) => index !== received[i]);
      if (at >= 0 || expected.length !== received.length)
        world.violate("watch", `a watch on ${directory} received ${received[at]} instead of ${expected[at]}`);
    }
  }

  /** Watches everything on one process, as far back as its history reaches. */
  async #observe({ machine, process }: Incarnation): Promise<void> {
    const { world, log } = this.#context;
    let run = this.#newRun("/", log.firstIndex);
    while (process.isAlive) {
      const previous = run;
      run = await this.#watch(machine, run, true, 1_000_000);
      if (run.from > this.#observedThrough + 1) log.isComplete = false;
      // After a gap, resume immediately: the next write evicts the oldest event, which would cause another gap.
      if (run === previous) await world.sleep(RECONNECT_MS);
    }
  }

  /** Continues a run with one request. Returns the same run, or a new one after a gap. */
  async #watch(machine: Machine, run: Run, stream: boolean, timeoutMs: number): Promise<Run> {
    const { world, clients, cluster } = this.#context;
    const since = (run.received.at(-1) ?? run.from - 1) + 1;
    const request = requestOf("GET", run.directory, { wait: true, recursive: true, stream, since });
    const member = machine.running;
    let isOpen = true;
    const outcome = await clients.call(machine, { timeoutMs }, async (server, context) => {
      const { watcher } = await server.do(request, context);
      if (watcher === null) throw new Error("the result is not a watcher");
      if (!isOpen) return watcher.close();
      context.signal.addEventListener("abort", () => watcher.close());
      run.waitingOn = member;
      return this.#receive(watcher, run, () => isOpen && member?.process.isAlive === true);
    });
    isOpen = false;
    run.waitingOn = null;
    if (outcome.kind !== "rejected") return run;
    const { error, from } = outcome;
    const oldest =
      from.server.etcdIndex - (cluster.shape.hasTinyLog === true ? TINY_HISTORY_EVENTS : HISTORY_EVENTS) + 1;
    if (error.errorCode !== ErrorCode.EventIndexCleared || since >= oldest)
      world.violate("watch", `${machine.name} rejected a watch from index ${since}: ${error.message}`);
    world.count("watchGap");
    return this.#newRun(run.directory, oldest);
  }

  /** Takes events until the watch ends. */
  #receive(watcher: Watcher, run: Run, isConnected: () => boolean): Promise<void> {
    const { world, log } = this.#context;
    const countBefore = run.received.length;
    return new Promise((resolve, reject) => {
      watcher.onReady = () => {
        if (!isConnected()) return;
        for (let event = watcher.take(); event !== null; event = watcher.take()) {
          log.add(event, "a watch");
          run.received.push(event.node.modifiedIndex);
          if (run.directory === "/")
            this.#observedThrough = Math.max(this.#observedThrough, event.node.modifiedIndex);
        }
        if (!watcher.ended) return;
        if (watcher.error) return reject(watcher.error);
        // An HTTP client would take the empty response for a result.
        if (run.received.length === countBefore)
          world.violate("watch", "a watch ended without an event or an error");
        resolve();
      };
      watcher.onReady();
    });
  }

  #newRun(directory: string, from: number): Run {
    const run = { directory, from, received: [], waitingOn: null };
    this.#runs.push(run);
    return run;
  }
}
