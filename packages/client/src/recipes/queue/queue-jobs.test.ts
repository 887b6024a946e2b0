// Tests schemas, delays, attempts, dead letters and transactions of a queue on a real server, whose clock the tests advance.

import * as fc from "fast-check";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import * as z from "zod/mini";
import { Client, Queue, lock, type QueueItem, type QueueOptions } from "../../index.ts";
import { collect } from "../../../test/support/scripted-server.ts";
import { startTestServer } from "../../testing/index.ts";
import { ttlOf } from "./queue-layout.ts";

const Job = z.object({ to: z.string() });
const TTL = 600;

async function start(featureLevel: 0 | 4 = 4) {
  const server = await startTestServer({ featureLevel });
  onTestFinished(() => server.close());
  const { client } = server;
  const connect = (prefix?: string): Client => {
    const other = new Client({ endpoints: [server.url], prefix });
    onTestFinished(() => other.close());
    return other;
  };
  const open = (options: QueueOptions = {}): Queue => new Queue(client, "/q", { ttl: TTL, ...options });
  const files = async (directory = "/q") =>
    (await collect(client.keys.list(directory, { recursive: true }))).filter(({ dir }) => !dir);
  const claims = async () => (await files()).filter(({ key }) => key.startsWith("/q/claims/"));
  const setQuota = async (limit: number): Promise<void> => {
    const body = JSON.stringify({ limit });
    expect((await fetch(`${server.url}/kv/quotas/bytes/q`, { method: "PUT", body })).status).toBe(200);
  };
  return { server, client, connect, open, files, claims, setQuota };
}

/** Consumes until the handler has been called `count` times, and returns the reported errors. */
async function consumeSome<T>(
  queue: Queue<T>,
  count: number,
  handler: (item: QueueItem<T>) => unknown,
): Promise<unknown[]> {
  const stop = new AbortController();
  const errors: unknown[] = [];
  let calls = 0;
  const counted = (item: QueueItem<T>): unknown => {
    if (++calls === count) stop.abort();
    return handler(item);
  };
  await queue.consume(counted, { signal: stop.signal, onError: (error) => errors.push(error) });
  return errors;
}

describe("attempts", () => {
  test("a failing job waits twice as long each time, lets the next one pass, and becomes a dead letter", async () => {
    const { server, open, files, claims } = await start();
    const queue = open({ attempts: 3, backoffMs: 100_000 });
    const index = await queue.put("bad");

    for (const [attempt, ttl] of [100, 200].entries()) {
      const item = await queue.take();
      expect([item.index, item.attempt]).toEqual([index, attempt + 1]);
      await item.fail(new Error("early"));
      expect(Math.ceil((await claims())[0]!.ttl! / 50) * 50).toBe(ttl);
      await queue.put("good");
      expect(await consumeSome(queue, 1, ({ value }) => expect(value).toBe("good"))).toEqual([]);
      await server.advance(ttl * 1_000);
    }
    await (await queue.take()).fail(new Error("last"));

    const [letter, ...others] = await collect(queue.deadLetters());
    expect([letter, others]).toMatchObject([{ text: "bad", error: "last", attempts: 3 }, []]);
    expect([await letter!.requeue(), await letter!.requeue()]).toEqual([true, false]);
    expect(await consumeSome(queue, 1, ({ attempt }) => expect(attempt).toBe(1))).toEqual([]);
    expect(await files()).toEqual([]);
  });

  test("a consumer that crashes uses up an attempt", async () => {
    const { server, connect, open, files } = await start();
    const queue = open({ attempts: 2 });
    for (const job of ["poison", "next"]) await queue.put(job);

    for (const attempt of [1, 2]) {
      const crashing = connect();
      expect(await new Queue(crashing, "/q").take()).toMatchObject({ value: "poison", attempt });
      await crashing.close();
      await server.advance(31_000);
    }

    expect(await consumeSome(queue, 1, ({ value }) => expect(value).toBe("next"))).toEqual([]);
    const [letter] = await collect(queue.deadLetters());
    expect(letter).toMatchObject({ text: "poison", attempts: 2 });
    await letter!.remove();
    expect(await files()).toEqual([]);
  });

  test("a consumer that has lost its claim cannot fail the job", async () => {
    const { client, open, claims } = await start();
    const queue = open({ attempts: 1 });
    await queue.put("job");
    const stale = await queue.take();
    await client.keys.delete((await claims())[0]!.key);
    await using current = await open().take();

    await stale.fail(new Error("late"));

    expect(await collect(queue.deadLetters())).toEqual([]);
    expect((await client.txn().complete(current).commit()).ok).toBe(true);
  });

  test.for(["claim", "item"])(
    "a consumer whose %s is gone changes nothing, however it ends",
    async (part) => {
      const { client, open, files, claims } = await start();
      const endings: ((item: QueueItem) => Promise<unknown>)[] = [
        (item) => client.txn().set("/q/effect", "").complete(item).commit(),
        (item) =>
          expect(item.commit(client.txn().set("/q/effect", ""))).rejects.toMatchObject({ code: "E_LOST" }),
        (item) => item.fail(new Error("late")),
      ];

      for (const end of endings) {
        await open().put("job");
        await using stale = await open({ attempts: 1 }).take();
        await client.keys.delete((await files(`/q/${part}s`))[0]!.key);
        const successor = part === "claim" ? await open().take() : null;
        const stored = async () => (await files()).filter(({ ttl }) => ttl === null);
        const before = await stored();

        await end(stale);

        expect(await stored()).toEqual(before);
        if (successor !== null) expect(await claims()).toHaveLength(1);
        await successor?.done();
      }
    },
  );

  test.for([0, 1, 2])("a take that is cancelled after %i deliveries uses no attempt", async (deliveries) => {
    const { client, open, claims } = await start();
    await open().put("job");
    for (let n = 0; n < deliveries; n++) await (await open().take()).close();
    const stop = new AbortController();
    const newTxn = client.txn.bind(client);
    const spy = vi.spyOn(client, "txn").mockImplementation(() => {
      const txn = newTxn();
      const commit = txn.commit.bind(txn);
      txn.commit = async (options) => {
        const result = await commit(options);
        if (result.writes.some(({ key }) => key.startsWith("/q/claims/"))) stop.abort(new Error("stop"));
        return result;
      };
      return txn;
    });

    await expect(open().take({ signal: stop.signal })).rejects.toThrow("stop");

    spy.mockRestore();
    await using item = await open().take();
    expect([item.attempt, (await claims()).length]).toEqual([deliveries + 1, 1]);
  });

  test("a late done, or a consumer that does not count attempts, leaves no counter", async () => {
    const { client, open, files, claims } = await start();
    const queue = open();
    await queue.put("late");
    const late = await queue.take();
    await client.keys.delete((await claims())[0]!.key);
    await late.done();
    expect(await files()).toEqual([]);

    await queue.put("foreign");
    await (await queue.take()).close();
    await client.keys.delete((await files("/q/items"))[0]!.key);
    await queue.put("next");
    await (await queue.take()).done();
    expect(await files()).toEqual([]);
  });

  test("under a full quota, a job that cannot become a dead letter is kept and does not block the next", async () => {
    const { open, files, setQuota } = await start();
    const queue = open({ attempts: 1 });
    for (const job of ["bad", "good"]) await queue.put(job);
    await setQuota(0);

    const errors = await consumeSome(queue, 2, ({ value }) => {
      if (value === "bad") throw new Error("x".repeat(500));
    });

    expect(errors).toMatchObject([{ message: expect.stringMatching(/^x/) }, { rejection: "quota" }]);
    expect(await files()).toMatchObject([{ value: "backoff" }, { value: "bad" }]);
  });
});

