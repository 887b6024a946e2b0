import { boundsOf, includes } from "@kv/store/internal";
import * as fc from "fast-check";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { sampled } from "../../../../../testing/support/sampled.mjs";
import type { WatchRequest } from "../../entries/v3/watch-messages.ts";
import { GrpcStatus } from "../../errors/v3-error.ts";
import { RangeFeed } from "./range-feeds.ts";
import { brief, create, iterations, prefix, PROGRESS, V3Member } from "../../../test/support/v3-watch.ts";
import { GRPC_WATCH_CODEC } from "./watch-codec.ts";

const FILE = { dir: false, value: "v", expiration: null, refresh: false };

const times = <T>(count: number, itemOf: (at: number) => T): T[] =>
  Array.from({ length: count }, (_, at) => itemOf(at));

/** Returns distinct keys that are not in order. */
const nameOf = (at: number): string => `/d/${(at * 7_919) % 100_003}.`;

/** Counts the event-loop iterations until a promise settles. */
async function iterationsOf(work: Promise<unknown>): Promise<number> {
  const state = { count: 0, isDone: false };
  void work.finally(() => (state.isDone = true));
  for (; !state.isDone; state.count++) await iterations(1);
  return state.count;
}

describe("requests", () => {
  test("assigns free IDs, and rejects duplicates and empty ranges", async () => {
    const client = new V3Member().open();
    expect(
      await client.request(
        create("a", { watchId: 1n }),
        create("a"),
        create("a"),
        create("a", { watchId: 2n }),
        create({ key: "b", rangeEnd: "b" }),
        { cancelRequest: { watchId: 0n } },
        create("a", { watchId: 2n ** 62n + 1n }),
      ),
    ).toEqual([
      "1@0 created",
      "0@0 created",
      "2@0 created",
      "-1@0 created canceled mvcc: duplicate watch ID provided on the WatchStream",
      "-1@0 created canceled mvcc: watcher range is empty",
      "0@0 canceled",
      "4611686018427387905@0 created",
    ]);
  });

  test("ignores an empty request, an unknown ID, and a progress request without watches", async () => {
    const client = new V3Member().open();
    client.send({}, { cancelRequest: { watchId: 7n } }, PROGRESS, create("a"));
    expect(await client.next()).toBe("0@0 created");
  });

  test("applies filters, previous values and start revisions, and reads an empty key as the smallest", async () => {
    const member = new V3Member();
    const first = member.put("/a", "1");
    member.put("/other");
    const client = member.open();
    client.send(create("/a", { startRevision: first }));
    expect((await client.sync()).map(brief)).toEqual(["0@2 created", "0@2 +/a"]);
    await client.request(
      { cancelRequest: { watchId: 0n } },
      create("/a", { filters: [0], prevKv: true }),
      create("/a", { filters: [1], prevKv: true }),
      create({ key: "", rangeEnd: "\0" }, { startRevision: 4 }),
    );
    member.put("/a", "2");
    member.del("/a");
    expect((await client.sync()).map(brief).toSorted()).toEqual(["1@4 -/a(2)", "2@3 +/a(1)", "3@4 -/a"]);
  });

  test("applies a filter to an event that is alone in its batch", async () => {
    const member = new V3Member();
    const client = member.open();
    await client.request(create("/a", { filters: [0] }));
    member.put("/a");
    expect(await client.sync()).toEqual([]);
    member.del("/a");
    expect((await client.sync()).map(brief)).toEqual(["0@2 -/a"]);
  });

  test("reports a single large event as retained until the client has read it", async () => {
    const member = new V3Member();
    const client = member.open();
    await client.request(create("/a"));
    member.put("/a", "x".repeat(100_000));
    await client.call.next();
    expect(client.call.retainedBytes).toBeGreaterThan(100_000);
    await client.call.next();
    expect(client.call.retainedBytes).toBe(0);
  });

  test("continues after the client has half-closed", async () => {
    const member = new V3Member();
    const client = member.open();
    await client.request(create("/a"));
    client.halfClose();
    const next = client.next();
    await iterations(3);
    member.put("/a");
    expect(await next).toBe("0@1 +/a");
  });

  test.each<[string, WatchRequest[], number]>([
    ["sends nothing", [], 0],
    ["cancels its watch", [create("/a"), { cancelRequest: { watchId: 0n } }], 2],
    ["has its watch rejected", [create({ key: "b", rangeEnd: "b" })], 1],
  ])("ends after the last response if the client %s and half-closes", async (_name, requests, count) => {
    const client = new V3Member().open();
    client.send(...requests);
    client.halfClose();
    expect(await client.take(count)).toHaveLength(count);
    expect(await client.call.next()).toEqual({ done: true, value: undefined });
  });

  test.each([
    { name: "one event", keys: ["/d/a"], sizeBytes: 500_000 },
    { name: "a transaction", keys: times(100, nameOf), sizeBytes: 3_000 },
    { name: "a revision that is too large to cache", keys: times(300, nameOf), sizeBytes: 3_000 },
  ])(
    "counts $name once for all calls, wherever and whenever each has started",
    async ({ keys, sizeBytes }) => {
      const member = new V3Member();
      const starts = times(10, (at) => member.put(`/d/small${at}`));
      const totalBytes = keys.length * sizeBytes;
      member.put(keys, "x".repeat(sizeBytes));
      const clients = [];
      for (const startRevision of starts) {
        const client = member.open();
        client.send(create(prefix("/d/"), { startRevision }));
        await client.take(2); // leaves the call in the middle of the large response
        await client.call.next();
        clients.push(client);
        member.clock.advance(2_000); // clears the reader's cache
      }
      const retained = clients.map(({ call }) => call.retainedBytes);

      expect(retained.reduce((sum, one) => sum + one) / totalBytes).toBeCloseTo(1, 1);
      for (const { call } of clients.slice(1)) await call.return();
      await iterations(3);
      expect(clients[0]!.call.retainedBytes / totalBytes).toBeCloseTo(1, 1);
    },
  );

  test("shares no bytes between watches that get different events for one revision", async () => {
    const member = new V3Member();
    const [older, newer] = ["o".repeat(100_000), "n".repeat(100_000)];
    member.put(["/a", "/b"], older);
    const startRevision = member.put(["/a", "/b"], newer);
    const requests = ["/a", "/b"].flatMap((key) => [false, true].map((prevKv) => ({ key, prevKv })));
    const stalled = requests.map(({ key, prevKv }) => {
      const client = member.open();
      client.send(create(key, { startRevision, prevKv }));
      return client;
    });
    for (const client of stalled) await client.take(1);

    expect(stalled.map(({ call }) => Math.round(call.retainedBytes / 100_000))).toEqual([1, 2, 1, 2]);
    for (const [at, { key, prevKv }] of requests.entries()) {
      const [event] = (await stalled[at]!.take(1))[0]!.events;
      expect([event!.kv.key, event!.kv.value, event!.prevKv?.value]).toEqual([
        key,
        newer,
        prevKv ? older : undefined,
      ]);
    }
  });

  test("shares no bytes between two events that got one revision, because the store went back", async () => {
    const member = new V3Member();
    const [older, newer] = ["o".repeat(100_000), "n".repeat(100_000)];
    const stalledIn = async (key: string, value: string) => {
      const startRevision = member.put(["/d/a", "/d/b"], value);
      const client = member.open();
      client.send(create(prefix(key), { startRevision }));
      await client.take(1);
      return client;
    };
    const rewound = await stalledIn("/d/", older);
    member.restore(new V3Member());
    const current = await stalledIn("/d/b", newer);

    const responses = [...(await rewound.take(1)), ...(await current.take(1))];

    expect(responses.map(({ events }) => events.map(({ kv }) => kv.value))).toEqual([
      [older, older],
      [newer],
    ]);
  });

  test("sends smaller chunks while many clients have not read theirs", async () => {
    const member = new V3Member();
    member.metrics.readerLimitBytes = 1_000_000;
    const [startRevision] = times(200, (at) => member.put(nameOf(at), "x".repeat(1_000)));
    const firstChunk = async () => {
      const client = member.open();
      client.send(create(prefix("/d/"), { startRevision: startRevision! }));
      return { client, sizeBytes: (await client.call.next()).value!.length };
    };
    const stalled = [];
    for (let i = 0; i < 100; i++) stalled.push(await firstChunk());

    const heldBytes = stalled.reduce(
      (sum, { client, sizeBytes }) => sum + sizeBytes + client.call.retainedBytes,
      0,
    );
    expect(heldBytes).toBeLessThan(1_000_000);
    for (const { client } of stalled) await client.call.return();
    expect((await firstChunk()).sizeBytes).toBe(stalled[0]!.sizeBytes);
    expect(stalled[0]!.sizeBytes).toBeGreaterThan(30_000);
  });

  test("takes no further requests from a client that does not read", async () => {
    const client = new V3Member().open();
    for (let i = 0; i < 100; i++) client.send(...times(500, () => (i === 0 ? create("a") : PROGRESS)));
    await client.next();
    await iterations(20);
    expect(client.takenBatches).toBe(1);
  });

  test("sends a revision in one response, or in fragments on request", async () => {
    const member = new V3Member();
    const client = member.open();
    await client.request(create(prefix("/")), create(prefix("/"), { fragment: true }));
    member.put(
      times(7, (at) => `/${at}`),
      "x".repeat(650_000),
    );
    const responses = await client.sync();
    expect(responses.map(({ watchId, fragment, events }) => [watchId, fragment, events.length])).toEqual([
      [0n, false, 7],
      [1n, true, 3],
      [1n, true, 3],
      [1n, false, 1],
    ]);
  });
});

