import { once } from "node:events";
import type { Logger } from "@kv/server";
import { expect, test, vi } from "vitest";
import type { RangeRequest, RangeResponse, WatchEvent, WatchResponse } from "./etcd/messages.ts";
import { Follower, type FollowerDeps } from "./follower.ts";
import { Gate } from "./gate.ts";
import { Layout } from "./layout.ts";
import { Mirror } from "./mirror.ts";
import { Progress } from "./progress.ts";
import { Refusals } from "./refusals.ts";

const ignore = (): void => undefined;
const logger: Logger = {
  debug: ignore,
  info: ignore,
  notice: ignore,
  warn: ignore,
  error: ignore,
  child: () => logger,
};

const LOADED_AT = 5;
const QUIET_UNTIL = 70;
const KEY = Buffer.from("/a");

function answer(revision: number, more: Partial<WatchResponse> = {}): WatchResponse {
  const header = { revision, raftTerm: 1 };
  return {
    header,
    created: false,
    canceled: false,
    compactRevision: 0,
    cancelReason: "",
    events: [],
    ...more,
  };
}

function newFollower(
  client: FollowerDeps["client"],
  progress: Progress,
  warn: (message: string) => void = ignore,
  mirror: Mirror = new Mirror(new Layout(""), progress, () => 0n),
): Follower {
  const layout = new Layout("");
  const gate = new Gate({ timeoutMs: 1, isWaitedFor: () => true, onStill: ignore, onSwitch: ignore });
  const refusals = new Refusals(logger);
  return new Follower({ client, layout, mirror, gate, progress, refusals, logger: { ...logger, warn } });
}

test.each([
  ["goes on when etcd has compacted changes of others alone", QUIET_UNTIL, 0],
  ["reads everything anew when there may have been others", QUIET_UNTIL + 1, 1],
])("a watch that was cut off %s", async (_what, compactRevision, expected) => {
  const progress = new Progress(1_000);
  const warnings: string[] = [];
  let watchCount = 0;
  const client = {
    clusterChanges: 0,
    range: (): Promise<RangeResponse> =>
      Promise.resolve({ header: { revision: LOADED_AT, raftTerm: 1 }, kvs: [], more: false, count: 0 }),
    async *watch(_range: unknown, startRevision: number): AsyncGenerator<WatchResponse, void, void> {
      watchCount++;
      // The head of a watch says where etcd is, and not that all changes up to there have come.
      yield answer(QUIET_UNTIL + 9, { created: true });
      if (watchCount === 1) yield answer(QUIET_UNTIL);
      else if (startRevision < compactRevision && watchCount === 2)
        yield answer(QUIET_UNTIL + 9, { canceled: true, compactRevision });
      else follower.close();
    },
  };
  const follower = newFollower(client, progress, (message) => void warnings.push(message));
  await follower.load({ hasHistory: true });

  await follower.run();

  expect(warnings.filter((message) => message.includes("reading everything anew"))).toHaveLength(expected);
  expect(watchCount).toBe(3);
  progress.stop();
});

test.each([
  ["far behind reads everything anew", 30_000, 29_000],
  ["a little behind has etcd repeat what it has missed", 3_000, LOADED_AT + 1_001],
])("a gateway that is %s", async (_what, revision, seen) => {
  const progress = new Progress(1_000);
  const starts: number[] = [];
  let isWatchedOn = false;
  const client = {
    clusterChanges: 0,
    range: ({ key, revision: at = 0 }: RangeRequest): Promise<RangeResponse> => {
      const header = { revision: starts.length === 0 ? LOADED_AT : revision, raftTerm: 1 };
      const kvs = Buffer.from(key).equals(KEY) ? [putAt(at).kv] : [];
      return Promise.resolve({ header, kvs, more: false, count: 0 });
    },
    async *watch(_range: unknown, startRevision: number): AsyncGenerator<WatchResponse, void, void> {
      starts.push(startRevision);
      yield answer(revision, { created: true });
      if (starts.length > 1) {
        follower.close();
        return;
      }
      yield answer(startRevision, { events: [putAt(startRevision)] });
      const missed = Array.from({ length: 1_000 }, (_, at) => putAt(startRevision + 1 + at));
      yield answer(revision, { events: missed });
      isWatchedOn = true;
    },
  };
  const follower = newFollower(client, progress);
  await follower.load({ hasHistory: false });

  await follower.run();

  expect(starts).toStrictEqual([LOADED_AT + 1, seen + 1]);
  expect(isWatchedOn).toBe(seen < 29_000); // else etcd would go on looking
  progress.stop();
});

test("what comes after a long time of reading is followed to its end, also where etcd had to wait for this gateway", async () => {
  const progress = new Progress(1_000);
  const revision = 40_000;
  let watchCount = 0;
  const client = {
    clusterChanges: 0,
    range: (): Promise<RangeResponse> =>
      Promise.resolve({ header: { revision: LOADED_AT, raftTerm: 1 }, kvs: [], more: false, count: 0 }),
    async *watch(_range: unknown, startRevision: number): AsyncGenerator<WatchResponse, void, void> {
      watchCount++;
      yield answer(revision, { created: true });
      yield answer(startRevision + 999, { events: putsFrom(startRevision) }); // with its own end as that of etcd
      yield answer(revision, { events: putsFrom(startRevision + 1_000) });
      follower.close();
    },
  };
  const follower = newFollower(client, progress);
  await follower.load({ hasHistory: false });

  await follower.run();

  expect([watchCount, progress.revision]).toStrictEqual([1, LOADED_AT + 2_000]);
  progress.stop();
});

