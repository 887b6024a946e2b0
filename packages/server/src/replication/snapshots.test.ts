import { EntryType, RaftError } from "@kv/raft";
import { Store, type FrozenStore } from "@kv/store";
import { expect, test } from "vitest";
import { Snapshots } from "./snapshots.ts";

const CONF_STATE = { voters: [], learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false };

/** Applies entries of `data` one at a time and returns the number of entries between snapshots. */
async function intervals(
  stateBytes: number,
  snapshotCount: number,
  entries: number,
  data: Uint8Array | null = null,
  logLimitBytes: number = Number.POSITIVE_INFINITY,
  savedEventCount: number = 0,
  origin: "disk" | "leader" = "disk",
): Promise<number[]> {
  const taken: number[] = [];
  const frozen = {
    close: () => {},
    // eslint-disable-next-line @typescript-eslint/require-await -- as the real one
    encode: async function* () {
      yield { length: stateBytes }; // only the size matters
    },
  } as unknown as FrozenStore;
  const snapshots = new Snapshots(
    {
      snapshotCount,
      logLimitBytes: () => logLimitBytes,
      retainedLimitBytes: () => Number.POSITIVE_INFINITY,
      logger: { info: () => {} } as never,
      freeze: () => frozen,
      savedEventCount: () => savedEventCount,
      confState: () => CONF_STATE,
      save: async (index, _, state) => {
        taken.push(index);
        for await (const chunk of state) expect(chunk.length).toBe(stateBytes);
      },
      now: () => 0,
      yieldLoop: () => Promise.resolve(),
      onFatal: (error) => expect.fail(String(error)),
    },
    0,
    origin === "disk" ? stateBytes : 0,
  );
  if (origin === "leader") snapshots.received(0, stateBytes);
  for (let index = 1; index <= entries; index++) {
    snapshots.logged([{ type: EntryType.Normal, term: 1, index, data }]);
    snapshots.applied(index);
    await snapshots.settle();
  }
  return taken.map((index, at) => index - (taken[at - 1] ?? 0));
}

test("snapshots a small store every snapshotCount entries", async () => {
  expect(await intervals(100_000, 100, 350)).toEqual([101, 101, 101]);
});

test("snapshots a large store less often", async () => {
  expect(await intervals(2_048 * 300, 100, 700)).toEqual([301, 301]);
});

test("snapshots a store below 32 MiB at least every 10 × snapshotCount entries", async () => {
  expect(await intervals(2_048 * 5_000, 100, 2_100)).toEqual([1_001, 1_001]);
});

test("does not delay the snapshot of a large store if the entries are large", async () => {
  const megabyte = new Uint8Array(1024 * 1024); // shared by all entries
  expect(await intervals(100 * 1024 * 1024, 20, 140, megabyte)).toEqual([65, 65]);
  expect(await intervals(100 * 1024 * 1024, 80, 170, megabyte)).toEqual([81, 81]);
});

test.each([64, 512, 8_192])("writes 4 bytes per byte of raft log for a store of %i MiB", async (sizeMiB) => {
  const data = new Uint8Array(256 * 1024 - 256); // an entry takes 256 bytes more
  expect(await intervals(sizeMiB * 1024 * 1024, 5, 2 * sizeMiB + 2, data)).toEqual([
    sizeMiB + 1,
    sizeMiB + 1,
  ]);
});

test.each([1, 20, 64, 300])(
  "spaces snapshots of %i MiB alike after a restart and a catch-up",
  async (sizeMiB) => {
    const after = (origin: "disk" | "leader") =>
      intervals(sizeMiB * 1024 * 1024, 5, 400, new Uint8Array(256 * 1024), Infinity, 0, origin);
    expect(await after("leader")).toEqual(await after("disk"));
  },
);

test("a large store does not wait beyond the raft log's memory limit", async () => {
  expect(await intervals(2 ** 30, 5, 25, new Uint8Array(100_000), 2_000_000)).toEqual([10, 10]);
});

test("a snapshot is taken when the raft log reaches half of its memory limit", async () => {
  expect(await intervals(1_000, 10_000, 25, new Uint8Array(100_000), 2_000_000)).toEqual([10, 10]);
});

const intervalsWith = (eventCount: number) => intervals(1_000, 100, 1_100, null, Infinity, eventCount);

test("a long change log postpones a snapshot, but not beyond 10 × snapshotCount entries", async () => {
  expect((await intervalsWith(16_000))[0]).toBe(101);
  expect(await intervalsWith(16_634)).toEqual([500, 500]);
  expect(await intervalsWith(70_000)).toEqual([1_001]);
});

test("waits instead of failing while the node restores a snapshot from the leader", async () => {
  const codes = ["E_BUSY", "E_BUSY", "E_SNAP_OUT_OF_DATE"] as const;
  const failures: unknown[] = [];
  let saveCount = 0;
  const snapshots = new Snapshots(
    {
      snapshotCount: 1,
      logLimitBytes: () => Number.POSITIVE_INFINITY,
      retainedLimitBytes: () => Number.POSITIVE_INFINITY,
      logger: { info: () => {} } as never,
      freeze: () => new Store({ now: () => 0n }).freeze(),
      confState: () => CONF_STATE,
      save: () => Promise.reject(new RaftError(codes[saveCount++]!, "rejected")),
      now: () => 0,
      yieldLoop: () => Promise.resolve(),
      onFatal: (error) => failures.push(error),
    },
    0,
    0,
  );

  snapshots.applied(100);
  await snapshots.settle();

  expect({ saveCount, failures }).toEqual({ saveCount: 3, failures: [] });
});

