import { cp, readdir, rename, rm } from "node:fs/promises";
import { createServer as createTcpServer, type AddressInfo } from "node:net";
import { join } from "node:path";
import { expect, test, vi } from "vitest";
import { parseNodeId } from "@kv/raft";
import { EtcdError, Store } from "@kv/store";
import { nodeFileSystem } from "@kv/wal";
import { Snapshotter } from "@kv/wal/snap";
import { newRequest, type Request } from "./entries/v2/request.ts";
import type { Result } from "./entries/v2/result.ts";
import { clientHandler } from "./http/client-handler.ts";
import { bodyOf, fakeRequest } from "../test/support/http/fake-request.ts";
import { Leadership } from "./replication/leadership.ts";
import { createServer } from "./server.ts";
import {
  memberConfig,
  ManualClock,
  rememberingLogger,
  startSingle,
  StoppableDisk,
  temporaryDirectory,
  advanceUntil,
} from "../test/support/server.ts";
import { Stats } from "./stats/stats.ts";

function put(path: string, val: string): Request {
  const request = newRequest("PUT", `/1${path}`);
  request.val = val;
  return request;
}

function get(path: string, quorum = false): Request {
  const request = newRequest("GET", `/1${path}`);
  request.quorum = quorum;
  return request;
}

function valueOf(result: Result): string | null | undefined {
  return result.event?.node.value;
}

/** Whether a promise settles within a few event-loop iterations. */
async function isSettled(promise: Promise<unknown>): Promise<boolean> {
  let settled = false;
  const note = (): void => {
    settled = true;
  };
  promise.then(note, note);
  for (let i = 0; i < 20; i++) await new Promise((resolve) => setImmediate(resolve));
  return settled;
}

test("gives the first write the same store index as etcd, and keeps it across a restart", async () => {
  await using directory = await temporaryDirectory();
  const config = memberConfig(directory.path);
  {
    const { server } = await startSingle(config);
    const { event } = await server.do(put("/a", "1"));
    expect(event?.node.modifiedIndex).toBe(4); // after the member, its attributes and the version
    expect(valueOf(await server.do(get("/a", true)))).toBe("1");
    await server.close();
    expect(await server.stopped).toBe("closed");
  }

  const { server } = await startSingle(config);

  expect(valueOf(await server.do(get("/a")))).toBe("1");
  expect(server.etcdIndex).toBe(5); // the attributes are published on every start
  expect(server.members()).toMatchObject([{ name: "main", clientUrls: ["http://127.0.0.1:2"] }]);
  await server.close();
});

test("republishes its attributes after another process has overwritten them", async () => {
  await using directory = await temporaryDirectory();
  const { server, clock, disk } = await startSingle(memberConfig(directory.path));
  const overwrite = newRequest("PUT", `/0/members/${server.id}/attributes`);
  overwrite.val = '{"name":"copy","clientURLs":["http://127.0.0.1:3"]}';
  await server.do(overwrite);
  expect(server.members()).toMatchObject([{ name: "copy", clientUrls: ["http://127.0.0.1:3"] }]);

  const later = clock.now() + 40_000;
  await advanceUntil({ clock, disk }, () => clock.now() > later);

  expect(server.members()).toMatchObject([{ name: "main", clientUrls: ["http://127.0.0.1:2"] }]);
  await server.close();
});

test("delays requests after a restart until the WAL is replayed", async () => {
  await using directory = await temporaryDirectory();
  const config = memberConfig(directory.path);
  {
    const { server } = await startSingle(config);
    await Promise.all(
      Array.from({ length: 500 }, async (_, i) => {
        await server.do(put(`/k${i}`, String(i)));
      }),
    );
    await server.close();
  }

  const clock = new ManualClock();
  const logger = rememberingLogger([]);
  await using server = await createServer(config, { logger, clock });
  const handler = clientHandler(server, { logger, now: () => clock.unixNanos() });
  const early = handler(fakeRequest("GET", "/v2/keys/k499"));
  const members = server.peerHandler(fakeRequest("GET", "/members"));
  const request = get("/k498");
  const direct = server.do(request);
  request.path = "/1/used-again";

  expect(server.isHealthy()).toBe(false);
  expect(await bodyOf(await early)).toContain('"value":"499"');
  expect(valueOf(await direct)).toBe("498");
  expect(await bodyOf(await members)).toContain('"name":"main"');
  expect(server.isHealthy()).toBe(true);
});

