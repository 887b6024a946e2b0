import { once } from "node:events";
import type { Logger } from "@kv/server";
import { expect, onTestFinished, test, vi } from "vitest";
import type {
  RangeRequest,
  RangeResponse,
  TxnResponse,
  WatchEvent,
  WatchRange,
  WatchResponse,
} from "../etcd/messages.ts";
import { MirrorWatcher, type MirrorWatcherDeps } from "./watcher.ts";
import { RpcError, RpcStatus } from "../etcd/errors.ts";
import { Gate } from "../cutover.ts";
import { Layout } from "../layout.ts";
import { Mirror } from "./mirror.ts";
import { RevisionWaiter } from "./revision-waiter.ts";
import { EtcdErrorLog } from "../checks/write-errors.ts";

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

function watchResponse(revision: number, more: Partial<WatchResponse> = {}): WatchResponse {
  const header = { revision, raftTerm: 1 };
  return {
    header,
    created: false,
    canceled: false,
    compactRevision: 0,
    cancelReason: "",
    fragment: false,
    events: [],
    ...more,
  };
}

function newMirrorWatcher(
  client: Omit<MirrorWatcherDeps["client"], "txn">,
  revisions: RevisionWaiter,
  warn: Logger["warn"] = ignore,
  mirror: Mirror = new Mirror(new Layout(""), revisions, () => 0n),
): MirrorWatcher {
  const layout = new Layout("");
  const gate = new Gate({ timeoutMs: 1, isRegistered: () => true, onDrained: ignore, onSwitch: ignore });
  const errorLog = new EtcdErrorLog(logger);
  const txn = async (): Promise<TxnResponse> => ({ ...(await client.range(layout.all)), succeeded: true });
  return new MirrorWatcher({
    client: Object.assign(client, { txn }),
    layout,
    mirror,
    gate,
    revisions,
    errorLog,
    logger: { ...logger, warn },
  });
}

test.each([
  ["resumes if etcd compacted only changes outside its range", QUIET_UNTIL, 0],
  ["reloads if etcd may have compacted changes in its range", QUIET_UNTIL + 1, 1],
])("a disconnected watch %s", async (_what, compactRevision, expected) => {
  const revisions = new RevisionWaiter(1_000);
  const warnings: unknown[] = [];
  let watchCount = 0;
  const client = {
    clusterChanges: 0,
    range: (): Promise<RangeResponse> =>
      Promise.resolve({ header: { revision: LOADED_AT, raftTerm: 1 }, kvs: [], more: false, count: 0 }),
    async *watch(_range: unknown, startRevision: number): AsyncGenerator<WatchResponse, void, void> {
      watchCount++;
      // The header of a watch's first response has etcd's current revision. It does not mean that all events
      // up to it were sent.
      yield watchResponse(QUIET_UNTIL + 9, { created: true });
      if (watchCount === 1) yield watchResponse(QUIET_UNTIL);
      else if (startRevision < compactRevision && watchCount === 2)
        yield watchResponse(QUIET_UNTIL + 9, { canceled: true, compactRevision });
      else mirrorWatcher.close();
    },
  };
  const mirrorWatcher = newMirrorWatcher(
    client,
    revisions,
    (_message, fields) => void warnings.push(fields?.["code"]),
  );
  await mirrorWatcher.load({ hasHistory: true });

  await mirrorWatcher.run();

  expect(warnings.filter((code) => code === "etcd-watch-compacted")).toHaveLength(expected);
  expect(watchCount).toBe(3);
  revisions.stop();
});

