import { expect, onTestFinished, test, vi } from "vitest";
import { campaign, Client, EtcdError, lock, tryLock } from "../index.ts";
import { Reaper } from "../ownership/reaper.ts";
import { startTestServer } from "../testing/index.ts";

const NAME = "/locks/order-1";
const KEEPS = { ttl: 60, removeEmptyDirectory: false };
const REMOVES = { ttl: 60 };

/** Waits until the client has finished its removals. */
const settled = (client: Client) =>
  expect.poll(() => Reaper.of(client).isBusy, { interval: 2, timeout: 4_000 }).toBe(false);

async function start(featureLevel: 0 | 3 = 3) {
  const server = await startTestServer({ featureLevel });
  onTestFinished(() => server.close());
  const { client, url } = server;
  const exists = async () => {
    await settled(client);
    return (await client.keys.find(NAME)) !== null;
  };
  const untilKeys = (count: number) =>
    vi.waitFor(async () => expect((await client.keys.get(NAME)).node.nodes).toHaveLength(count), {
      interval: 2,
      timeout: 4_000,
    });
  return { client, url, exists, untilKeys };
}

test.each([0, 3] as const)(
  "at level %i, a release removes the directory unless told to keep it",
  async (level) => {
    const { client, exists } = await start(level);
    await (await lock(client, NAME, KEEPS)).release();
    expect(await exists()).toBe(true);

    await (await lock(client, NAME, REMOVES)).release();

    await settled(client);
    expect((await client.keys.get("/locks")).node.nodes ?? []).toEqual([]);
  },
);

test("applies to tryLock, elections and leased locks", async () => {
  const { client, exists } = await start();
  await using lease = await client.lease({ ttl: 60 });
  for (const acquire of [
    () => tryLock(client, NAME, REMOVES),
    () => campaign(client, NAME, "a", REMOVES),
    () => lock(client, NAME, { lease }),
  ]) {
    const held = (await acquire())!;
    await held.release();
    expect([await exists(), held.signal.aborted]).toEqual([false, false]);
  }
});

test("keeps the key of a client that joins just before the removal", async () => {
  const { client } = await start();
  const first = await lock(client, NAME, REMOVES);
  const remove = client.keys.delete.bind(client.keys);
  let nextKey = "";
  vi.spyOn(client.keys, "delete").mockImplementationOnce(async (...args) => {
    nextKey = (await lock(client, NAME, KEEPS)).key;
    return remove(...args);
  });

  await first.release();
  await settled(client);

  expect((await client.keys.get(NAME)).node.nodes).toMatchObject([{ key: nextKey }]);
});

test("a cancelled waiter removes the directory that the holder has left to it", async () => {
  const { client, exists, untilKeys } = await start();
  const holder = await lock(client, NAME, REMOVES);
  const cancel = new AbortController();
  const waiting = lock(client, NAME, { ...REMOVES, signal: cancel.signal });
  await untilKeys(2);
  const remove = client.keys.compareAndDelete.bind(client.keys);
  vi.spyOn(client.keys, "compareAndDelete").mockImplementationOnce(async (...args) => {
    await holder.release();
    return remove(...args);
  });

  cancel.abort(new Error("cancelled"));

  await expect(waiting).rejects.toThrow("cancelled");
  expect(await exists()).toBe(false);
});

test("keeps a file at the lock's path, and hidden keys in its directory", async () => {
  const { client } = await start();
  await client.keys.set("/file", "data");
  await client.keys.set(`${NAME}/_hidden`, "data");

  await expect(lock(client, "/file", REMOVES)).rejects.toMatchObject({ errorCode: 104 });
  await (await lock(client, NAME, REMOVES)).release();

  await settled(client);
  for (const key of ["/file", `${NAME}/_hidden`])
    expect((await client.keys.get(key)).node.value).toBe("data");
});

test("a second release sends no request", async () => {
  const { client, exists } = await start();
  const held = await lock(client, NAME, REMOVES);
  await held.release();
  await settled(client);
  await client.keys.mkdir(NAME);

  await held.release();

  expect(await exists()).toBe(true);
});

