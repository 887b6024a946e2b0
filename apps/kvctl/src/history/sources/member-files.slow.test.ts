// Replays the files that a member serves, and compares the result with that of its data directory.

import { once } from "node:events";
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer as createHttpServer } from "node:http";
import { connect, createServer, type AddressInfo, type Server, type Socket } from "node:net";
import { join } from "node:path";
import { Client } from "@kv/client";
import { pathsOf } from "@kv/wal";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { HttpTransport } from "../../connection/http-transport.ts";
import { request, temporaryDirectory, writeMember } from "../../../test/support/data.ts";
import { Printer } from "../../io/print.ts";
import { historyFromWal, stateFromWal } from "./from-files.ts";
import { openMemberFiles } from "./member-files.ts";
import { TestMember } from "../../../test/support/member.ts";
import type { Moment } from "../moment.ts";
import { openTimeline, type Timeline } from "./timeline.ts";

const subtree = { root: "/d", includesHidden: false };
const printer = new Printer({ stdout: { write: () => {} }, stderr: { write: () => {} } });
const member = new TestMember();
const paths = pathsOf(member.dataDir);
/** The store index of each value of /d/k. */
const indexes: number[] = [];

beforeAll(async () => {
  await member.start({ snapshotCount: 5, walSegmentBytes: 4_000, maxSnapshots: 0, maxWals: 0 });
  while (indexes.length < 60 || readdirSync(paths.snap).length < 8) await write();
}, 60_000);
afterAll(() => member[Symbol.asyncDispose]());

async function write() {
  await member.client.keys.set("/padding", "x".repeat(300));
  indexes.push((await member.client.keys.set("/d/k", String(indexes.length))).node.modifiedIndex);
}

async function open(endpoint = member.client.endpoints[0]!) {
  const downloads: string[] = [];
  const client = new Client({
    endpoints: [endpoint],
    timeoutMs: 60_000,
    transport: new HttpTransport(null, null, 0),
    onRequest: ({ path }) => void downloads.push(...(/[\da-f-]+\.(?:snap|wal)/.exec(path) ?? [])),
  });
  onTestFinished(() => client.close());
  const extendDeadline = vi.fn();
  const timeline = await openMemberFiles({ client, extendDeadline } as never, endpoint, printer);
  onTestFinished(async () => timeline[Symbol.asyncDispose]());
  const valueAt = async (index: number) =>
    (await stateFromWal(timeline, subtree, { index })).nodes.get("/k")?.value;
  return { timeline, downloads, valueAt, extendDeadline };
}

async function downloadsFor(moment: Moment) {
  const { timeline, downloads } = await open();
  const { nodes } = await stateFromWal(timeline, subtree, moment);
  const snapshots = downloads.filter((name) => name.endsWith(".snap")).length;
  return { value: nodes.get("/k")?.value, snapshots, baseCount: timeline.bases.length };
}

async function historyOf(timeline: Timeline) {
  const revisions: number[] = [];
  await historyFromWal(timeline, subtree, {
    onStart: () => {},
    onRevision: ({ index }) => void revisions.push(index),
  });
  return revisions;
}

/** Returns the time of the last write, once the leader has logged its clock after it. */
async function lastTime() {
  let time = null as number | null;
  await historyFromWal(await openTimeline(member.dataDir, "", null), subtree, {
    onStart: () => {},
    onRevision: (_, unixMs) => void (time = unixMs),
  });
  return time;
}

