import { Store } from "@kv/store";
import { expect, test } from "vitest";
import { NAMESPACES } from "../cluster/cluster.ts";
import { silentLogger } from "../../../http/test/support/silent-logger.ts";
import { ManualClock } from "../../../http/test/support/manual-clock.ts";
import { BackupDecoder } from "./backup-format.ts";
import { Backups } from "./backups.ts";

function setUp() {
  const store = new Store({ namespaces: NAMESPACES, now: () => 0n });
  const clock = new ManualClock();
  const set = (path: string, value: string) =>
    store.set(path, { dir: false, value, expiration: null, refresh: false });
  for (let i = 0; i < 8; i++) set(`/1/${i}`, "old".repeat(40_000)); // several chunks
  const backups = new Backups({
    store,
    clock,
    logger: silentLogger,
    position: () => ({ level: 0, clusterId: "c", raftIndex: 1, raftTerm: 1 }),
    propose: async ({ path, val }) => set(path, val),
  });
  return { clock, set, backups };
}

test("streams the state at its start while writes continue, and records success at its end", async () => {
  const { clock, set, backups } = setUp();
  const decoder = new BackupDecoder();
  const parts: Uint8Array[] = [];
  for await (const chunk of backups.open({ record: true })) {
    parts.push(decoder.push(chunk));
    set("/1/7", "new");
    clock.advance(59_000);
    expect(backups.lastSuccessMs).toBeNull();
  }
  const copy = new Store({ namespaces: NAMESPACES, now: () => 0n });
  copy.recover(Buffer.concat(parts));
  expect([decoder.end().index, copy.index, copy.peek("/1/7")?.length]).toStrictEqual([8, 8, 120_000]);
  expect(backups.lastSuccessMs).toBe(clock.unixMs());
});

test("runs one backup at a time, and frees the slot of one that is cancelled before it is read", async () => {
  const { backups } = setUp();
  const first = backups.open({ record: true });
  expect(() => backups.open({ record: true })).toThrow(expect.objectContaining({ errorCode: 602 }));
  await first.return?.();
  expect(() => backups.open({ record: true })).not.toThrow();
  expect(backups.lastSuccessMs).toBeNull();
});

test("aborts a backup that is not read for a minute, instead of completing it from a closed view", async () => {
  const { clock, backups } = setUp();
  const stalled = backups.open({ record: true });
  await stalled.next();
  clock.advance(60_000);
  backups.open({ record: false });
  await expect(stalled.next()).rejects.toThrow("aborted");
  await stalled.return?.();
  expect(() => backups.open({ record: false })).toThrow(expect.objectContaining({ errorCode: 602 }));
});