test.each([
  ["far behind reloads", 30_000, 29_000],
  ["slightly behind replays the missed events", 3_000, LOADED_AT + 1_001],
])("a gateway that is %s", async (_what, revision, seen) => {
  const revisions = new RevisionWaiter(1_000);
  const starts: number[] = [];
  let isStillWatching = false;
  const client = {
    clusterChanges: 0,
    range: ({ key, revision: at = 0 }: RangeRequest): Promise<RangeResponse> => {
      const header = { revision: starts.length === 0 ? LOADED_AT : revision, raftTerm: 1 };
      const kvs = Buffer.from(key).equals(KEY) ? [putAt(at).kv] : [];
      return Promise.resolve({ header, kvs, more: false, count: 0 });
    },
    async *watch(_range: unknown, startRevision: number): AsyncGenerator<WatchResponse, void, void> {
      starts.push(startRevision);
      yield watchResponse(revision, { created: true });
      if (starts.length > 1) {
        mirrorWatcher.close();
        return;
      }
      yield watchResponse(startRevision, { events: [putAt(startRevision)] });
      const missed = Array.from({ length: 1_000 }, (_, at) => putAt(startRevision + 1 + at));
      yield watchResponse(revision, { events: missed });
      isStillWatching = true;
    },
  };
  const mirrorWatcher = newMirrorWatcher(client, revisions);
  await mirrorWatcher.load({ hasHistory: false });

  await mirrorWatcher.run();

  expect(starts).toStrictEqual([LOADED_AT + 1, seen + 1]);
  expect(isStillWatching).toBe(seen < 29_000); // otherwise etcd would keep scanning
  revisions.stop();
});

test("replays the whole backlog after a slow load, even if etcd had to wait for the gateway", async () => {
  const revisions = new RevisionWaiter(1_000);
  const revision = 40_000;
  let watchCount = 0;
  const client = {
    clusterChanges: 0,
    range: (): Promise<RangeResponse> =>
      Promise.resolve({ header: { revision: LOADED_AT, raftTerm: 1 }, kvs: [], more: false, count: 0 }),
    async *watch(_range: unknown, startRevision: number): AsyncGenerator<WatchResponse, void, void> {
      watchCount++;
      yield watchResponse(revision, { created: true });
      // the header has the batch's last revision
      yield watchResponse(startRevision + 999, { events: putsFrom(startRevision) });
      yield watchResponse(revision, { events: putsFrom(startRevision + 1_000) });
      mirrorWatcher.close();
    },
  };
  const mirrorWatcher = newMirrorWatcher(client, revisions);
  await mirrorWatcher.load({ hasHistory: false });

  await mirrorWatcher.run();

  expect([watchCount, revisions.revision]).toStrictEqual([1, LOADED_AT + 2_000]);
  revisions.stop();
});

test.each([
  ["with a new ID", { clusterChanges: 1 }],
  ["with the same ID", { raftTerm: 2 }],
  ["with the same ID and term but different data", { value: Buffer.from("right") }],
])(
  "reloads from a restored cluster %s, even if it has reached the same revision",
  async (_what, restored) => {
    const revisions = new RevisionWaiter(1_000);
    const warnings: unknown[] = [];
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
        yield watchResponse(0, { created: true, header });
        if (watchCount === 1) {
          yield watchResponse(0, { header, events: [change()] });
          now = { ...now, ...restored };
        } else mirrorWatcher.close();
      },
    };
    const mirror = new Mirror(new Layout(""), revisions, () => 0n);
    const mirrorWatcher = newMirrorWatcher(
      client,
      revisions,
      (_message, fields) => void warnings.push(fields?.["code"]),
      mirror,
    );
    await mirrorWatcher.load({ hasHistory: false });
    const watcher = mirror.watch("/1", { recursive: true, stream: true, since: 0 });

    await mirrorWatcher.run();

    expect(warnings.filter((code) => code === "etcd-restored")).toHaveLength(1);
    expect(watcher.ended).toBe(true);
    revisions.stop();
  },
);

