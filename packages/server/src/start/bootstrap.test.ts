// Start-up checks. A rejected start has the right message and code, and writes nothing to disk.

import { mkdir, readdir, rename, rm, symlink, writeFile } from "node:fs/promises";
import { createServer as createHttpServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { expect, test } from "vitest";
import { compareNodeIds, nodeIdToBigInt } from "@kv/raft/internal";
import type { ServerConfig } from "../config/config.ts";
import { StartError } from "../errors/fatal-errors.ts";
import { newRequest } from "../entries/v2/request.ts";
import { clusterId, memberId } from "../cluster/member.ts";
import { createServer } from "../server.ts";
import {
  memberConfig,
  ManualClock,
  rememberingLogger,
  startSingle,
  temporaryDirectory,
} from "../../test/support/server.ts";

/** Starts a peer that serves fixed bodies at /members and /version. */
async function fakePeer(
  members: (url: string) => string,
  version = '{"etcdserver":"2.3.8","etcdcluster":"2.3.0"}',
  head: { readonly clusterId: string } = { clusterId: "5e9009d684e07c95" },
): Promise<AsyncDisposable & { readonly url: string }> {
  const server = createHttpServer((request, response) => {
    response.setHeader("X-Etcd-Cluster-ID", head.clusterId);
    response.end(request.url === "/members" ? members(url) : version);
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const { port } = server.address() as AddressInfo;
  const url = `http://127.0.0.1:${port}`;
  return {
    url,
    [Symbol.asyncDispose]: async () => {
      server.closeAllConnections();
      await new Promise((resolve) => server.close(resolve));
    },
  };
}

/** Returns the error of a start that must fail, as `message [code=…]`. */
async function startError(config: ServerConfig): Promise<string> {
  try {
    await createServer(config, { logger: rememberingLogger([]), clock: new ManualClock() });
  } catch (error) {
    if (!(error instanceof StartError)) throw error;
    return `${error.message} [code=${error.fields.code}]`;
  }
  throw new Error("the member has started");
}

test.each<[string, Partial<ServerConfig>, string]>([
  [
    "without its own name",
    { name: "other" },
    `couldn't find local name "other" in the initial cluster configuration [code=name-not-in-initial-cluster]`,
  ],
  [
    "with an empty cluster",
    { initialCluster: "" },
    "initial cluster unset and no discovery URL found [code=initial-cluster-unset]",
  ],
  [
    "with a bad URL",
    { initialCluster: "garbage" },
    "error setting up initial cluster: URL scheme must be http or https:  [code=initial-cluster-invalid]",
  ],
  [
    "with a URL twice",
    { initialCluster: "main=http://127.0.0.1:1,b=http://127.0.0.1:1" },
    "initial cluster b=http://127.0.0.1:1,main=http://127.0.0.1:1 has duplicate url [code=duplicate-peer-url]",
  ],
  [
    "with peer URLs that differ from the advertised ones",
    { initialAdvertisePeerUrls: ["http://127.0.0.1:9"] },
    "--initial-cluster must include main=http://127.0.0.1:9 given --initial-advertise-peer-urls=http://127.0.0.1:9 [code=initial-cluster-url-mismatch]",
  ],
  [
    "with a name that several machines share",
    { initialCluster: "main=http://127.0.0.1:1,main=http://127.0.0.1:2" },
    "--initial-cluster must include main=http://127.0.0.1:1 given --initial-advertise-peer-urls=http://127.0.0.1:1 [code=duplicate-member-name]",
  ],
  [
    "to join a cluster that does not respond",
    { initialClusterState: "existing", initialCluster: "main=http://127.0.0.1:1,b=http://127.0.0.1:3" },
    "cannot fetch cluster info from peer urls: could not retrieve cluster information from the given urls [code=join-peers-unreachable]",
  ],
  [
    "to join a cluster without listing its members",
    { initialClusterState: "existing" },
    "cannot fetch cluster info from peer urls: could not retrieve cluster information from the given urls [code=join-no-peers-listed]",
  ],
])("a start %s is rejected and writes nothing", async (_name, options, message) => {
  await using directory = await temporaryDirectory();

  expect(await startError(memberConfig(directory.path, options))).toBe(message);

  expect(await readdir(directory.path)).toEqual([]);
});

test("warns about a second WAL in the data directory, such as a restored backup has", async () => {
  await using directory = await temporaryDirectory();
  const before = await startSingle(memberConfig(directory.path));
  await before.server.close();
  const [inside, walDir] = [join(directory.path, "member", "wal"), join(directory.path, "log")];
  await rename(inside, walDir);
  await mkdir(inside);
  await writeFile(join(inside, "0000000000000000-0000000000000000.wal"), "");

  const { server, lines } = await startSingle(memberConfig(directory.path, { walDir }));

  expect(lines.filter((line) => line.includes("code=unused-wal"))).toHaveLength(1);
  await server.close();
});

test("a symlink to the WAL directory is not a second WAL", async () => {
  await using directory = await temporaryDirectory();
  const before = await startSingle(memberConfig(directory.path));
  await before.server.close();
  const [inside, walDir] = [join(directory.path, "member", "wal"), join(directory.path, "log")];
  await rename(inside, walDir);
  await symlink(walDir, inside);

  const { server, lines } = await startSingle(memberConfig(directory.path, { walDir }));

  expect(lines.filter((line) => line.includes("code=unused-wal"))).toEqual([]);
  await server.close();
});

test("rejects a new --wal-dir until the existing WAL has been moved there", async () => {
  await using directory = await temporaryDirectory();
  const before = await startSingle(memberConfig(directory.path));
  await before.server.close();
  const [inside, walDir] = [join(directory.path, "member", "wal"), join(directory.path, "log")];
  const config = memberConfig(directory.path, { walDir });

  expect(await startError(config)).toContain("code=wal-not-moved");

  await rename(inside, walDir);
  const { server } = await startSingle(config);
  expect(server.id).toBe(before.server.id);
  await server.close();
});

test("rejects a WAL directory that contains other files or the data directory", async () => {
  await using directory = await temporaryDirectory();
  const walDir = join(directory.path, "log");
  await mkdir(walDir);
  await writeFile(join(walDir, "notes"), "");

  expect(await startError(memberConfig(join(directory.path, "data"), { walDir }))).toContain(
    "code=wal-dir-not-empty",
  );
  expect(await startError(memberConfig(walDir, { walDir }))).toContain("code=data-dir-inside-wal-dir");
  expect(await readdir(directory.path)).toEqual(["log"]);
});

test.each([
  ["whose WAL is elsewhere", {}, 1],
  ["that is forced without a WAL", { forceNewCluster: true }, 1],
  ["that is new", {}, 0],
])("the missing-WAL warning of a member %s", async (name, options, count) => {
  await using directory = await temporaryDirectory();
  if (name === "whose WAL is elsewhere") {
    const before = await startSingle(memberConfig(directory.path, { walDir: join(directory.path, "log") }));
    await before.server.close();
  }

  const { server, lines } = await startSingle(memberConfig(directory.path, options));

  expect(lines.filter((line) => line.includes("code=wal-missing"))).toHaveLength(count);
  await server.close();
});

/** A started member of the cluster that {@link fakePeer} reports. */
const PEER = '{"id":17,"peerURLs":["http://127.0.0.1:3"],"clientURLs":["http://127.0.0.1:4"]}';
const OWN_ID = nodeIdToBigInt(memberId(["http://127.0.0.1:1"], "etcd-cluster", null));

test.each([
  [
    "its ID has started",
    `[${PEER},{"id":${OWN_ID},"peerURLs":["http://127.0.0.1:1"],"clientURLs":["http://127.0.0.1:2"]}]`,
    /^member [0-9a-f]+ has already been bootstrapped \[code=already-bootstrapped\]$/,
  ],
  [
    "it was added and is expected",
    `[${PEER},{"id":18,"peerURLs":["http://127.0.0.1:1"]}]`,
    /code=must-join-existing/,
  ],
])("does not bootstrap over a running cluster: %s", async (_name, members, message) => {
  await using directory = await temporaryDirectory();
  await using peer = await fakePeer(() => members);
  const config = memberConfig(directory.path, { initialCluster: `main=http://127.0.0.1:1,b=${peer.url}` });

  expect(await startError(config)).toMatch(message);
  expect(await readdir(directory.path)).toEqual([]);
});

test("a member without data waits for restarting peers that have committed entries", async () => {
  await using directory = await temporaryDirectory();
  const members = `[${PEER},{"id":${OWN_ID},"peerURLs":["http://127.0.0.1:1"],"clientURLs":["http://127.0.0.1:2"]}]`;
  const counts = { term: 2, commit: 3, etcdIndex: 3, uptimeMs: 1, memoryBytes: 1 };
  const leaderless = { leader: null, leadingMs: null, followers: null };
  const status = { id: "11", role: "follower", version: "2.3.8", ...counts, ...leaderless };
  let asked = 0;
  const server = createHttpServer((request, response) => {
    if (request.url === "/kv/status") response.end(JSON.stringify(status));
    else if (++asked > 1) response.setHeader("X-Etcd-Cluster-ID", "5e9009d684e07c95").end(members);
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const config = memberConfig(directory.path, { initialCluster: `main=http://127.0.0.1:1,b=${url}` });

  expect(await startError(config)).toContain("code=already-bootstrapped");
  expect(await readdir(directory.path)).toEqual([]);
  server.closeAllConnections();
  server.close();
});

test("a removed member does not bootstrap its cluster again", async () => {
  await using directory = await temporaryDirectory();
  const answer = { clusterId: "" };
  await using peer = await fakePeer(() => `[${PEER}]`, undefined, answer);
  const ids = [["http://127.0.0.1:1"], [peer.url]].map((urls) => memberId(urls, "etcd-cluster", null));
  answer.clusterId = clusterId(ids.toSorted(compareNodeIds));
  const config = memberConfig(directory.path, { initialCluster: `main=http://127.0.0.1:1,b=${peer.url}` });

  expect(await startError(config)).toContain("code=removed-from-cluster");
  expect(await readdir(directory.path)).toEqual([]);
});

test("bootstraps if the peer is bootstrapping too", async () => {
  await using directory = await temporaryDirectory();
  await using peer = await fakePeer(
    () => `[{"id":17,"peerURLs":["http://127.0.0.1:3"]},{"id":${OWN_ID},"peerURLs":["http://127.0.0.1:1"]}]`,
  );
  const config = memberConfig(directory.path, { initialCluster: `main=http://127.0.0.1:1,b=${peer.url}` });

  await using server = await createServer(config, {
    logger: rememberingLogger([]),
    clock: new ManualClock(),
  });

  expect(nodeIdToBigInt(server.id)).toBe(OWN_ID);
});

test.each([
  [
    "has a member at this URL",
    `[${PEER},{"id":18,"peerURLs":["http://127.0.0.1:1"],"clientURLs":["http://127.0.0.1:2"]}]`,
  ],
  ["does not know this URL", `[${PEER}]`],
])("waits until it is cancelled if the peer is in another cluster that %s", async (_name, members) => {
  await using directory = await temporaryDirectory();
  await using peer = await fakePeer(() => members);
  const config = memberConfig(directory.path, { initialCluster: `main=http://127.0.0.1:1,b=${peer.url}` });
  const lines: string[] = [];
  const cancel = new AbortController();

  const starting = createServer(config, {
    logger: rememberingLogger(lines),
    signal: cancel.signal,
    onWaiting: () => cancel.abort(new Error("cancelled")),
  });

  await expect(starting).rejects.toThrow("cancelled");
  expect(lines.filter((line) => line.includes("code=other-cluster-running"))).toHaveLength(1);
});

test.each<[string, (url: string) => string, string]>([
  ["a different member count", (url) => `[{"id":1,"peerURLs":["${url}"]}]`, "member count is unequal"],
  [
    "different peer URLs",
    (url) => `[{"id":1,"peerURLs":["${url}"]},{"id":2,"peerURLs":["http://127.0.0.1:7"]}]`,
    "unmatched member while checking PeerURLs",
  ],
])("joining a cluster with %s is rejected before anything is written", async (_name, members, reason) => {
  await using directory = await temporaryDirectory();
  await using peer = await fakePeer(members);
  const config = memberConfig(directory.path, {
    initialClusterState: "existing",
    initialCluster: `main=http://127.0.0.1:1,b=${peer.url}`,
  });

  const message = await startError(config);

  expect(message).toMatch(/^error validating peerURLs \{ClusterID:5e9009d684e07c95 /);
  expect(message).toContain(`${reason} [code=join-membership-mismatch]`);
  expect(await readdir(directory.path)).toEqual([]);
});

test.each(["2.1.0", "3.0.0"])("joining a cluster of version %s is rejected", async (version) => {
  await using directory = await temporaryDirectory();
  await using peer = await fakePeer(
    (url) => `[{"id":1,"peerURLs":["${url}"]},{"id":2,"peerURLs":["http://127.0.0.1:1"]}]`,
    `{"etcdserver":"2.3.8","etcdcluster":"${version}"}`,
  );
  const config = memberConfig(directory.path, {
    initialClusterState: "existing",
    initialCluster: `main=http://127.0.0.1:1,b=${peer.url}`,
  });

  expect(await startError(config)).toBe(
    "incomptible with current running cluster [code=incompatible-cluster-version]",
  );
});

test("a member that has lost its data cannot join with its old ID", async () => {
  await using directory = await temporaryDirectory();
  await using peer = await fakePeer(
    (url) =>
      `[{"id":17,"peerURLs":["${url}"]},{"id":18,"peerURLs":["http://127.0.0.1:1"],"clientURLs":["http://127.0.0.1:2"]}]`,
  );
  const config = memberConfig(directory.path, {
    initialClusterState: "existing",
    initialCluster: `main=http://127.0.0.1:1,b=${peer.url}`,
  });

  expect(await startError(config)).toBe(
    "member 12 has already been bootstrapped [code=already-bootstrapped]",
  );
  expect(await readdir(directory.path)).toEqual([]);
});

test("a joining member takes its IDs and the membership from the cluster", async () => {
  await using directory = await temporaryDirectory();
  await using peer = await fakePeer(
    (url) =>
      `[{"id":17,"peerURLs":["${url}"],"name":"b","clientURLs":["http://127.0.0.1:8"]},{"id":18446744073709551615,"peerURLs":["http://127.0.0.1:1"]}]`,
  );
  const config = memberConfig(directory.path, {
    initialClusterState: "existing",
    initialCluster: `main=http://127.0.0.1:1,whatever=${peer.url}`,
  });

  await using server = await createServer(config, {
    logger: rememberingLogger([]),
    clock: new ManualClock(),
  });

  expect(server.id).toBe("ffffffffffffffff");
  expect(server.clusterId).toBe("5e9009d684e07c95");
  expect(server.members().map((member) => member.id)).toEqual(["11", "ffffffffffffffff"]);
});

test("rejects a directory that has snapshots but no WAL", async () => {
  await using directory = await temporaryDirectory();
  const config = memberConfig(directory.path, { snapshotCount: 5 });
  const { server, lines } = await startSingle(config);
  while (!lines.some((line) => line.includes("saved snapshot"))) {
    await server.do(newRequest("PUT", "/1/a"));
  }
  await server.close();
  await rm(join(directory.path, "member", "wal"), { recursive: true });

  expect(await startError(config)).toContain("code=wal-lost");
});

test("reports an unreadable WAL as an I/O error, not as corruption", async () => {
  await using directory = await temporaryDirectory();
  // A directory stands in for another user's file, which a test that runs as root could read.
  await mkdir(join(directory.path, "member/wal/0000000000000000-0000000000000000.wal"), { recursive: true });

  const error = await startError(memberConfig(directory.path));

  expect(error).toMatch(/^open wal error: .*EISDIR/);
  expect(error).toContain("code=wal-io-error");
});

test("rejects an etcd 0.4 data directory without changing it", async () => {
  await using directory = await temporaryDirectory();
  for (const name of ["snapshot", "conf", "log"]) await mkdir(join(directory.path, name));
  await writeFile(join(directory.path, "log", "x"), "");

  expect(await startError(memberConfig(directory.path))).toMatch(/0\.4.*code=data-dir-layout/);
  expect((await readdir(directory.path)).toSorted()).toEqual(["conf", "log", "snapshot"]);
});

test("repeats a first start that was interrupted before it saved anything", async () => {
  await using directory = await temporaryDirectory();
  const config = memberConfig(directory.path);
  const first = await createServer(config, { logger: rememberingLogger([]), clock: new ManualClock() });
  await first.close(); // before raft runs, so the WAL exists but is empty

  const { server } = await startSingle(config);

  expect(server.leader).toBe(server.id);
  expect(server.members().map(({ name }) => name)).toEqual(["main"]);
  await server.close();
});

test("knows the initial members before applying any entry, so it can respond to vote requests", async () => {
  await using directory = await temporaryDirectory();
  const config = memberConfig(directory.path, {
    initialCluster: "main=http://127.0.0.1:1,b=http://127.0.0.1:3",
  });

  const server = await createServer(config, { logger: rememberingLogger([]), clock: new ManualClock() });

  expect(server.raftIndex).toBe(0);
  expect(server.members().map(({ name }) => name)).toEqual(expect.arrayContaining(["b", "main"]));
  await server.close();
});