test("keeps a watch ahead of a later write during startup", async () => {
  await using directory = await temporaryDirectory();
  await using server = await createServer(memberConfig(directory.path), { logger: rememberingLogger([]) });

  const [{ watcher }] = await Promise.all([
    server.do({ ...get("/a"), wait: true }),
    server.do(put("/a", "1")),
  ]);

  expect(watcher?.take()?.node.value).toBe("1");
});

test("rejects a read that waits for readiness when the member closes", async () => {
  await using directory = await temporaryDirectory();
  const deps = { logger: rememberingLogger([]), clock: new ManualClock() };
  const server = await createServer(memberConfig(directory.path), deps);

  const rejected = expect(server.do(get("/a"))).rejects.toMatchObject({ errorCode: 300 });
  await server.close();

  await rejected;
});

test("replays API writes identically after a restart, and leaves no waiter for an invalid request", async () => {
  await using directory = await temporaryDirectory();
  const config = memberConfig(directory.path);
  {
    const { server } = await startSingle(config);
    const { event } = await server.do(put("/a", "old"));
    await server.do({ ...put("/a", "swapped"), prevIndex: BigInt(event!.node.modifiedIndex) });
    await server.do(put("/b", "old"));
    await server.do(Object.assign(put("/b", "new"), { prevExist: undefined }));
    expect(() => server.do(Object.assign(put("/c", ""), { val: 42 }))).toThrow(TypeError);
    expect(server.metrics().proposalsPending).toBe(0);
    await server.close();
  }

  const { server } = await startSingle(config);

  expect([server.peek("/1/a"), server.peek("/1/b"), server.peek("/1/c")]).toEqual(["swapped", "new", null]);
  await server.close();
});

test("drops a removed member that a snapshot still lists as a voter", async () => {
  await using directory = await temporaryDirectory();
  const config = memberConfig(directory.path, { snapshotCount: 10 });
  {
    const { server } = await startSingle(config);
    for (let i = 0; i < 20; i++) await server.do(put("/a", String(i)));
    await server.close();
  }
  const deps = { fileSystem: nodeFileSystem, logger: rememberingLogger([]) };
  const snapshotter = new Snapshotter(join(directory.path, "member", "snap"), deps);
  const snapshot = await snapshotter.load();
  const { confState } = snapshot!.meta;
  const store = new Store({ namespaces: ["/0", "/1"], now: () => 0n });
  store.recover(snapshot!.data!);
  store.create("/0/removed_members/99", { dir: false, value: "", unique: false, expiration: null });
  const data = Buffer.concat([...store.freeze().slices()].filter((chunk) => chunk !== null));
  const voters = [...confState.voters, parseNodeId("99")];
  await snapshotter.save({ ...snapshot!.meta, confState: { ...confState, voters } }, data);

  const { server, lines } = await startSingle(config);

  expect(Object.keys(server.raftStatus().progress ?? {})).toEqual([server.id]);
  expect(lines).toContainEqual(expect.stringContaining("code=removed-voters-repaired"));
  await server.close();
});