test("jobs that fail the schema are rejected by put, or become dead letters", async () => {
  const { client, open, files } = await start();
  const queue = new Queue(client, "/q", { schema: Job });
  const invalid = Array.from({ length: 70 }, (_, n) => `not\nJSON ${n}`);
  for (const text of invalid) await open().put(text);
  await queue.put({ to: "ann" });
  const wrong = { to: 1 } as never;
  await expect(queue.put(wrong)).rejects.toMatchObject({ code: "E_INVALID_VALUE" });
  await expect(client.txn().enqueue(queue, wrong).commit()).rejects.toMatchObject({
    code: "E_INVALID_VALUE",
  });

  expect(await consumeSome(queue, 1, ({ value }) => expect(value).toEqual({ to: "ann" }))).toEqual([]);

  const texts: string[] = [];
  for await (const letter of queue.deadLetters()) if (await letter.remove()) texts.push(letter.text);
  expect([texts, await files()]).toEqual([invalid, []]);
});

test("an iteration yields each dead letter once, even if its requeued job fails again", async () => {
  const { client, open } = await start();
  const queue = open({ attempts: 1 });
  const jobs = Array.from({ length: 65 }, (_, n) => String(n));
  const failNext = async (): Promise<void> => (await queue.take()).fail(new Error("failed"));
  await jobs.reduce((txn, job) => txn.enqueue(queue, job), client.txn()).commit();
  for (const _ of jobs) await failNext();

  const texts: string[] = [];
  for await (const letter of queue.deadLetters()) {
    if (texts.push(letter.text) > 1) continue;
    await letter.requeue();
    await failNext();
  }

  expect(texts).toEqual(jobs);
});

test("a wait is never shortened, and is extended by less than a second", async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 1, max: 100_000_000 }), (waitMs) => {
      const extraMs = ttlOf(waitMs) * 1_000 - waitMs;
      expect(extraMs).toBeGreaterThanOrEqual(0);
      expect(extraMs).toBeLessThan(1_000);
    }),
  );
});

test("a delayed job is delivered once the server's clock has passed its delay", async () => {
  const { server, open, files } = await start();
  const queue = open();
  for (let n = 0; n < 70; n++) await queue.put("next week", { delayMs: 7 * 86_400_000 });
  const index = await queue.put("later", { delayMs: 3_600_000 });
  await server.advance(3_000_000);
  await queue.put("now");
  expect(await consumeSome(queue, 1, ({ value }) => expect(value).toBe("now"))).toEqual([]);

  const taking = queue.take();
  await server.advance(601_000);

  expect(await taking).toMatchObject({ value: "later", index, attempt: 1 });
  await (await taking).done();
  expect(await files()).toHaveLength(2 * 70);
});