describe("events", () => {
  const key = fc.string({
    unit: fc.constantFrom("/", "a", "b", "0", "_", "~value"),
    minLength: 1,
    maxLength: 4,
  });
  const range = fc.oneof(
    key.map((text) => ({ key: text, rangeEnd: "" })),
    key.map(prefix),
    fc
      .record({ key, rangeEnd: fc.oneof(key, fc.constant("\0")) })
      .filter((r) => r.rangeEnd === "\0" || r.key < r.rangeEnd),
  );
  const step = fc.oneof(
    { weight: 6, arbitrary: fc.record({ put: fc.uniqueArray(key, { minLength: 1, maxLength: 20 }) }) },
    { weight: 2, arbitrary: fc.record({ del: range }) },
    { weight: 3, arbitrary: fc.record({ watch: range, isPast: fc.boolean() }) },
    { weight: 1, arbitrary: fc.constantFrom("read", "noise") },
  );

  test("gives each watch exactly the changes of its range, however late the client reads", async () => {
    const property = fc.property(fc.array(step, { minLength: 30, maxLength: 50 }), async (steps) => {
      const member = new V3Member();
      const client = member.open();
      const keys = new Set<string>();
      const history: { revision: number; key: string; type: number }[] = [];
      const watches = [{ range: { key: "none", rangeEnd: "" }, startRevision: 0 }];
      const received: string[][] = [[]];
      await client.request(create("none"));
      for (const action of [...steps, "read"]) {
        if (action === "noise") for (let i = 0; i < 300; i++) member.set("/_hidden");
        else if (typeof action === "string") {
          for (const { watchId, events } of await client.sync())
            received[Number(watchId)]!.push(
              ...events.map(({ type, kv }) => `${kv.modRevision} ${type} ${kv.key}`),
            );
        } else if ("put" in action) {
          const revision = member.put(action.put);
          for (const name of action.put) history.push({ revision, key: name, type: Number(!keys.add(name)) });
        } else if ("del" in action) {
          const revision = member.del(action.del.key, action.del.rangeEnd);
          for (const name of [...keys].toSorted())
            if (includes(boundsOf(action.del), name) && keys.delete(name))
              history.push({ revision, key: name, type: 1 });
        } else {
          const startRevision = action.isPast ? 1 : member.store.index + 1;
          client.send(create(action.watch, { startRevision }));
          watches.push({ range: action.watch, startRevision });
          received.push([]);
        }
      }
      const expected = watches.map((watch) =>
        history
          .filter(
            (change) => change.revision >= watch.startRevision && includes(boundsOf(watch.range), change.key),
          )
          .map((change) => `${change.revision} ${change.type} ${change.key}`),
      );
      expect(received).toEqual(expected);
    });
    await fc.assert(property, { seed: 1, numRuns: sampled(20) });
  });

  test("reports a key that a refresh replaces with a directory, but not a refresh of its TTL", async () => {
    const member = new V3Member();
    member.put("/a");
    const client = member.open();
    await client.request(create("/a"));
    member.store.set("/1/a", { ...FILE, refresh: true, expiration: 10n ** 12n });
    member.store.set("/1/a", { ...FILE, refresh: true, dir: true });
    expect(await client.next()).toBe("0@3 -/a");
  });
});