test("serves reads after a restart while an added second member has never started", async () => {
  await using directory = await temporaryDirectory();
  const { server, clock, disk, config } = await startSingle(memberConfig(directory.path));
  await server.do(put("/a", "1"));
  await server.addMember(["http://127.0.0.1:3"]);
  // The next entry, which stays uncommitted, persists the commit index of the conf change.
  const added = server.raftIndex;
  await advanceUntil({ clock, disk }, () => server.metrics().savedIndex > added);
  await server.close();

  const again = await createServer(config, { logger: rememberingLogger([]), clock });
  let reason: string | null | undefined;
  void again.readiness.wait("state", new AbortController().signal).then((why) => (reason = why));
  await advanceUntil({ clock, disk }, () => reason !== undefined);

  expect(reason).toBeNull();
  expect(valueOf(await again.do(get("/a")))).toBe("1");
  await again.close();
});

test("never talks to its old peers after --force-new-cluster, also on later restarts", async () => {
  await using directory = await temporaryDirectory();
  let connectionCount = 0;
  const other = createTcpServer((socket) => {
    socket.once("data", (head: Buffer) => {
      // The split-brain check queries the status, which does not count.
      if (!head.toString("latin1").startsWith("GET /kv/status ")) connectionCount++;
      socket.destroy();
    });
  });
  await new Promise<void>((resolve) => other.listen(0, "127.0.0.1", resolve));
  const { port } = other.address() as AddressInfo;
  const timing = { heartbeatMs: 100, electionMs: 300 };
  const { server, clock, disk, config } = await startSingle(memberConfig(directory.path, timing));
  const { id } = await server.addMember([`http://127.0.0.1:${port}`]);
  await advanceUntil({ clock, disk }, () => connectionCount > 0);
  await server.close();

  // Start with the flag and then without. The WAL still has both the addition and the removal.
  for (const forceNewCluster of [true, false]) {
    const deps = { logger: rememberingLogger([]), clock, fileSystem: disk.fileSystem };
    const alone = await createServer({ ...config, forceNewCluster }, deps);
    connectionCount = 0;
    // The old peer may still follow a leader, so its stream must be rejected.
    const headers = { "x-etcd-cluster-id": alone.clusterId, "x-server-version": "2.3.8" };
    const dialled = await alone.peerHandler(fakeRequest("GET", `/raft/stream/message/${id}`, { headers }));
    expect(await bodyOf(dialled)).toBe("removed member\n");
    await advanceUntil({ clock, disk }, () => alone.readiness.isReady);

    expect(alone.members()).toHaveLength(1);
    expect(connectionCount).toBe(0);
    await alone.close();
  }
  other.close();
});

test("checks that an updated member exists when the change is applied", async () => {
  await using directory = await temporaryDirectory();
  const { server, clock, disk } = await startSingle(memberConfig(directory.path));
  const before = server.raftIndex;

  const rejected = expect(server.updateMember(parseNodeId("99"), ["http://a:1"])).rejects.toMatchObject({
    code: "E_ID_NOT_FOUND",
  });
  await advanceUntil({ clock, disk }, () => server.raftIndex > before);

  await rejected;
  await server.close();
});

test("acknowledges a write and makes it visible only after fsync", async () => {
  await using directory = await temporaryDirectory();
  const { server, disk } = await startSingle(memberConfig(directory.path));
  disk.hold();

  const response = Promise.resolve(server.do(put("/a", "1")));

  expect(await isSettled(response)).toBe(false);
  expect(disk.waitingSyncs).toBe(1);
  expect(() => server.do(get("/a"))).toThrow("Key not found");
  disk.release();
  expect(valueOf(await response)).toBe("1");
  await server.close();
});

test("stops without acknowledging a write if fsync fails", async () => {
  await using directory = await temporaryDirectory();
  const { server, disk, lines } = await startSingle(memberConfig(directory.path));
  disk.hold();
  const response = Promise.resolve(server.do(put("/a", "1")));
  expect(await isSettled(response)).toBe(false);

  disk.break();

  await expect(server.stopped).rejects.toThrow();
  expect(await isSettled(response)).toBe(false);
  expect(() => server.do(get("/a"))).toThrow("Key not found");
  await expect(server.do(put("/b", "2"))).rejects.toThrow(EtcdError);
  expect(lines.some((line) => line.includes("code=member-failed"))).toBe(true);
});

