import { createReadStream } from "node:fs";
import { cp } from "node:fs/promises";
import { join } from "node:path";
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { Store } from "@kv/store";
import { nodeFileSystem } from "@kv/wal";
import { expect, test, vi } from "vitest";
import { systemClock } from "../../runtime/clock.ts";
import type { ServerConfig } from "../../config/config.ts";
import { encodeBackup } from "../../maintenance/backup-format.ts";
import { restoreBackup, restoreWith } from "../../datadir/restore.ts";
import { newRequest } from "../../entries/v2/request.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";
import { createServer } from "../../server.ts";
import { ManualClock, memberConfig, startSingle, temporaryDirectory } from "../../../test/support/server.ts";
import { INDEX_BUMP, indexFloorAt, markShortScale } from "./index-floor.ts";

const BACKUP = join(import.meta.dirname, "../../../fixtures/4eaf3b2b/level-1/kv.backup");
const NOW_MS = Date.UTC(2030, 0, 1);
const FLOOR = 315_619_200_000_000;
const SHORT_FLOOR = FLOOR / 10;

/** Runs a member at a wall clock time until it is ready. Publishing its attributes takes one index. */
async function run(dataDir: string, unixMs: number, options: Partial<ServerConfig> = {}) {
  const clock = new ManualClock();
  vi.spyOn(clock, "unixMs").mockReturnValue(unixMs);
  vi.spyOn(clock, "unixNanos").mockReturnValue(BigInt(unixMs) * 1_000_000n);
  const { server, lines } = await startSingle(memberConfig(dataDir, options), clock);
  await using _ = server;
  const watch = () => server.do({ ...newRequest("GET", "/1/a"), wait: true, since: 1_000 });
  return { index: server.etcdIndex, epoch: server.recoveryEpoch, output: lines.join("\n"), watch };
}

test("restores of a backup that was taken just after a recovery start at different indexes", async () => {
  const store = new Store({ now: () => 0n });
  store.skipTo(FLOOR);
  const time = new Date(NOW_MS + 1_000).toISOString();
  const header = { level: 3, clusterId: "c1", raftIndex: 40, raftTerm: 3, index: FLOOR, time };
  for (const seconds of [2, 3]) {
    await using directory = await temporaryDirectory();
    const backup = encodeBackup(header, store.freeze().encode({ pause: async () => {} }));
    const clock = { ...systemClock, unixMs: () => NOW_MS + seconds * 1_000 };
    await restoreWith(
      backup,
      { dataDir: directory.path },
      { fileSystem: nodeFileSystem, clock, random: () => 0 },
    );
    expect((await run(directory.path, NOW_MS + seconds * 1_000)).index).toBe(FLOOR + seconds * 1e6 + 1);
    const epoch = FLOOR + seconds * 1e6;
    expect(await run(directory.path, NOW_MS + 60_000)).toMatchObject({ index: epoch + 2, epoch });
  }
});

test.for([{ bumpIndex: INDEX_BUMP }, { level: 0 }])("a restore with %o sets no floor", async (options) => {
  await using directory = await temporaryDirectory();
  const { index, backup } = await restoreBackup(createReadStream(BACKUP), {
    dataDir: directory.path,
    ...options,
  });
  expect(index).toBe(backup.index + INDEX_BUMP);
  expect((await run(directory.path, NOW_MS)).index).toBeLessThan(index + 10);
});

test.for([false, true])(
  "level 0 data gets the floor if it is recovered with auto (forced: %s)",
  async (forceNewCluster) => {
    await using directory = await temporaryDirectory();
    await restoreBackup(createReadStream(BACKUP), { dataDir: directory.path, level: 0 });
    const auto = { ...memberConfig(directory.path), initialClusterState: "auto", featureLevel: 3 } as const;
    const clock = new ManualClock();
    vi.spyOn(clock, "unixNanos").mockReturnValue(BigInt(NOW_MS) * 1_000_000n);

    await (
      await createServer({ ...auto, forceNewCluster }, { clock, logger: silentLogger, onWaiting() {} })
    ).close();

    expect((await run(directory.path, NOW_MS + 60_000)).index).toBeCloseTo(FLOOR, -1);
  },
);

test("members that are restored with different clocks get the same index and cluster ID", async () => {
  await using directory = await temporaryDirectory();
  const initialCluster = "a=http://127.0.0.1:1,b=http://127.0.0.1:2";
  const restore = (name: string, unixMs: number) =>
    restoreWith(
      createReadStream(BACKUP),
      { dataDir: join(directory.path, name), name, initialCluster },
      { fileSystem: nodeFileSystem, clock: { ...systemClock, unixMs: () => unixMs }, random: () => 0 },
    );
  const { index, clusterId } = await restore("a", 0);
  expect(await restore("b", NOW_MS)).toMatchObject({ index, clusterId });
});