test("needs only the lock's permission, and logs a denial", async () => {
  const { client, url } = await start();
  const access = { read: [`${NAME}/*`], write: [`${NAME}/*`] };
  await client.auth.createRole("worker", access);
  await client.auth.createUser("worker", { password: "p", roles: ["worker"] });
  await client.auth.createUser("root", { password: "p", roles: ["root"] });
  await client.auth.enable();
  await using root = new Client({ endpoints: [url], credentials: { username: "root", password: "p" } });
  await using worker = new Client({ endpoints: [url], credentials: { username: "worker", password: "p" } });

  await (await lock(worker, NAME, REMOVES)).release();
  await settled(worker);
  expect(await root.keys.find(NAME)).toBeNull();

  const held = await lock(worker, NAME, REMOVES);
  await root.auth.revokePermissions("worker", { read: access.read, write: [] });
  using warn = vi.spyOn(console, "warn").mockReturnValue();
  await held.release();
  await settled(worker);
  expect(warn).toHaveBeenCalledExactlyOnceWith(expect.stringContaining("cannot remove the directories"));
  expect((await root.keys.get(NAME)).node.nodes ?? []).toEqual([]);
});

test("excludes clients with and without the option, and keeps their tokens increasing", async () => {
  const { client, exists } = await start();
  const tokens: number[] = [];
  let holders = 0;
  const contend = async (options: typeof REMOVES, rounds: number): Promise<void> => {
    for (let round = 0; round < rounds; round++) {
      await using held = await lock(client, NAME, options);
      expect(++holders).toBe(1);
      tokens.push(held.fencingIndex);
      expect((await client.txn().check(held.check).commit()).ok).toBe(true);
      holders--;
    }
  };

  await Promise.all([contend(REMOVES, 20), contend(KEEPS, 20)]);
  // This line is long enough to be read in pages.
  await Promise.all(Array.from({ length: 12 }, () => contend(REMOVES, 2)));

  expect(tokens).toEqual([...new Set(tokens)].toSorted((a, b) => a - b));
  expect(await exists()).toBe(false);
});

test("with the option off, a failed acquisition keeps the directory", async () => {
  const { client, exists, untilKeys } = await start();
  const holder = await lock(client, NAME, KEEPS);
  const cancel = new AbortController();
  const waiting = lock(client, NAME, { ...KEEPS, signal: cancel.signal });
  await untilKeys(2);
  const remove = client.keys.compareAndDelete.bind(client.keys);
  vi.spyOn(client.keys, "compareAndDelete").mockImplementationOnce(async (...args) => {
    await holder.release();
    return remove(...args);
  });

  cancel.abort(new Error("cancelled"));

  await expect(waiting).rejects.toThrow("cancelled");
  expect(await exists()).toBe(true);
});

test("a release succeeds if another client removes the directory first", async () => {
  const { client, exists } = await start();
  const held = await lock(client, NAME, REMOVES);
  const remove = client.keys.delete.bind(client.keys);
  vi.spyOn(client.keys, "delete").mockImplementationOnce(async (...args) => {
    await remove(...args);
    return remove(...args);
  });

  await held.release();

  expect(await exists()).toBe(false);
});

test("the removal is retried if it fails in an election", async () => {
  const { client, url, exists } = await start();
  const held = await lock(client, NAME, REMOVES);
  const fields = { message: "Raft Internal Error", etcdCause: "", index: 0, endpoint: url, attempts: [] };
  const spy = vi.spyOn(client.keys, "delete");
  spy.mockRejectedValueOnce(new EtcdError({ ...fields, errorCode: 300, status: 500 }));

  await held.release();

  expect(await exists()).toBe(false);
  expect(spy).toHaveBeenCalledTimes(2);
});

test("a removal that has timed out, as after a pause of the process, is repeated", async () => {
  const { client, exists } = await start();
  const held = await lock(client, NAME, REMOVES);
  vi.spyOn(client.keys, "delete").mockRejectedValueOnce(AbortSignal.abort().reason);

  await held.release();

  await expect.poll(exists, { timeout: 4_000 }).toBe(false);
});

test("a release does not wait for the removal, and closing the client does", async () => {
  const { url, exists } = await start();
  const client = new Client({ endpoints: [url] });
  const held = await lock(client, NAME, REMOVES);
  const released = Promise.withResolvers<void>();
  const remove = client.keys.delete.bind(client.keys);
  vi.spyOn(client.keys, "delete").mockImplementationOnce(async (...args) => {
    await released.promise;
    return remove(...args);
  });

  await held.release();
  const closing = client.close();
  released.resolve();
  await closing;

  expect(await exists()).toBe(false);
});