test("group-commits the writes that arrive during an fsync", async () => {
  await using directory = await temporaryDirectory();
  const { server, disk } = await startSingle(memberConfig(directory.path));
  disk.hold();
  const first = Promise.resolve(server.do(put("/first", "x")));
  expect(await isSettled(first)).toBe(false);
  const rest = Array.from({ length: 50 }, (_, i) => Promise.resolve(server.do(put(`/k${i}`, String(i)))));
  expect(await isSettled(Promise.race(rest))).toBe(false);

  disk.release();
  disk.hold();
  await first;

  expect(disk.waitingSyncs).toBeLessThanOrEqual(1);
  expect(await isSettled(Promise.race(rest))).toBe(false);
  disk.release();
  await Promise.all(rest);
  await server.close();
});

test("allows a request object to be reused while it is pending", async () => {
  await using directory = await temporaryDirectory();
  const { server } = await startSingle(memberConfig(directory.path));
  const request = put("/a", "1");

  const first = server.do(request);
  request.path = "/1/b";
  await Promise.all([first, server.do(request)]);

  expect([server.peek("/1/a"), server.peek("/1/b")]).toEqual(["1", "1"]);
  await server.close();
});

test("fails a write with error 300 on timeout, although it may still be applied", async () => {
  await using directory = await temporaryDirectory();
  const { server, disk, clock } = await startSingle(memberConfig(directory.path));
  disk.hold();
  const response = Promise.resolve(server.do(put("/a", "1")));

  clock.advance(6_900);
  expect(await isSettled(response)).toBe(false);
  clock.advance(300);

  await expect(response).rejects.toMatchObject({
    errorCode: 300,
    etcdCause: "etcdserver: request timed out",
    index: 0,
  });
  disk.release();
  await advanceUntil({ clock, disk }, () => server.etcdIndex === 4);
  expect(valueOf(await server.do(get("/a")))).toBe("1");
  await server.close();
});

test("waits for pending requests on close, even if the clock does not advance", async () => {
  await using directory = await temporaryDirectory();
  const { server, disk } = await startSingle(memberConfig(directory.path));
  disk.hold();
  const response = Promise.resolve(server.do(put("/a", "1")));
  expect(await isSettled(response)).toBe(false);

  const closed = server.close();
  disk.release();

  expect(valueOf(await response)).toBe("1");
  await closed;
});

test("waits at most the request timeout on close, releases the directory and rejects later writes", async () => {
  await using directory = await temporaryDirectory();
  const config = memberConfig(directory.path);
  const { server, disk, clock } = await startSingle(config);
  disk.hold();
  const response = Promise.resolve(server.do(put("/a", "1")));
  expect(await isSettled(response)).toBe(false);

  const closed = server.close();
  expect(await isSettled(response)).toBe(false);
  clock.advance(5_000 + 2 * config.electionMs);
  await expect(response).rejects.toMatchObject({
    errorCode: 300,
    etcdCause: "etcdserver: request timed out",
  });
  disk.release();
  await closed;

  await expect(server.do(put("/b", "1"))).rejects.toMatchObject({ etcdCause: "etcdserver: server stopped" });
  const again = await startSingle(config);
  await again.server.close();
});

test("rejects a second member in the same directory without disturbing the first", async () => {
  await using directory = await temporaryDirectory();
  const config = memberConfig(directory.path);
  const { server } = await startSingle(config);

  await expect(startSingle(config)).rejects.toThrow("open wal error: file already locked");

  await server.do(put("/a", "1"));
  await server.close();
});

test("restarts with a --wal-dir inside the data directory", async () => {
  await using directory = await temporaryDirectory();
  const config = memberConfig(directory.path, { walDir: join(directory.path, "wal") });
  const before = await startSingle(config);
  await before.server.do(put("/a", "1"));
  await before.server.close();

  const { server } = await startSingle(config);

  expect(valueOf(await server.do(get("/a")))).toBe("1");
  await server.close();
});