test("each forced start raises the index, and a restart keeps it", async () => {
  await using directory = await temporaryDirectory();
  const [original, copy] = [join(directory.path, "original"), join(directory.path, "copy")];
  await run(original, NOW_MS, { featureLevel: 3 });
  await cp(original, copy, { recursive: true });
  for (const [seconds, dataDir] of [original, original, copy].entries()) {
    const { index, watch } = await run(dataDir, NOW_MS + seconds * 1_000, { forceNewCluster: true });
    expect(index).toBe(SHORT_FLOOR + seconds * 1e5 + 1);
    expect(watch).toThrow(expect.objectContaining({ errorCode: 401 }));
    expect((await run(dataDir, NOW_MS)).index).toBe(index + 1);
  }
});

test("a new cluster keeps the short scale through restarts, an upgrade and repeated restores", async () => {
  await using directory = await temporaryDirectory();
  let dataDir = join(directory.path, "new");
  expect((await run(dataDir, NOW_MS)).index).toBe(3);
  for (const seconds of [1, 2]) {
    await using server = (await startSingle(memberConfig(dataDir))).server;
    await server.raiseFeatureLevel(3);
    dataDir = join(directory.path, String(seconds));
    const clock = { ...systemClock, unixMs: () => NOW_MS + seconds * 1_000 };
    const backup = Readable.from([await buffer(server.maintenance.openBackup({ record: false }))]);
    const { index } = await restoreWith(
      backup,
      { dataDir },
      { fileSystem: nodeFileSystem, clock, random: () => 0 },
    );
    expect(index).toBe(SHORT_FLOOR + seconds * 1e5);
  }
});

test.for([
  ["this member", FLOOR],
  ["another member", SHORT_FLOOR],
] as const)(
  "the scale changes only if no member has the mark, after an older release has run as %s",
  async ([which, floor]) => {
    await using directory = await temporaryDirectory();
    {
      await using server = (await startSingle(memberConfig(directory.path, { featureLevel: 3 }))).server;
      const { id } =
        which === "this member"
          ? server
          : await server.maintenance.addLearner(["http://127.0.0.1:3"], { autoPromote: false });
      await server.do({ ...newRequest("PUT", `/0/members/${id}/attributes`), val: '{"name":"main"}' });
    }
    await run(directory.path, NOW_MS);
    expect((await run(directory.path, NOW_MS, { forceNewCluster: true })).index).toBe(floor + 1);
  },
);

test("an older backup keeps the long scale, although its restore drops all attributes", async () => {
  await using directory = await temporaryDirectory();
  await restoreBackup(createReadStream(BACKUP), { dataDir: directory.path, bumpIndex: 0 });
  await run(directory.path, NOW_MS);
  expect((await run(directory.path, NOW_MS, { forceNewCluster: true })).index).toBe(FLOOR + 1);
});

test("an index on the long scale overrides the mark", () => {
  const store = new Store({ now: () => 0n });
  markShortScale(store);
  expect(indexFloorAt(store, NOW_MS)).toBe(SHORT_FLOOR);
  store.skipTo(FLOOR - 1e9);
  expect(indexFloorAt(store, NOW_MS)).toBe(FLOOR);
});

test("a forced start at level 0 keeps the index", async () => {
  await using directory = await temporaryDirectory();
  const { index } = await run(directory.path, NOW_MS);
  expect((await run(directory.path, NOW_MS, { forceNewCluster: true })).index).toBe(index + 1);
});

test.for([1971, 2250])("a clock in %i leads to a fixed bump and a warning", async (year) => {
  await using directory = await temporaryDirectory();
  const before = await run(directory.path, NOW_MS, { featureLevel: 3 });
  const { index, output } = await run(directory.path, Date.UTC(year, 0), { forceNewCluster: true });
  expect(index).toBe(before.index + INDEX_BUMP + 2); // the mark and the attributes
  expect(output).toContain("index-ahead-of-clock");
});

test("a forced start that is interrupted before its snapshot changes nothing", async () => {
  await using directory = await temporaryDirectory();
  const before = await run(directory.path, NOW_MS, { featureLevel: 3 });
  const fileSystem = { ...nodeFileSystem, rename: () => Promise.reject(new Error("power loss")) };
  const config = memberConfig(directory.path, { forceNewCluster: true });
  const interrupt = () =>
    expect(createServer(config, { fileSystem, logger: silentLogger })).rejects.toThrow(/snap/);
  await interrupt();
  for (const count of [1, 2]) expect((await run(directory.path, NOW_MS)).index).toBe(before.index + count);
  await interrupt();
  expect((await run(directory.path, NOW_MS, { forceNewCluster: true })).index).toBe(SHORT_FLOOR + 1);
  expect((await run(directory.path, NOW_MS)).index).toBe(SHORT_FLOOR + 2);
});
