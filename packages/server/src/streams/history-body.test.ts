import { expect, test } from "vitest";
import { HistoryBody } from "./history-body.ts";
import { Pacer } from "./pacer.ts";
import { TestMember } from "../../test/support/streams.ts";

const MIB = 1024 * 1024;

function open(member: TestMember, key: string, options: object = {}): HistoryBody {
  const request = { path: `/1${key}`, recursive: true, includesHidden: false, from: 1, nowMs: 0, ...options };
  return new HistoryBody({ local: member, slots: member.slots, pacer: new Pacer() }, request);
}

/** Returns each record as its type, followed by its key, its time in seconds or its index. */
async function summarize(body: AsyncIterable<string>, start = ""): Promise<string[]> {
  let text = start;
  for await (const chunk of body) text += chunk;
  const lines = text
    .trim()
    .split("\n")
    .slice(1, -1)
    .map((line) => JSON.parse(line));
  return lines.map(({ type, node, key, time, index }) => {
    const seconds = typeof time === "string" ? `${Date.parse(time) / 1_000}s` : time;
    return `${type} ${node?.key ?? key ?? (type === "time" ? seconds : index)}`;
  });
}

test("sends only the scope's part of a removed directory, and names hidden keys only on request", async () => {
  const member = new TestMember(MIB);
  member.setAll(["/app/a/x", "/app/a/_secret/y", "/app/ab", "/app/b"]);
  member.delete("/app");
  const read = async (key: string, options = {}) =>
    (await summarize(open(member, key, { from: 5, ...options }))).slice(1);

  expect(await read("/app/a")).toEqual(["change /app", "removed /app/a", "removed /app/a/x", "hidden 5"]);
  expect(await read("/app/a", { includesHidden: true })).toContain("removed /app/a/_secret/y");
  expect(await read("/app/a", { recursive: false })).toEqual(["change /app", "removed /app/a"]);
  expect(await read("/app/never")).toEqual([]);
});

test("a request that is not recursive reveals no descendant", async () => {
  const member = new TestMember(MIB);
  member.setAll(["/app/a", "/app/_b", "/apple"]);
  member.set("/app/sub/_apply", "start");

  expect(await summarize(open(member, "/app", { recursive: false }))).toEqual(["start 0"]);
});

test("sends the marks of runs in the scope and above it, but not those of other or hidden directories", async () => {
  const member = new TestMember(MIB);
  for (const directory of ["", "/app", "/app/a", "/app/a/sub", "/app/a/_sub", "/app/ab", "/ap"])
    member.set(`${directory}/_apply`, "step");
  member.set("/app/_apply", "");

  expect(await summarize(open(member, "/app/a"))).toEqual([
    "start 0",
    ...["", "/app", "/app/a", "/app/a/sub"].map((directory) => `run ${directory}/_apply`),
  ]);
});

test("starts with the whole transaction that contains `from`", async () => {
  const member = new TestMember(MIB);
  member.set("/app/a");
  member.setAll(["/app/b", "/app/c"]);

  expect(await summarize(open(member, "/app", { from: 3 }))).toEqual([
    "start 1",
    "change /app/b",
    "change /app/c",
  ]);
});

test("sends the timestamps around each change and each step back", async () => {
  const member = new TestMember(MIB);
  const pass = (...times: number[]): void => {
    for (const seconds of times) {
      member.set("/other");
      member.store.changes.addTimestamp(member.store.index, seconds * 1_000);
    }
  };
  pass(1, 2, 3);
  member.set("/app/a");
  pass(4, 5, 60, 7, 8, 9);

  expect((await summarize(open(member, "/app"))).join(", ")).toBe(
    "start 0, time 1s, time 3s, change /app/a, time 4s, time 60s, time 7s, time 9s",
  );
});

test("the changes from a snapshot have no time", async () => {
  const [leader, member] = [new TestMember(MIB), new TestMember(MIB)];
  leader.set("/app/a");
  member.restore(leader);
  member.store.changes.addTimestamp(1, 5_000);

  expect(await summarize(open(member, "/app"))).toEqual(["start 0", "change /app/a", "time null", "time 5s"]);
});

test("a dropped value is a gap only for readers of its key", async () => {
  const member = new TestMember(MIB);
  member.set("/web/color");
  for (let i = 0; i < 20; i++) member.set("/batch/state", String(i).repeat(100_000));
  member.fill("/other", 1_000);

  expect(await summarize(open(member, "/web"))).toEqual(["start 0", "change /web/color"]);
  expect((await summarize(open(member, "/batch"))).slice(0, 2)).toEqual(["start 0", "start 2"]);
});

test("a slow reader gets a gap, and is charged for a directory once the log has dropped it", async () => {
  const member = new TestMember(8 * MIB);
  member.fill("/app/big", 3_000);
  member.delete("/app/big");
  member.fill("/app/later", 3_000);
  const body = open(member, "/app", { from: 3_001 });
  const { value: first } = await body.next();
  expect(body.retainedBytes).toBe(0);

  member.fill("/other", 30_000);

  expect(body.retainedBytes).toBeGreaterThan(3_000 * 200);
  const records = await summarize(body, first);
  expect(records.filter((record) => record.startsWith("removed"))).toHaveLength(3_000);
  expect(records.at(-1)).toBe("start 6001");
  expect(body.retainedBytes).toBe(0);
});
