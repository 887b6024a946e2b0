import { expect, test } from "vitest";
import { systemClock } from "../runtime/clock.ts";
import { FileServer } from "./file-server.ts";

const APPLIED_INDEX = 7;

/** Returns a server whose WAL lacks the last applied entry until `savedAtMs`. Its timers advance its clock. */
function laggingServer(savedAtMs: number): FileServer {
  let nowMs = 0;
  const savedIndex = (): number => (nowMs >= savedAtMs ? APPLIED_INDEX : APPLIED_INDEX - 1);
  return new FileServer({
    clock: {
      ...systemClock,
      now: () => nowMs,
      after: (delayMs, callback) => {
        nowMs += delayMs;
        return systemClock.after(0, callback);
      },
    },
    timeoutMs: 50,
    appliedIndex: () => APPLIED_INDEX,
    savedIndex,
    // Each entry takes one byte.
    listFiles: async () => ({
      snapshots: [],
      segments: [{ name: "0.wal", sizeBytes: savedIndex(), read: async () => new Uint8Array() }],
    }),
  });
}

test("lists the files only once the WAL has the last applied entry", async () => {
  expect(await laggingServer(20).list()).toEqual({
    commit: APPLIED_INDEX,
    snapshots: [],
    segments: [{ name: "0.wal", sizeBytes: APPLIED_INDEX }],
  });
});

test("a listing times out if the WAL write stalls", async () => {
  await expect(laggingServer(Infinity).list()).rejects.toMatchObject({ errorCode: 300 });
});