test("large entries wait while a snapshot is in progress and the raft log is at its memory limit", async () => {
  const saved = Promise.withResolvers<void>();
  const kept: number[] = [];
  const snapshots = new Snapshots(
    {
      snapshotCount: 10_000,
      logLimitBytes: () => 1_000_000,
      retainedLimitBytes: () => Number.POSITIVE_INFINITY,
      logger: { info: () => {} } as never,
      freeze: () => ({ close: () => {} }) as FrozenStore,
      confState: () => CONF_STATE,
      save: (_index, _confState, _state, { keepBytes }) => {
        kept.push(keepBytes);
        return saved.promise;
      },
      now: () => 0,
      yieldLoop: () => Promise.resolve(),
      onFatal: (error) => expect.fail(String(error)),
    },
    0,
    0,
  );
  const entry = { type: EntryType.Normal, term: 1, index: 1, data: new Uint8Array(600_000) };
  snapshots.logged([entry]);
  snapshots.applied(1);
  expect(snapshots.mustDelay(600_000)).toBe(false);

  snapshots.logged([entry]);
  expect([snapshots.mustDelay(100), snapshots.mustDelayEntries([entry])]).toEqual([false, true]);

  saved.resolve();
  await snapshots.settle();
  expect(snapshots.mustDelay(600_000)).toBe(false);
  expect(kept).toEqual([250_000]);
});

test("large entries wait while a snapshot keeps too much stale data alive", async () => {
  const saved = Promise.withResolvers<void>();
  const frozen = { close: () => {}, retainedBytes: 5_000 };
  const snapshots = new Snapshots(
    {
      snapshotCount: 1,
      logLimitBytes: () => Number.POSITIVE_INFINITY,
      retainedLimitBytes: () => 5_000,
      logger: { info: () => {} } as never,
      freeze: () => frozen as FrozenStore,
      confState: () => CONF_STATE,
      save: () => saved.promise,
      now: () => 0,
      yieldLoop: () => Promise.resolve(),
      onFatal: (error) => expect.fail(String(error)),
    },
    0,
    0,
  );
  snapshots.applied(2);
  expect(snapshots.mustDelay(2_000)).toBe(false);

  frozen.retainedBytes++;
  expect([snapshots.mustDelay(100), snapshots.mustDelay(2_000)]).toEqual([false, true]);

  saved.resolve();
  await snapshots.settle();
  expect(snapshots.mustDelay(2_000)).toBe(false);
});

/** Snapshots 2,000 keys on a slow clock. `onSleep` runs during each sleep, and may return its duration. */
async function countSleeps(onSleep: (snapshots: Snapshots) => unknown, position = 0): Promise<number> {
  const store = new Store({ now: () => 0n });
  const set = (n: number, value: string) =>
    store.set(`/k${n}`, { value, dir: false, expiration: null, refresh: false });
  for (let n = 0; n < 2_000; n++) set(n, "v");
  const expected = Buffer.concat([...store.freeze().slices()].filter((chunk) => chunk !== null));
  const saved = Promise.withResolvers<Buffer>();
  let [nowMs, sleeps] = [0, 0];
  const snapshots = new Snapshots(
    {
      snapshotCount: 1,
      logLimitBytes: () => 100_000_000,
      retainedLimitBytes: () => Number.POSITIVE_INFINITY,
      logger: { info: () => {} } as never,
      freeze: () => store.freeze(),
      confState: () => CONF_STATE,
      async save(_index, _confState, state) {
        const chunks = [];
        for await (const chunk of state) chunks.push(chunk.slice());
        saved.resolve(Buffer.concat(chunks));
      },
      now: () => ++nowMs,
      yieldLoop: () => Promise.resolve(),
      position: () => position,
      sleep: async (delayMs) => {
        set(sleeps++, "later");
        nowMs += Number(onSleep(snapshots) ?? 0) + delayMs;
      },
      onFatal: saved.reject,
    },
    0,
    0,
  );
  snapshots.applied(2);
  expect((await saved.promise).equals(expected)).toBe(true);
  return sleeps;
}

test("a snapshot sleeps between short slices", async () => {
  expect(await countSleeps(() => 0)).toBeGreaterThan(60);
});

test("a later member waits before it encodes the state that it froze", async () => {
  expect(await countSleeps(() => 0, 2)).toBeGreaterThan((await countSleeps(() => 0)) + 20);
});

test.for<[string, (snapshots: Snapshots) => unknown]>([
  ["it has taken 2 s", () => 2_000],
  ["the next one is approaching", (snapshots) => snapshots.applied(3)],
  ["the member stops", (snapshots) => void snapshots.settle()],
  [
    "the raft log grows quickly",
    (snapshots) =>
      void snapshots.logged([{ type: EntryType.Normal, term: 1, index: 3, data: new Uint8Array(1e6) }]),
  ],
])("a snapshot continues at full speed if %s", async ([, onSleep]) => {
  expect([await countSleeps(onSleep), await countSleeps(onSleep, 2)]).toEqual([1, 1]);
});
