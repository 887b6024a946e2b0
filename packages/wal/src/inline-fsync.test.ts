import { describe, expect, test } from "vitest";
import { createLog, entriesOf, entryOf, reopen, stateOf } from "../test/support/log.ts";
import { SimulatedDisk } from "../test/support/simulated-disk.ts";
import type { Wal } from "./wal.ts";

/** Enough unbatched saves to enable inline fsync on a fast disk. */
const MANY = 80;

interface Log {
  readonly disk: SimulatedDisk;
  readonly wal: Wal;
  /** The fsync calls made, in order. */
  readonly syncs: string[];
  /** The simulated duration of each fsync. */
  syncMs: number;
  nowMs: number;
}

async function openLog(): Promise<Log> {
  const disk = new SimulatedDisk();
  const clock = { nowMs: 0 };
  const wal = await createLog(disk, { now: () => clock.nowMs });
  const log: Log = Object.assign(clock, { disk, wal, syncs: [], syncMs: 0.2 });
  disk.beforeOperation = (operation) => {
    if (operation !== "datasync" && operation !== "datasyncSync") return;
    log.syncs.push(operation);
    log.nowMs += log.syncMs;
  };
  return log;
}

async function saveUnbatched(log: Log, count: number): Promise<void> {
  for (let n = 0; n < count; n++) {
    await log.wal.save(null, [entryOf(log.wal.lastIndex + 1)], true, { mayBlock: true });
    await log.wal.save(stateOf(log.wal.lastIndex), [], false); // raft then writes the commit index
  }
}

describe("inline fsync", () => {
  test("starts after many fast, unbatched saves", async () => {
    const log = await openLog();

    await saveUnbatched(log, MANY);

    expect(log.syncs[0]).toBe("datasync");
    expect(log.syncs.slice(0, 36)).not.toContain("datasyncSync");
    expect(log.syncs.at(-1)).toBe("datasyncSync");
  });

  test("also writes the commit index that follows it, unless that comes late", async () => {
    const log = await openLog();
    await saveUnbatched(log, MANY);
    log.disk.blockingWriteCount = 0;

    await saveUnbatched(log, 1);
    log.nowMs += 5;
    await log.wal.save(stateOf(MANY + 1), [], false);

    expect(log.disk.blockingWriteCount).toBe(2);
  });

  test("is not used without mayBlock", async () => {
    const log = await openLog();

    for (let n = 1; n <= MANY; n++) await log.wal.save(null, [entryOf(n)], true);

    expect(log.syncs).not.toContain("datasyncSync");
  });

  test("stops after one slow fsync and resumes once the disk is fast again", async () => {
    const log = await openLog();
    await saveUnbatched(log, MANY);
    log.syncMs = 20;
    await saveUnbatched(log, 1);
    log.syncMs = 0.2;
    log.syncs.length = 0;

    await saveUnbatched(log, MANY);

    expect(log.syncs.slice(0, 6)).not.toContain("datasyncSync");
    expect(log.syncs.at(-1)).toBe("datasyncSync");
  });

  test("is never used on a slow disk", async () => {
    const log = await openLog();
    log.syncMs = 3;

    await saveUnbatched(log, 3 * MANY);

    expect(log.syncs).not.toContain("datasyncSync");
  });

  test("is not used for the first saves after a batch", async () => {
    const log = await openLog();
    await saveUnbatched(log, MANY);
    await log.wal.save(null, entriesOf(MANY + 1, MANY + 2), true);
    log.syncs.length = 0;

    await saveUnbatched(log, 9);

    expect(log.syncs).toEqual([...Array.from({ length: 8 }, () => "datasync"), "datasyncSync"]);
  });

  test("makes saves survive a power loss", async () => {
    const log = await openLog();
    await log.wal.save(stateOf(0), [], true);
    await saveUnbatched(log, MANY);

    const { entries } = await reopen(
      log.disk.crash({ keptShare: 0, isSizeKept: false, areNamesKept: false }),
    );

    expect(entries).toEqual(entriesOf(1, MANY));
  });

  test("fails the WAL permanently on an error", async () => {
    const log = await openLog();
    await saveUnbatched(log, MANY);
    log.disk.beforeOperation = (operation) => {
      if (operation === "datasyncSync") throw new Error("EIO");
    };

    const failure: unknown = await log.wal
      .save(null, [entryOf(MANY + 1)], true, { mayBlock: true })
      .catch((error: unknown) => error);

    expect(failure).toMatchObject({ code: "E_FAILED" });
    log.disk.beforeOperation = () => {};
    await expect(log.wal.save(null, [entryOf(MANY + 1)], true)).rejects.toBe(failure);
  });
});