test("ignores events from before the watch's start revision", async () => {
  const revisions = new RevisionWaiter(1_000);
  const client = {
    clusterChanges: 0,
    range: (): Promise<RangeResponse> =>
      Promise.resolve({ header: { revision: LOADED_AT, raftTerm: 1 }, kvs: [], more: false, count: 0 }),
    async *watch(): AsyncGenerator<WatchResponse, void, void> {
      yield watchResponse(2, { created: true });
      yield watchResponse(9, { events: [putAt(3)] });
      yield watchResponse(9, { events: [putAt(LOADED_AT), putAt(LOADED_AT + 1)] });
      mirrorWatcher.close();
    },
  };
  const mirror = new Mirror(new Layout(""), revisions, () => 0n);
  const apply = vi.spyOn(mirror, "apply");
  const mirrorWatcher = newMirrorWatcher(client, revisions, ignore, mirror);
  await mirrorWatcher.load({ hasHistory: false });

  await mirrorWatcher.run();

  expect(apply.mock.calls.map(([revision]) => revision)).toStrictEqual([LOADED_AT + 1]);
  revisions.stop();
});

test.each([
  ["a write's event never arrives", (revisions: RevisionWaiter) => revisions.eventAt(LOADED_AT + 1)],
  [
    "a write commits at an already applied revision",
    (revisions: RevisionWaiter) => revisions.eventAt(LOADED_AT - 1),
  ],
  [
    "the change that failed a compare never arrives",
    (revisions: RevisionWaiter) => revisions.after(LOADED_AT),
  ],
])("restarts the watch, with backoff, if %s", async (_what, wait) => {
  const revisions = new RevisionWaiter(1);
  const warnings: unknown[] = [];
  const client = silentEtcd();
  const mirrorWatcher = newMirrorWatcher(
    client,
    revisions,
    (_message, fields) => void warnings.push(fields?.["code"]),
  );
  await mirrorWatcher.load({ hasHistory: false });
  const running = mirrorWatcher.run();
  const write = async (): Promise<unknown> => {
    await vi.waitUntil(() => mirrorWatcher.isAlive, 20_000);
    revisions.beginWrite();
    return wait(revisions);
  };

  await expect(write()).rejects.toMatchObject({ errorCode: 300 });
  await expect(write()).rejects.toMatchObject({ errorCode: 300 });

  expect(client.watches.map(({ signal }) => signal.aborted)).toStrictEqual([true, false]);
  expect(warnings).toStrictEqual(["etcd-watch-stalled"]);
  mirrorWatcher.close();
  await running;
  revisions.stop();
});

test("does not restart the watch while a response is still arriving", async () => {
  const revisions = new RevisionWaiter(1);
  const client = silentEtcd();
  const warn = vi.fn();
  const mirrorWatcher = newMirrorWatcher(client, revisions, warn);
  await mirrorWatcher.load({ hasHistory: false });
  const running = mirrorWatcher.run();
  await vi.waitUntil(() => mirrorWatcher.isAlive, 20_000);

  const written = revisions.eventAt(LOADED_AT + 1);
  client.watches[0]?.onBytes();

  await expect(written).rejects.toMatchObject({ errorCode: 300 });
  expect(warn).not.toHaveBeenCalled();
  mirrorWatcher.close();
  await running;
  revisions.stop();
});

test("applies a revision that spans fragments once, and not at all if the watch breaks within it", async () => {
  const revisions = new RevisionWaiter(1_000);
  const client = {
    ...silentEtcd(),
    async *watch(): AsyncGenerator<WatchResponse, void, void> {
      yield watchResponse(9, { created: true });
      yield watchResponse(9, { fragment: true, events: [putAt(6), putAt(7)] });
      yield watchResponse(9, { fragment: true, events: [putAt(7)] });
      yield watchResponse(9, { events: [putAt(7), putAt(8)] });
      yield watchResponse(9, { fragment: true, events: [putAt(9)] });
      mirrorWatcher.close();
    },
  };
  const mirror = new Mirror(new Layout(""), revisions, () => 0n);
  const apply = vi.spyOn(mirror, "apply");
  const mirrorWatcher = newMirrorWatcher(client, revisions, ignore, mirror);
  await mirrorWatcher.load({ hasHistory: false });

  await mirrorWatcher.run();

  const applied = apply.mock.calls.map(([revision, events]) => `${revision}: ${events.length}`);
  expect(applied).toStrictEqual(["6: 1", "7: 3", "8: 1"]);
  revisions.stop();
});

