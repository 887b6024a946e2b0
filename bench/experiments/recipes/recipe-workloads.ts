// The workloads of recipes.ts. A separate client stands for a separate process.

import { setTimeout as sleep } from "node:timers/promises";
import * as current from "../../../packages/client/src/index.ts";
import {
  Cache,
  campaign,
  Counter,
  leader,
  leaders,
  lock,
  register,
  tryLock,
  TypedDirectory,
  type Client,
} from "../../../packages/client/src/index.ts";

/** A build of `@kv/client`. */
export type Library = typeof current;

/** Sets up a workload, and returns the part to measure, which returns its number of operations. */
type Prepare = (size: number, connect: (library?: Library) => Client) => Promise<() => Promise<number>>;

/** One row of the table. */
export interface Workload {
  readonly name: string;
  readonly usualSize: number;
  readonly unit: string;
  readonly prepare: Prepare;
}

/** Long enough that no heartbeat falls into a measurement. */
export const LONG = { ttl: 600 };
const SHORT = { ttl: 6 };
const OPERATIONS = 200;
/** A schema that accepts everything. */
export const ANY_VALUE = {
  "~standard": { version: 1, vendor: "bench", validate: (value: unknown) => ({ value }) },
} as const;

/** Returns a list of `length` results of `make`. */
export const times = <T>(length: number, make: (position: number) => T): T[] =>
  Array.from({ length }, (_, i) => make(i));

async function repeat(count: number, operation: (position: number) => Promise<unknown>): Promise<number> {
  for (let i = 0; i < count; i++) await operation(i);
  return count;
}

/** Consumers that drain a backlog, or that are idle while items arrive `gapMs` apart. The cost includes `put`. */
function queue(libraries: readonly Library[] | "shared", gapMs: number | null): Prepare {
  return async (size, connect) => {
    const open = (library: Library = current): current.Queue =>
      new library.Queue(connect(library), "/queue", LONG);
    const producer = open();
    const consumers = times(size, (i) =>
      libraries === "shared" ? producer : open(libraries[i % libraries.length]),
    );
    const count = gapMs === null ? Math.max(OPERATIONS, 5 * size) : OPERATIONS;
    const finished = Promise.withResolvers<number>();
    let done = 0;
    const consume = async (consumer: current.Queue): Promise<void> => {
      for (;;) {
        const item = await consumer.take();
        await sleep(2 * size);
        await item.done();
        if (++done === count) finished.resolve(count);
      }
    };
    // The consumers stop when their clients close, after the result has settled.
    const start = (): void => consumers.forEach((consumer) => void consume(consumer).catch(finished.reject));
    if (gapMs !== null) {
      start();
      await sleep(20 * size);
    }
    return async () => {
      await repeat(count, () => Promise.all([producer.put("job"), gapMs !== null && sleep(gapMs)]));
      if (gapMs === null) start();
      return finished.promise;
    };
  };
}

/** Clients that all repeat an operation. */
function contended(operation: (client: Client) => Promise<unknown>): Prepare {
  return async (size, connect) => async () => {
    const rounds = Math.ceil((2 * OPERATIONS) / size);
    await Promise.all(times(size, () => connect()).map((client) => repeat(rounds, () => operation(client))));
    return rounds * size;
  };
}

/** An operation on an election that has `size` candidates. */
function amongCandidates(operation: (client: Client) => Promise<unknown>): Prepare {
  return async (size, connect) => {
    const client = connect();
    await repeat(size, () => client.keys.createInOrder("/lock", `${crypto.randomUUID()}/name`, LONG));
    return () => repeat(OPERATIONS, () => operation(client));
  };
}

function registrations(hasLease: boolean): Prepare {
  return async (size, connect) => {
    const client = connect();
    const options = hasLease ? { lease: await client.lease(SHORT) } : SHORT;
    await repeat(size, (i) => register(client, `/web/${i}`, "10.0.0.1:80", options));
    return () => sleep(SHORT.ttl * 1_000, hasLease ? 1 : size);
  };
}

/** Writes keys in a directory, and waits until a view has each change. */
function view(open: (client: Client, onChange: () => void) => Promise<unknown>): Prepare {
  return async (size, connect) => {
    const client = connect();
    await repeat(size / 100, (batch) =>
      times(100, (i) => `/view/${batch}-${i}`)
        .reduce((txn, key) => txn.set(key, "0"), client.txn())
        .commit(),
    );
    let changed = Promise.withResolvers<void>();
    await open(client, () => changed.resolve());
    return () =>
      repeat(OPERATIONS, (i) => {
        changed = Promise.withResolvers();
        return Promise.all([client.keys.set("/view/0-0", String(i + 1)), changed.promise]);
      });
  };
}

/** Candidates join an election that `size` clients observe. The leader resigns at the end. */
const observers: Prepare = async (size, connect) => {
  const client = connect();
  const first = await campaign(client, "/lock", "first", LONG);
  const feeds = times(size, () => leaders(connect(), "/lock"));
  await Promise.all(feeds.map((feed) => feed.next()));
  return async () => {
    const replaced = Promise.all(feeds.map((feed) => feed.next()));
    await repeat(OPERATIONS, () => client.keys.createInOrder("/lock", `${crypto.randomUUID()}/name`, LONG));
    await first.release();
    await replaced;
    return OPERATIONS;
  };
};

const sharedCounter: Prepare = async (size, connect) => {
  const client = connect();
  const counter = new Counter(client, "/counter");
  return contended(() => counter.add(1))(size, () => client);
};

const row = (name: string, usualSize: number, unit: string, prepare: Prepare): Workload => ({
  name,
  usualSize,
  unit,
  prepare,
});

/** Returns all workloads. With `released`, they include queues where half of the consumers use that build. */
export function recipeWorkloads(released: Library | null): Workload[] {
  const queues = (where: string, libraries: readonly Library[] | "shared"): Workload[] => [
    row(`Queue item, backlog, ${where}`, 2, "consumers", queue(libraries, null)),
    row(`Queue item, idle, ${where}`, 2, "consumers", queue(libraries, 100)),
  ];
  return [
    ...queues("one client", "shared"),
    ...queues("many clients", [current]),
    ...(released === null ? [] : queues("mixed versions", [current, released])),
    row("Counter addition, one client", 2, "callers", sharedCounter),
    row(
      "Counter addition, many clients",
      2,
      "clients",
      contended((client) => new Counter(client, "/counter").add(1)),
    ),
    row(
      "Lock handover",
      2,
      "clients",
      contended(async (client) => (await lock(client, "/lock", LONG))[Symbol.asyncDispose]()),
    ),
    row(
      "Election handover",
      2,
      "clients",
      contended(async (client) => (await campaign(client, "/lock", "name", LONG))[Symbol.asyncDispose]()),
    ),
    row(
      "Failed tryLock",
      2,
      "waiters",
      amongCandidates((client) => tryLock(client, "/lock", LONG)),
    ),
    row(
      "Leader lookup",
      2,
      "candidates",
      amongCandidates((client) => leader(client, "/lock")),
    ),
    row("Observed candidacy", 1, "observer", observers),
    row("Registration, per TTL", 1, "key", registrations(false)),
    row("Lease with registrations, per TTL", 1, "key", registrations(true)),
    row(
      "Cache change",
      300,
      "keys",
      view(async (client, onChange) => (await Cache.open(client, "/view")).onChange(onChange)),
    ),
    row(
      "Live directory change",
      300,
      "keys",
      view((client, onChange) => new TypedDirectory(client, "/view", ANY_VALUE).live({ onChange })),
    ),
  ];
}
