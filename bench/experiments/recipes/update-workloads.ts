// The workloads of recipes.ts for read-modify-write calls and for changes under a large view.

import { Cache, TypedDirectory, TypedKey, type Client } from "../../../packages/client/src/index.ts";
import { ANY_VALUE, times, type Workload } from "./recipe-workloads.ts";

const OPERATIONS = 400;
const WRITES_PER_TXN = 100;

/** Callers that all start at once, and each repeat an increment. The workload fails unless the total is exact. */
function increments(isShared: boolean, increment: (client: Client) => Promise<unknown>): Workload["prepare"] {
  return async (size, connect) => {
    const first = connect();
    const clients = times(size, () => (isShared ? first : connect()));
    const rounds = Math.ceil(OPERATIONS / size);
    const call = async (client: Client): Promise<void> => {
      for (let i = 0; i < rounds; i++) await increment(client);
    };
    return async () => {
      await Promise.all(clients.map(call));
      const { value } = (await first.keys.get("/n")).node;
      if (Number(value) !== rounds * size) throw new Error(`the total is ${value}`);
      return rounds * size;
    };
  };
}

const update = (client: Client): Promise<unknown> =>
  new TypedKey(client, "/n", ANY_VALUE).update((n) => Number(n ?? 0) + 1);

const transact = (client: Client): Promise<unknown> =>
  client.transact(async (txn) => txn.set("/n", String(Number((await txn.find("/n"))?.value ?? 0) + 1)));

async function fill(client: Client, keys: readonly string[]): Promise<void> {
  for (let start = 0; start < keys.length; start += WRITES_PER_TXN) {
    const txn = client.txn();
    for (const key of keys.slice(start, start + WRITES_PER_TXN)) txn.set(key, "1");
    await txn.commit();
  }
}

const liveDelta: Workload["prepare"] = async (size, connect) => {
  const client = connect();
  await fill(
    client,
    times(size, (i) => `/view/${i}`),
  );
  let changeCount = 0;
  const live = await new TypedDirectory(client, "/view", ANY_VALUE).live({
    onDelta: (changes) => (changeCount += changes.length),
  });
  return async () => {
    for (let i = 0; i < OPERATIONS; i++)
      await live.atLeast((await client.keys.set("/view/0", "2")).etcdIndex);
    return changeCount;
  };
};

const subdirectoryRemoval: Workload["prepare"] = async (size, connect) => {
  const client = connect();
  await fill(client, [...times(size, (i) => `/view/${i}`), ...times(OPERATIONS, (i) => `/view/sub${i}/a`)]);
  const cache = await Cache.open(client, "/view");
  return async () => {
    for (let i = 0; i < OPERATIONS; i++)
      await cache.atLeast((await client.keys.delete(`/view/sub${i}`, { recursive: true })).etcdIndex);
    return OPERATIONS;
  };
};

/** The rows. At 100 times the usual size, each has 100 callers or 100,000 keys. */
export const updateWorkloads: readonly Workload[] = [
  { name: "Typed update, one client", usualSize: 1, unit: "callers", prepare: increments(true, update) },
  { name: "Typed update, many clients", usualSize: 1, unit: "clients", prepare: increments(false, update) },
  { name: "transact, one client", usualSize: 1, unit: "callers", prepare: increments(true, transact) },
  { name: "transact, many clients", usualSize: 1, unit: "clients", prepare: increments(false, transact) },
  { name: "Live directory delta", usualSize: 1_000, unit: "keys", prepare: liveDelta },
  { name: "Cache subdirectory removal", usualSize: 1_000, unit: "other keys", prepare: subdirectoryRemoval },
];