test("takes and purges snapshots, and restarts from one", async () => {
  await using directory = await temporaryDirectory();
  const config = memberConfig(directory.path, { snapshotCount: 20, maxSnapshots: 2 });
  const snapshots = async (): Promise<string[]> =>
    (await readdir(join(directory.path, "member", "snap"))).filter((name) => name.endsWith(".snap"));
  {
    const { server, clock, disk, lines } = await startSingle(config);
    for (let i = 0; i < 100; i++) await server.do(put(`/k${i}`, String(i)));
    await advanceUntil(
      { clock, disk },
      () => lines.filter((line) => line.includes("saved snapshot")).length >= 3,
    );
    await server.close();
  }

  const { server, clock, disk, lines } = await startSingle(config);

  expect(lines).toContain("etcdserver: recovered store from snapshot");
  for (let i = 0; i < 100; i++) expect(valueOf(await server.do(get(`/k${i}`)))).toBe(String(i));
  await advanceUntil({ clock, disk }, () => lines.some((line) => line.includes("purged file")));
  expect((await snapshots()).length).toBeLessThanOrEqual(3);
  await server.close();
});

test("keeps running if purging fails with EMFILE", async () => {
  await using directory = await temporaryDirectory();
  const clock = new ManualClock();
  const disk = new StoppableDisk();
  const lines: string[] = [];
  let isShort = false;
  const list = (path: string): Promise<string[]> =>
    isShort
      ? Promise.reject(Object.assign(new Error("EMFILE: too many open files, scandir"), { code: "EMFILE" }))
      : nodeFileSystem.list(path);
  await using server = await createServer(memberConfig(directory.path), {
    logger: rememberingLogger(lines),
    clock,
    fileSystem: { ...disk.fileSystem, list },
  });

  isShort = true;
  await advanceUntil({ clock, disk }, () => lines.some((line) => line.includes("code=purge-failed")));

  expect(valueOf(await server.do(put("/a", "1")))).toBe("1");
});

test("takes no snapshot during WAL replay", async () => {
  await using directory = await temporaryDirectory();
  const first = await startSingle(memberConfig(directory.path));
  await Promise.all(Array.from({ length: 300 }, async (_, i) => first.server.do(put(`/k${i}`, String(i)))));
  const { raftIndex } = first.server;
  await first.server.close();

  const { server } = await startSingle(memberConfig(directory.path, { snapshotCount: 10 }));
  await server.close(); // waits for the snapshot in progress

  const [name = ""] = (await readdir(join(directory.path, "member", "snap"))).toSorted();
  expect(Number.parseInt(name.slice(17, 33), 16)).toBeGreaterThanOrEqual(raftIndex);
});

test("expires keys only through the leader's SYNC entries", async () => {
  await using directory = await temporaryDirectory();
  const { server, clock, disk } = await startSingle(memberConfig(directory.path));
  const request = put("/gone", "1");
  request.expiration = clock.unixNanos() + 2_000_000_000n;
  await server.do(request);
  clock.advance(1_500);
  expect(valueOf(await server.do(get("/gone", true)))).toBe("1");

  await advanceUntil({ clock, disk }, () => {
    try {
      void server.do(get("/gone"));
      return false;
    } catch {
      return true; // error 100: the key has expired
    }
  });

  expect(server.etcdIndex).toBe(5);
  await server.close();
});

test("reports the TTL that was written on a follower whose clock is behind", async () => {
  await using directory = await temporaryDirectory();
  const { server, clock } = await startSingle(memberConfig(directory.path));
  const follows = vi.spyOn(Leadership.prototype, "isOwn", "get").mockReturnValue(false);
  const isBehind = vi.spyOn(Stats.prototype, "clockBehindMs", "get").mockReturnValue(300_000);
  const request = put("/a", "1");
  request.expiration = clock.unixNanos() + 60_000_000_000n;

  const written = await server.do(request);
  const read = await server.do(get("/a"));

  expect([written, read].map(({ event }) => event?.node.ttl)).toStrictEqual([60, 60]);
  follows.mockRestore();
  isBehind.mockRestore();
  await server.close();
});