describe("progress", () => {
  test("follows every earlier event and precedes every later one, while writes continue", async () => {
    const member = new V3Member();
    const client = member.open();
    await client.request(create("/a"), create("/a"));
    for (let i = 0; i < 300; i++) member.put("/a", "x".repeat(2_000));
    client.send(PROGRESS);
    const cursors = [0, 0];
    for (;;) {
      const [response] = await client.take(1);
      if (response!.watchId === -1n)
        return expect(cursors).toEqual(times(2, () => response!.header.revision));
      cursors[Number(response!.watchId)] = response!.events.at(-1)!.kv.modRevision;
      member.put("/a");
    }
  });

  test("notifies the watches that want it, unless they had events or start in the future", async () => {
    const member = new V3Member();
    const client = member.open();
    const notified = { progressNotify: true };
    await client.request(
      create("/a", notified),
      create("/b", notified),
      create("/b"),
      create("/b", { ...notified, startRevision: 9 }),
    );
    member.put("/a");
    expect(await client.next()).toBe("0@1 +/a");
    member.clock.advance(5_000);
    expect(await client.next()).toBe("1@1");
    member.clock.advance(5_000);
    client.send({ cancelRequest: { watchId: 3n } });
    expect((await client.sync()).map(brief)).toEqual(["0@1", "1@1", "3@1 canceled"]);
  });

  test("is withheld until the member has the revision after which a watch has resumed", async () => {
    const member = new V3Member();
    const client = member.open();
    await client.request(create("/a"), create("/a", { startRevision: 3 }));
    member.put("/b");
    client.send(PROGRESS, PROGRESS);
    expect(await client.request(create("/a"))).toEqual(["2@1 created"]);
    member.put("/b");
    expect(await client.request(PROGRESS)).toEqual(["-1@2"]);
  });

  test("does not notify a watch of a revision whose event it has not sent yet", async () => {
    const member = new V3Member();
    const client = member.open();
    // The call serves one watch per turn, so the second still lags when the notifications are due.
    await client.request(...times(2, () => create("/a", { progressNotify: true })));
    member.put("/a");
    member.clock.advance(5_000);
    expect((await client.sync()).map(brief)).toEqual(["0@1 +/a", "1@1 +/a"]);
  });
});

