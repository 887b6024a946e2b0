// Compares the latency of each recipe under contention between this checkout's client and a released one,
// in simulated time.
//
// Operations arrive at random times at random clients, whether or not earlier ones have finished. A loop in which
// each client waits for its previous operation would hide starvation, because a starved client contributes one sample.

import * as current from "../../../packages/client/src/index.ts";
import { RandomStream } from "../../../packages/raft/src/sim/random-stream.ts";
import { median, percentile } from "../../harness/median.ts";
import { ANY_VALUE, LONG, times } from "./recipe-workloads.ts";
import type { Library } from "./recipe-workloads.ts";
import { VirtualNetwork } from "./virtual-network.ts";

/** The arrival rate, as a share of the rate at which one client of the release completes operations. */
const LOAD = 0.8;
const ARRIVALS = 400;
const CALIBRATION_OPERATIONS = 30;
/** Lets the server start, and later the consumers begin to wait. */
const SETTLE_MS = 1_000;
/** Without work under a lock, its holders would rarely have to wait. */
const HOLD_MS = 200;

/** Runs one operation on the client at a position. */
type Operation = (position: number) => Promise<unknown>;
type Prepare = (library: Library, clients: readonly current.Client[]) => Promise<Operation>;

/** Turns an operation that is set up once per client into a workload. */
function perClient(open: (library: Library, client: current.Client) => () => Promise<unknown>): Prepare {
  return async (library, clients) => {
    const operations = clients.map((client) => open(library, client));
    return (position) => operations[position]!();
  };
}

/** Releases a lock after HOLD_MS, if it was acquired. */
async function hold(client: current.Client, held: current.Lock | null): Promise<void> {
  if (held === null) return;
  await new Promise<void>((resolve) => void client.clock.after(HOLD_MS, resolve));
  await held.release();
}

/** An operation puts an item, and ends when an idle consumer has taken and completed it. */
const queueItem: Prepare = async ({ Queue }, clients) => {
  const queues = clients.map((client) => new Queue(client, "/queue", LONG));
  const pending = new Map<string, () => void>();
  const failure = Promise.withResolvers<never>();
  // Closing the clients stops the consumers with an error that no operation waits for.
  failure.promise.catch(() => {});
  const consume = async (queue: current.Queue): Promise<void> => {
    for (;;) {
      const item = await queue.take();
      await item.done();
      pending.get(item.value)?.();
    }
  };
  for (const queue of queues) consume(queue).catch(failure.reject);
  return (position) => {
    const id = crypto.randomUUID();
    const done = new Promise<void>((resolve) => pending.set(id, resolve));
    return Promise.race([failure.promise, Promise.all([queues[position]!.put(id), done])]);
  };
};

/** An operation creates a key, and ends when every client's view has it. `open` returns a test for the key. */
function viewChange(
  open: (
    library: Library,
    client: current.Client,
    onChange: () => void,
  ) => Promise<(name: string) => boolean>,
): Prepare {
  return async (library, clients) => {
    let changed = Promise.withResolvers<void>();
    await clients[0]!.keys.set("/view/first", "1");
    const notify = (): void => {
      changed.resolve();
      changed = Promise.withResolvers();
    };
    const lookups = await Promise.all(clients.map((client) => open(library, client, notify)));
    return async (position) => {
      const name = crypto.randomUUID();
      await clients[position]!.keys.set(`/view/${name}`, "1");
      for (const has of lookups) while (!has(name)) await changed.promise;
    };
  };
}