test("loads the current revision if the history is too large to replay", async () => {
  const revisions = new RevisionWaiter(1_000);
  const [revision, value] = [900, Buffer.alloc(300_000)];
  const starts: number[] = [];
  let sentBytes = 0;
  const client = {
    clusterChanges: 0,
    range: (): Promise<RangeResponse> =>
      Promise.resolve({ header: { revision, raftTerm: 1 }, kvs: [], more: false, count: 0 }),
    async *watch(_range: unknown, start: number): AsyncGenerator<WatchResponse, void, void> {
      starts.push(start);
      yield watchResponse(revision, { created: true });
      for (let at = start; at <= revision; at++) {
        sentBytes += value.length;
        const events = [{ isDelete: false, kv: { ...putAt(at).kv, value } }];
        yield watchResponse(revision, { fragment: at < revision, events });
      }
      mirrorWatcher.close();
    },
  };
  const mirrorWatcher = newMirrorWatcher(client, revisions);
  await mirrorWatcher.load({ hasHistory: true });

  await mirrorWatcher.run();

  expect(starts).toStrictEqual([2, revision + 1]);
  expect(sentBytes).toBeLessThan(20_000_000);
  revisions.stop();
});

test.each([
  ["stops requesting fragments after the replay", true],
  ["loads the current revision if etcd takes too long to build a fragment", false],
])("%s", async (_what, isResponsive) => {
  const intervals = vi.spyOn(globalThis, "setInterval");
  const revisions = new RevisionWaiter(1_000);
  const header = { revision: 900, raftTerm: 1 };
  const watches: unknown[] = [];
  const client = {
    clusterChanges: 0,
    range: (): Promise<RangeResponse> => Promise.resolve({ header, kvs: [], more: false, count: 0 }),
    async *watch({ fragment }: WatchRange, start: number, signal: AbortSignal) {
      if (watches.push([start, fragment]) > 1) {
        mirrorWatcher.close();
        return;
      }
      yield watchResponse(900, { created: true });
      if (isResponsive) yield watchResponse(900, { events: [putAt(900)] });
      const [tick] = intervals.mock.lastCall!;
      for (let i = 0; i < 6; i++) tick();
      if (!signal.aborted) throw new Error("the watch is still open");
    },
  };
  const mirror = new Mirror(new Layout(""), revisions, () => 0n);
  const mirrorWatcher = newMirrorWatcher(client, revisions, ignore, mirror);
  onTestFinished(() => {
    intervals.mockRestore();
    revisions.stop();
  });
  await mirrorWatcher.load({ hasHistory: true });

  await mirrorWatcher.run();

  expect(watches).toStrictEqual([
    [2, true],
    [901, false],
  ]);
  expect(mirror.adoptedCount).toBe(isResponsive ? 1 : 2);
});

test.each(["the gateway", "etcd"])("reloads after a revision that is too large for %s", async (limited) => {
  const revisions = new RevisionWaiter(1_000);
  const header = { revision: LOADED_AT, raftTerm: 1 };
  const starts: number[] = [];
  const client = {
    clusterChanges: 0,
    range: (): Promise<RangeResponse> => Promise.resolve({ header, kvs: [], more: false, count: 0 }),
    async *watch(_range: unknown, start: number): AsyncGenerator<WatchResponse, void, void> {
      if (starts.push(start) > 1) {
        mirrorWatcher.close();
        return;
      }
      header.revision = start;
      if (limited === "etcd")
        throw new RpcError(RpcStatus.ResourceExhausted, "trying to send message larger than max");
      const events = Array.from({ length: 1_000 }, () => putAt(start));
      for (let i = 0; i < 300; i++) yield watchResponse(start, { fragment: true, events });
    },
  };
  const mirrorWatcher = newMirrorWatcher(client, revisions);
  await mirrorWatcher.load({ hasHistory: false });

  await mirrorWatcher.run();

  expect(starts).toStrictEqual([LOADED_AT + 1, LOADED_AT + 2]);
  revisions.stop();
});

/** A fake etcd that confirms each watch and then sends nothing. */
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
      yield watchResponse(LOADED_AT, { created: true });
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