describe("lost history", () => {
  test("compacts a stalled watch whose event is evicted, but not one on quiet keys", async () => {
    const member = new V3Member(0);
    member.store.limitHistory(100_000);
    const client = member.open();
    await client.request(create("/d/busy"), create(prefix("/d/quiet")));
    times(2, () => member.put("/d/busy"));
    member.fill("/d", 3_000);
    const revision = member.put("/d/quiet");
    const { startIndex } = member.store.changes;
    expect(client.call.retainedBytes).toBe(0);
    expect((await client.sync()).map(brief)).toEqual([
      `0@0 canceled compacted=${startIndex}`,
      `1@${revision} +/d/quiet`,
    ]);
    client.send(...[2, 0].map((lost) => create(prefix("/d/"), { startRevision: startIndex - lost })));
    expect((await client.sync()).filter(({ canceled }) => canceled).map(brief)).toEqual([
      `2@0 canceled compacted=${startIndex}`,
    ]);
  });

  test("compacts only the watch whose large value the log has dropped", async () => {
    const member = new V3Member(1_000_000);
    const client = member.open();
    await client.request(create("/large"), create("/small"));
    const revision = member.put("/large", "x".repeat(3_000_000));
    member.put("/small");
    member.fill("/d", 1_100);
    expect((await client.sync()).map(brief)).toEqual([
      `0@0 canceled compacted=${revision + 1}`,
      "1@2 +/small",
    ]);
  });

  test.each([
    [10, 20, "0@11 +/a"],
    [10, 2_000, "0@11 +/a"],
    [11, 2_000, "0@0 canceled compacted=1013"],
    [0, 0, "0@0 canceled compacted=2"],
  ])("delivers or compacts after a snapshot with %i + 1 + %i changes", async (before, after, expected) => {
    // The leader's change log, and so its snapshot, has only the last 1,000 events.
    const [member, leader] = [new V3Member(), new V3Member(0)];
    member.fill("/d", 10);
    leader.fill("/d", before);
    leader.put("/a");
    leader.fill("/e", after);
    const client = member.open();
    await client.request(create("/a"));
    const next = client.next();
    member.restore(leader);
    expect(await next).toBe(expected);
  });
});