test.for([0, 1_000])("a fenced transaction enqueues a job with a delay of %i ms", async (delayMs) => {
  const { server, client, connect, files } = await start();
  const queue = new Queue(connect("/q"), "/inner");
  const held = await lock(client, "/leader", { ttl: TTL });
  const schedule = () => client.txn().check(held.check).enqueue(queue, "job", { delayMs }).commit();

  expect((await schedule()).ok).toBe(true);
  await held[Symbol.asyncDispose]();
  expect((await schedule()).ok).toBe(false);

  await server.advance(2_000);
  expect(await consumeSome(queue, 1, ({ value }) => expect(value).toBe("job"))).toEqual([]);
  expect(await files()).toEqual([]);
});

describe("consume", () => {
  test("runs at most `concurrency` handlers, and waits for them when it stops", async () => {
    const { open, files } = await start();
    const queue = open();
    for (let n = 0; n < 5; n++) await queue.put(String(n));
    const [stop, gate] = [new AbortController(), Promise.withResolvers<void>()];
    const log: string[] = [];
    const handler = async ({ value, signal }: QueueItem): Promise<void> => {
      log.push(value);
      await gate.promise;
      signal.throwIfAborted();
    };
    const consuming = queue.consume(handler, { concurrency: 3, signal: stop.signal });
    void consuming.then(() => log.push("stopped"));
    await expect.poll(() => log.length, { timeout: 20_000 }).toBe(3);

    stop.abort();
    expect(await files("/q/items")).toHaveLength(5);
    expect(log.toSorted()).toEqual(["0", "1", "2"]);
    gate.resolve();
    await consuming;

    expect(await files()).toMatchObject([{ value: "3" }, { value: "4" }]);
  });

  test.for(["transact", "txn", "item.commit"])("accepts a job that %s has completed", async (way) => {
    const { client, open, files } = await start();
    await open().put("job");

    const errors = await consumeSome(open(), 1, (item) => {
      if (way === "transact") return client.transact((txn) => void txn.append("/out", "1").complete(item));
      const txn = client.txn().append("/out", "1");
      return way === "txn" ? txn.complete(item).commit() : item.commit(txn);
    });

    expect([errors, await files(), await files("/out")]).toMatchObject([[], [], [{ value: "1" }]]);
  });

  test.for(["own check", "claim"])("keeps a job whose transaction has failed on its %s", async (fault) => {
    const { client, open, files, claims } = await start();
    await open().put("job");

    const errors = await consumeSome(open(), 1, async (item) => {
      const txn = client.txn().set("/out", "1").complete(item);
      if (fault === "claim") await client.keys.delete((await claims())[0]!.key);
      else txn.check({ key: "/missing", exists: true });
      await txn.commit();
    });

    expect(errors).toMatchObject([{ message: expect.stringContaining("without committing") }]);
    expect([await files("/q/items"), await client.keys.find("/out")]).toMatchObject([
      [{ value: "job" }],
      null,
    ]);
  });

  test("rejects when its client closes", async () => {
    const client = (await start()).connect();
    const consuming = new Queue(client, "/q").consume(() => undefined, { concurrency: 2 });
    void client.close();
    await expect(consuming).rejects.toMatchObject({ code: "E_CLOSED" });
  });
});

test("without transactions, the features that need them fail", async () => {
  const { open, files } = await start(0);
  const unsupported = { code: "E_CONFIG", message: expect.stringContaining("feature level 3") };

  await expect(open().consume(() => undefined)).rejects.toMatchObject(unsupported);
  await expect(open({ attempts: 2 }).take()).rejects.toMatchObject(unsupported);
  await expect(open().put("job", { delayMs: 1 })).rejects.toMatchObject({ errorCode: 600 });
  await open().put("job");
  const item = await open().take();
  await expect(item.fail(new Error("failed"))).rejects.toMatchObject(unsupported);
  await item.done();
  expect(await files()).toEqual([]);
});

test.for([0, 4] as const)("at feature level %i, a job keeps bytes that are not UTF-8", async (level) => {
  const { client, open } = await start(level);
  await client.keys.createInOrder("/q/items", Uint8Array.of(0x61, 0xff));
  await open().put("a\ufffd");

  expect([(await open().take()).value, (await open().take()).value]).toEqual(["a\udcff", "a\ufffd"]);
});

test("rejects invalid options", async () => {
  const { open } = await start();
  const invalid = expect.objectContaining({ code: "E_CONFIG" });

  for (const options of [{ attempts: 0 }, { attempts: 1.5 }, { backoffMs: -1 }, { format: "text" as const }])
    expect(() => open(options)).toThrow(invalid);
  for (const delayMs of [-1, Number.NaN, Date.now()])
    await expect(open().put("", { delayMs })).rejects.toEqual(invalid);
  await expect(open().consume(() => undefined, { concurrency: 0 })).rejects.toEqual(invalid);
});