/** The workloads by name. */
export const CONTENDED: Readonly<Record<string, Prepare>> = {
  "Counter addition": perClient(({ Counter }, client) => {
    const counter = new Counter(client, "/counter");
    return () => counter.add(1);
  }),
  "Lock and release": perClient(
    ({ lock }, client) =>
      async () =>
        hold(client, await lock(client, "/lock", LONG)),
  ),
  "tryLock and release": perClient(
    ({ tryLock }, client) =>
      async () =>
        hold(client, await tryLock(client, "/lock", LONG)),
  ),
  "Election and resignation": perClient(
    ({ campaign }, client) =>
      async () =>
        hold(client, await campaign(client, "/lock", "name", LONG)),
  ),
  "Registration and withdrawal": perClient(
    ({ register }, client) =>
      async () =>
        (await register(client, `/web/${crypto.randomUUID()}`, "10.0.0.1:80", LONG))[Symbol.asyncDispose](),
  ),
  "Queue item": queueItem,
  "Cache change": viewChange(async ({ Cache }, client, onChange) => {
    const cache = await Cache.open(client, "/view");
    cache.onChange(onChange);
    return (name) => cache.get(`/view/${name}`) !== null;
  }),
  "Live directory change": viewChange(async ({ TypedDirectory }, client, onChange) => {
    const live = await new TypedDirectory(client, "/view", ANY_VALUE).live({ onChange });
    return (name) => live.value.has(`/view/${name}`);
  }),
};

export interface LatencyOptions {
  readonly released: Library;
  readonly clientCount: number;
  readonly rounds: number;
  readonly featureLevel: 0 | 3;
}

/** Returns the table cells for p50 and p90. In each round, both builds get the same arrivals. */
export async function compareLatency(prepare: Prepare, options: LatencyOptions): Promise<string[]> {
  const { released, clientCount, rounds } = options;
  const serialMs = await simulate(prepare, released, { ...options, seed: 0 }, async (timed) => {
    const latencies: number[] = [];
    for (let i = 0; i < CALIBRATION_OPERATIONS; i++) latencies.push(await timed(0, 0));
    return median(latencies);
  });
  const before = { library: released, samples: new Array<number>() };
  const after = { library: current, samples: new Array<number>() };
  for (let seed = 1; seed <= rounds; seed++) {
    const random = seeded(seed, "arrivals");
    let atMs = 0;
    const arrivals = times(ARRIVALS, () => ({
      atMs: (atMs -= (Math.log(1 - random()) * serialMs) / LOAD),
      position: Math.floor(random() * clientCount),
    }));
    for (const { library, samples } of [before, after]) {
      const latencies = await simulate(prepare, library, { ...options, seed }, (timed) =>
        Promise.all(arrivals.map((arrival) => timed(arrival.position, arrival.atMs))),
      );
      samples.push(...latencies);
    }
  }
  return [0.5, 0.9].flatMap((share) => {
    const [beforeMs, afterMs] = [percentile(before.samples, share), percentile(after.samples, share)];
    return [`${beforeMs.toFixed(0)} ms`, `${afterMs.toFixed(0)} ms`, (afterMs / beforeMs).toFixed(2)];
  });
}

/** Runs `measure` with a new server and clients. `timed` starts an operation after a delay, and returns its latency. */
function simulate<T>(
  prepare: Prepare,
  library: Library,
  { clientCount, featureLevel, seed }: LatencyOptions & { readonly seed: number },
  measure: (timed: (position: number, delayMs: number) => Promise<number>) => Promise<T>,
): Promise<T> {
  const network = new VirtualNetwork(featureLevel, seeded(seed, "network"));
  const work = async (): Promise<T> => {
    await using stack = new AsyncDisposableStack();
    await network.sleep(SETTLE_MS);
    const clients = times(clientCount, () => stack.use(new library.Client(network.clientOptions)));
    const operation = await prepare(library, clients);
    await network.sleep(SETTLE_MS);
    return await measure(async (position, delayMs) => {
      await network.sleep(delayMs);
      const startMs = network.nowMs;
      await operation(position);
      return network.nowMs - startMs;
    });
  };
  return network.run(work());
}

/** Returns a repeatable replacement for Math.random. */
function seeded(seed: number, purpose: string): () => number {
  const stream = new RandomStream(seed, purpose);
  return () => stream.below(2 ** 32) / 2 ** 32;
}