async function listen(server: Server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

test("gives the history and states of the data directory, and downloads each file at most once", async () => {
  using temporary = temporaryDirectory();
  vi.stubEnv("TMPDIR", temporary.path);
  onTestFinished(() => void vi.unstubAllEnvs());
  await write();
  const { timeline, downloads, valueAt } = await open();
  expect(downloads).toEqual([]);
  expect(await historyOf(timeline)).toEqual(indexes);
  expect(await historyOf(await openTimeline(member.dataDir, "", null))).toEqual(indexes);
  for (let at = 0; at < indexes.length; at += 7) expect(await valueAt(indexes[at]!)).toBe(String(at));
  expect(downloads.length).toBeGreaterThan(8);
  expect(downloads).toEqual([...new Set(downloads)]);
  expect(readdirSync(temporary.path)).toEqual([]);
});

test("downloads one snapshot for a recent index or time, and bisects for an old index", async () => {
  const unixMs = await vi.waitFor(
    async () => (await lastTime()) ?? Promise.reject(new Error("no SYNC yet")),
    30_000,
  );
  const recent = await downloadsFor({ unixMs });
  expect(recent).toMatchObject({ value: String(indexes.length - 1), snapshots: 1 });
  await write();
  expect(await downloadsFor({ index: indexes.at(-1)! })).toMatchObject({ snapshots: 1 });
  const old = await downloadsFor({ index: indexes[10]! });
  expect(old.value).toBe("10");
  expect(old.snapshots).toBeLessThanOrEqual(Math.log2(old.baseCount) + 2);
});

test("replays through the reported commit index, which the WAL does not record yet", async () => {
  using directory = temporaryDirectory();
  const requests = ["a", "b", "c"].map((value) => request("PUT", "/1/d/k", value));
  await writeMember(directory.path, requests, { members: ["a", "b"], openCount: 2 });
  const timeline = await openTimeline(directory.path, "", null);
  expect(await historyOf(timeline)).toHaveLength(1);
  expect(await historyOf({ ...timeline, commit: 4 })).toHaveLength(2);
});

test("replaces a corrupt snapshot and a purged one by a replay from an older base", async () => {
  const { timeline } = await open();
  const [corrupt, purged] = readdirSync(paths.snap).toSorted().slice(2);
  const bytes = readFileSync(join(paths.snap, corrupt!));
  writeFileSync(join(paths.snap, corrupt!), bytes.fill(0, 100, 110));
  rmSync(join(paths.snap, purged!));
  const base = timeline.bases[4]!;
  expect((await base.load()).index).toBe(base.position.index);
  expect(await historyOf({ ...timeline, bases: timeline.bases.slice(4) })).toContain(indexes.at(-1));
});

test("finds its member again through a TCP load balancer, and never reads another member's files", async () => {
  await using other = await new TestMember().start({ name: "b", initialClusterToken: "other" });
  const [own, foreign] = [member, other].map(({ client }) => Number(new URL(client.endpoints[0]!).port));
  let ports = [own];
  let current!: Socket;
  const balancer = createServer((socket) => {
    const upstream = connect(ports.shift() ?? foreign!, "127.0.0.1");
    current = socket;
    socket
      .on("error", () => {})
      .pipe(upstream.on("error", () => {}))
      .pipe(socket);
    socket.on("close", () => upstream.destroy());
  });
  const { timeline } = await open(await listen(balancer));
  current.destroy();
  ports = [foreign, foreign, own];
  expect((await timeline.bases[1]!.load()).index).toBe(timeline.bases[1]!.position.index);
  current.destroy();
  await expect(historyOf(timeline)).rejects.toThrow("it reaches different members");
});

test.each<[string, (name: string, body: Buffer) => Buffer | string, string]>([
  ["a file is short", (name, body) => (name.endsWith(".wal") ? body.subarray(0, -1) : body), "received only"],
  [
    "the WAL lacks a committed entry",
    (name, body) =>
      name === "/kv/files" ? JSON.stringify({ ...JSON.parse(String(body)), commit: 1e9 }) : body,
    "ends before its committed entry",
  ],
])("fails if %s", async (_, change, message) => {
  const proxy = createHttpServer(({ url }, response) => {
    void fetch(member.client.endpoints[0]! + url)
      .then((upstream) => upstream.arrayBuffer())
      .then((body) => response.end(change(url!.split("?")[0]!, Buffer.from(body))));
  });
  await expect(historyOf((await open(await listen(proxy))).timeline)).rejects.toThrow(message);
});

test("each replayed entry restarts the default timeout", async () => {
  const { timeline, extendDeadline } = await open();
  await historyOf(timeline); // downloads the files
  extendDeadline.mockClear();

  const { length } = await historyOf(timeline);

  expect(extendDeadline.mock.calls.length).toBeGreaterThanOrEqual(length);
});