describe("permissions", () => {
  test.each(["entry", "snapshot"])(
    "sends no event from after a revocation by %s, even while the check is pending",
    async (source) => {
      const [member, leader] = [new V3Member(), new V3Member()];
      const writer = source === "entry" ? member : leader;
      const authorize = async () => {
        const isRevoked = member.store.peekNode("/2/roles/app") !== null;
        await iterations(5);
        return ({ key }: { key: string }) => (isRevoked && key === "/secret" ? "denied" : null);
      };
      const client = member.open({ authorize });
      await client.request(create("/secret"), create("/open"));
      const next = client.next();
      for (const { store } of [member, leader]) store.set("/2/users/other", FILE);
      await iterations(2);
      writer.store.set("/2/roles/app", FILE);
      writer.put(["/secret", "/open"]);
      if (writer === leader) member.restore(leader);
      expect([await next, await client.next()]).toEqual(["0@4 canceled denied", "1@4 +/open"]);
    },
  );
});

describe("outages", () => {
  test("fails only the calls that require a leader, and all of them at shutdown", async () => {
    const member = new V3Member();
    const [strict, lenient] = [member.open({ requiresLeader: true }), member.open()];
    for (const client of [strict, lenient]) await client.request(create("/a", { progressNotify: true }));
    member.currentOutage = "no-leader";
    member.clock.advance(250);
    await expect(strict.next()).rejects.toMatchObject({
      status: GrpcStatus.Unavailable,
      message: "etcdserver: no leader",
    });
    expect(await lenient.request(PROGRESS)).toEqual(["-1@0"]);

    const next = lenient.next();
    member.watches.stop();
    for (const failed of [next, member.open().next()])
      await expect(failed).rejects.toMatchObject({ status: GrpcStatus.Unavailable });
    await iterations(3);
    expect([member.metrics.v3Watches, member.clock.timerCount, member.store.changes.listeners.size]).toEqual([
      0, 0, 0,
    ]);
  });
});

describe("cost", () => {
  const COUNT = 3_000;

  test("a write notifies only the ranges that it touches, and each once per revision", async () => {
    const member = new V3Member();
    await member.open().request(...times(COUNT, (at) => create(prefix(nameOf(at)))), create(prefix("/e/")));
    const matched = vi.spyOn(RangeFeed.prototype, "matched");
    onTestFinished(() => matched.mockRestore());
    member.put(`${nameOf(5)}x`);
    member.put(times(100, (at) => `/e/${at}`));
    expect(matched).toHaveBeenCalledTimes(2);
  });

  test("encodes a change once for watches of different ranges, and sends it over several iterations", async () => {
    const member = new V3Member();
    const event = vi.fn<typeof GRPC_WATCH_CODEC.event>((value) => GRPC_WATCH_CODEC.event(value));
    const client = member.open({ codec: { ...GRPC_WATCH_CODEC, event } });
    await client.request(...times(COUNT, (at) => create({ key: nameOf(at), rangeEnd: "\0" })));
    member.put("z");
    expect(await iterationsOf(client.take(COUNT))).toBeGreaterThan(3);
    expect(event).toHaveBeenCalledOnce();
  });

  test.each(["recursive delete", "transaction"])(
    "sends a large %s in slices, and each watch its own part",
    async (kind) => {
      const member = new V3Member();
      const names = times(3 * COUNT, nameOf);
      if (kind !== "transaction") member.put(names);
      const [all, single] = [member.open(), member.open()];
      await all.request(create(prefix("/d/")));
      await single.request(...names.slice(-200).map((name) => create(name)));
      if (kind === "transaction") member.put(names);
      else member.delete("/d");

      const responses = all.take(1);
      expect(await iterationsOf(responses)).toBeGreaterThan(10);
      expect((await responses)[0]!.events.map(({ kv }) => kv.key)).toEqual(
        kind === "transaction" ? names : names.toSorted(),
      );
      const own = (await single.sync()).toSorted((a, b) => Number(a.watchId - b.watchId));
      expect(own.map(({ events }) => events.map(({ kv }) => kv.key).join())).toEqual(names.slice(-200));
    },
  );
});