test("does not adjust expirations for clock skew on the leader", async () => {
  await using directory = await temporaryDirectory();
  const { server, clock } = await startSingle(memberConfig(directory.path));
  using _ = vi.spyOn(Stats.prototype, "clockBehindMs", "get").mockReturnValue(300_000);
  const request = put("/a", "1");
  request.expiration = clock.unixNanos() + 60_000_000_000n;

  const { event } = await server.do(request);

  expect(event?.node.expiration).toBe(request.expiration);
  await server.close();
});

test("lets the last member remove itself, and does not advise deleting its data", async () => {
  await using directory = await temporaryDirectory();
  const { server, clock, lines } = await startSingle(memberConfig(directory.path));

  await server.removeMember(server.id);

  expect(server.members()).toEqual([]);
  clock.advance(1_000);
  expect(await server.stopped).toBe("removed");
  expect(lines).toContain(
    "etcdserver: the member has been permanently removed from the cluster [code=member-removed]",
  );
  expect(lines.filter((line) => line.includes("data-dir"))).toEqual([
    expect.stringContaining("code=last-member-removed"),
  ]);
});

test("logs an error and keeps running if its WAL is deleted", async () => {
  await using directory = await temporaryDirectory();
  const { server, clock, disk, lines } = await startSingle(memberConfig(directory.path));
  await server.do(put("/a", "1"));
  const isLogged = (): boolean => lines.some((line) => line.includes("code=wal-deleted"));
  clock.advance(30_000);
  await disk.idle();
  expect(isLogged()).toBe(false);

  await rm(join(directory.path, "member"), { recursive: true });
  await advanceUntil({ clock, disk }, isLogged);

  expect(valueOf(await server.do(get("/a")))).toBe("1");
  await server.close();
});

test("logs an error if a late mount hides its directory", async () => {
  await using directory = await temporaryDirectory();
  const { server, clock, disk, lines } = await startSingle(memberConfig(directory.path));
  const member = join(directory.path, "member");

  await rename(member, `${member}.hidden`);
  await cp(`${member}.hidden`, member, { recursive: true });

  await advanceUntil({ clock, disk }, () => lines.some((line) => line.includes("code=wal-deleted")));
  await server.close();
});

test("validates membership changes against the current members", async () => {
  await using directory = await temporaryDirectory();
  const { server } = await startSingle(memberConfig(directory.path));

  await expect(server.addMember(["http://127.0.0.1:1"])).rejects.toMatchObject({ code: "E_PEER_URL_EXISTS" });
  await expect(server.removeMember("abc" as typeof server.id)).rejects.toMatchObject({
    code: "E_ID_NOT_FOUND",
  });
  await expect(server.updateMember("abc" as typeof server.id, ["http://127.0.0.1:3"])).rejects.toMatchObject({
    code: "E_ID_NOT_FOUND",
  });
  await server.updateMember(server.id, ["http://127.0.0.1:3"]);
  expect(server.members()[0]?.peerUrls).toEqual(["http://127.0.0.1:3"]);
  await server.close();
});

test("warns if the data directory was last used under another name", async () => {
  await using directory = await temporaryDirectory();
  const config = memberConfig(directory.path);
  await (await startSingle(config)).server.close();
  const again = await startSingle(config);
  await again.server.close();
  expect(again.lines.join("\n")).not.toContain("code=member-name-changed");

  const { server, lines } = await startSingle({ ...config, name: "d2" });
  await server.close();

  expect(lines).toContainEqual(
    expect.stringMatching(/code=member-name-changed member=[0-9a-f]+ previousName=main name=d2/),
  );
});