test.each([
  ["with an id of its own", { clusterChanges: 1 }],
  ["with the old id", { raftTerm: 2 }],
  ["with the old id and term, and another value", { value: Buffer.from("right") }],
])("a restored cluster %s is read anew, also where as much was written since", async (_what, restored) => {
  const progress = new Progress(1_000);
  const warnings: string[] = [];
  let now = { clusterChanges: 0, raftTerm: 3, value: KEY };
  let watchCount = 0;
  const change = (): WatchEvent => ({
    isDelete: false,
    kv: { ...putAt(LOADED_AT + 1).kv, value: now.value },
  });
  const client = {
    get clusterChanges(): number {
      return now.clusterChanges;
    },
    range: ({ key }: RangeRequest): Promise<RangeResponse> => {
      const kvs = Buffer.from(key).equals(KEY) ? [change().kv] : [];
      return Promise.resolve({
        header: { revision: LOADED_AT + Math.min(watchCount, 1), raftTerm: now.raftTerm },
        kvs,
        more: false,
        count: 0,
      });
    },
    async *watch(): AsyncGenerator<WatchResponse, void, void> {
      watchCount++;
      const header = { revision: LOADED_AT + 1, raftTerm: now.raftTerm };
      yield answer(0, { created: true, header });
      if (watchCount === 1) {
        yield answer(0, { header, events: [change()] });
        now = { ...now, ...restored };
      } else follower.close();
    },
  };
  const mirror = new Mirror(new Layout(""), progress, () => 0n);
  const follower = newFollower(client, progress, (message) => void warnings.push(message), mirror);
  await follower.load({ hasHistory: false });
  const watcher = mirror.watch("/1", { recursive: true, stream: true, since: 0 });

  await follower.run();

  expect(warnings.filter((message) => message.includes("has gone back"))).toHaveLength(1);
  expect(watcher.ended).toBe(true);
  progress.stop();
});

test("changes from before the beginning of a watch are not applied again", async () => {
  const progress = new Progress(1_000);
  const client = {
    clusterChanges: 0,
    range: (): Promise<RangeResponse> =>
      Promise.resolve({ header: { revision: LOADED_AT, raftTerm: 1 }, kvs: [], more: false, count: 0 }),
    async *watch(): AsyncGenerator<WatchResponse, void, void> {
      yield answer(2, { created: true });
      yield answer(9, { events: [putAt(3)] });
      yield answer(9, { events: [putAt(LOADED_AT), putAt(LOADED_AT + 1)] });
      follower.close();
    },
  };
  const mirror = new Mirror(new Layout(""), progress, () => 0n);
  const apply = vi.spyOn(mirror, "apply");
  const follower = newFollower(client, progress, ignore, mirror);
  await follower.load({ hasHistory: false });

  await follower.run();

  expect(apply.mock.calls.map(([revision]) => revision)).toStrictEqual([LOADED_AT + 1]);
  progress.stop();
});

test.each([
  ["the event of a write never comes", (progress: Progress) => progress.eventAt(LOADED_AT + 1)],
  ["a write has a revision that was long ago", (progress: Progress) => progress.eventAt(LOADED_AT - 1)],
  ["what has made a condition fail never comes", (progress: Progress) => progress.after(LOADED_AT)],
])("a watch is opened anew when %s, but not again at once", async (_what, wait) => {
  const progress = new Progress(1);
  const warnings: string[] = [];
  const client = silentEtcd();
  const follower = newFollower(client, progress, (message) => void warnings.push(message));
  await follower.load({ hasHistory: false });
  const running = follower.run();
  const write = async (): Promise<unknown> => {
    await vi.waitUntil(() => follower.isAlive, 20_000);
    progress.takeOff();
    return wait(progress);
  };

  await expect(write()).rejects.toMatchObject({ errorCode: 300 });
  await expect(write()).rejects.toMatchObject({ errorCode: 300 });

  expect(client.watches.map(({ signal }) => signal.aborted)).toStrictEqual([true, false]);
  expect(warnings).toStrictEqual([expect.stringContaining("does not bring what was written")]);
  follower.close();
  await running;
  progress.stop();
});

test("but not while an answer is arriving, as on a slow line", async () => {
  const progress = new Progress(1);
  const client = silentEtcd();
  const warn = vi.fn();
  const follower = newFollower(client, progress, warn);
  await follower.load({ hasHistory: false });
  const running = follower.run();
  await vi.waitUntil(() => follower.isAlive, 20_000);

  const written = progress.eventAt(LOADED_AT + 1);
  client.watches[0]?.onBytes();

  await expect(written).rejects.toMatchObject({ errorCode: 300 });
  expect(warn).not.toHaveBeenCalled();
  follower.close();
  await running;
  progress.stop();
});

/** Begins each watch, and says no more. */
function silentEtcd() {
  const watches: { readonly signal: AbortSignal; readonly onBytes: () => void }[] = [];
  return {
    watches,
    clusterChanges: 0,
    range: (): Promise<RangeResponse> =>
      Promise.resolve({ header: { revision: LOADED_AT, raftTerm: 1 }, kvs: [], more: false, count: 0 }),
    async *watch(
      _range: unknown,
      _start: number,
      signal: AbortSignal,
      onBytes = ignore,
    ): AsyncGenerator<WatchResponse, void, void> {
      watches.push({ signal, onBytes });
      yield answer(LOADED_AT, { created: true });
      await once(signal, "abort");
    },
  };
}

function putsFrom(revision: number): WatchEvent[] {
  return Array.from({ length: 1_000 }, (_, at) => putAt(revision + at));
}

function putAt(revision: number): WatchEvent {
  const kv = { key: KEY, value: KEY, createRevision: 1, modRevision: revision, lease: 0n };
  return { isDelete: false, kv };
}
