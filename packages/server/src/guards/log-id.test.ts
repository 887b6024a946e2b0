import { EntryType, MemoryStorage, NONE, parseNodeId } from "@kv/raft";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { encodeRequest } from "../entries/v2/request-codec.ts";
import { newRequest } from "../entries/v2/request.ts";
import { chooseLogId, LogId } from "./log-id.ts";

const HALF = fc.stringMatching(/^[0-9a-f]{8}$/);

const logIdOf = (stored: string | null) =>
  new LogId({ id: parseNodeId("a"), memory: new MemoryStorage(), logId: { stored, save: async () => {} } });

test("two log IDs are related only if their first halves are equal", async () => {
  await fc.assert(
    fc.property(HALF, HALF, HALF, HALF, (head, tail, otherHead, otherTail) => {
      const own = logIdOf(head + tail);

      expect(own.isRelated(head + otherTail)).toBe(true);
      expect(own.isRelated(otherHead + tail)).toBe(otherHead === head);
      expect(logIdOf(null).isRelated(head + tail)).toBe(false);
    }),
  );
});

test("a member keeps its own ID, and otherwise stores only that of the snapshot that it installs", async () => {
  const id = fc.stringMatching(/^[0-9a-f]{16}$/);
  const offers = fc.array(id, { minLength: 1, maxLength: 3 });
  const property = fc.property(fc.boolean(), offers, fc.nat(), async (hasRequest, offered, choice) => {
    const memory = new MemoryStorage();
    if (hasRequest) {
      const data = encodeRequest(newRequest("PUT", "/1/a"));
      memory.append([{ term: 1, index: 1, type: EntryType.Normal, data }]);
      memory.setHardState({ term: 1, vote: NONE, commit: 1 });
    }
    const saved: string[] = [];
    const save = async (record: { logId: string }): Promise<void> => void saved.push(record.logId);
    const logId = new LogId({ id: parseNodeId("a"), memory, logId: { stored: null, save } });
    const own = logId.value;
    expect(own !== null).toBe(hasRequest);
    const snapshots = offered.map(() => ({ ...memory.snapshot() }));
    for (const [at, snapshot] of snapshots.entries()) logId.offer(snapshot, offered[at]!);
    expect(logId.value).toBe(own);
    const installed = choice % offered.length;
    logId.checkInvariants();

    for (const snapshot of [snapshots[installed], ...snapshots]) {
      const saving = logId.saveBeforeSnapshot(snapshot);
      logId.checkInvariants();
      await saving;
      logId.checkInvariants();
    }

    expect(saved).toEqual([own ?? offered[installed]]);
    expect(logId.value).toBe(saved[0]);
  });
  await fc.assert(property);
});

const [A, B, C, D] = [parseNodeId("a"), parseNodeId("b"), parseNodeId("c"), parseNodeId("d")];
const [X, Y] = ["1".repeat(16), "2".repeat(16)];

test.each([
  [A, [X, undefined], X],
  [A, [X, Y], null],
  [A, ["none", "none"], expect.stringMatching(/^[0-9a-f]{16}$/)],
  [D, ["none", "none"], null],
  [A, ["none", "pending"], null],
  [A, ["none", ""], null],
  [A, ["none", undefined], null],
])("the member %s, whose peers report the log IDs %j, chooses %s", (own, reports, expected) => {
  expect(chooseLogId(own, new Map([B, C].map((id, at) => [id, reports[at]])), () => 1)).toEqual(expected);
});
