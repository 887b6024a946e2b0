import { once } from "node:events";
import {
  createServer,
  type Http2Server,
  type IncomingHttpHeaders,
  type ServerHttp2Session,
  type ServerHttp2Stream,
} from "node:http2";
import { afterEach, expect, test, vi } from "vitest";
import { EtcdClient } from "./client.ts";
import { Cluster } from "./cluster.ts";
import { Connection } from "./connection.ts";
import { Writer } from "@kv/server/internal/v3";

const NO_USER = { "grpc-status": "3", "grpc-message": "etcdserver: user name is empty" };
const NOT_ENABLED = { "grpc-status": "9", "grpc-message": "etcdserver: authentication is not enabled" };
const NO_LEADER = { "grpc-status": "14", "grpc-message": "etcdserver: no leader" };

const servers: Http2Server[] = [];
const clients: EtcdClient[] = [];

afterEach(() => {
  vi.restoreAllMocks();
  for (const client of clients.splice(0)) client.close();
  for (const server of servers.splice(0)) server.close();
});

interface Fake {
  /** The cluster ID. */
  id: number;
  memberId: number;
  hasLeader: boolean;
  isAuthEnabled: boolean;
  /** If set, the next call that requires a leader fails. */
  isElecting: boolean;
}

interface Member {
  readonly fake: Fake;
  readonly url: string;
  /** The tokens that this member has received. */
  readonly tokens: Set<unknown>;
  readonly disconnect: () => void;
}

/**
 * Returns the error status for a call, or null if it succeeds. etcd reports a rejected watch in a normal
 * response.
 */
function rejectionOf(fake: Fake, headers: IncomingHttpHeaders): Readonly<Record<string, string>> | null {
  if ((!fake.hasLeader || fake.isElecting) && headers["hasleader"] === "true") {
    fake.isElecting = false;
    return NO_LEADER;
  }
  if (headers[":path"] === "/etcdserverpb.Auth/Authenticate") return fake.isAuthEnabled ? null : NOT_ENABLED;
  if (headers[":path"] === "/etcdserverpb.Watch/Watch") return null;
  return fake.isAuthEnabled && headers["token"] === undefined ? NO_USER : null;
}

/** Starts a fake member whose key count equals its cluster ID. */
async function member(id: number, revision = 100): Promise<Member> {
  const fake: Fake = {
    id,
    memberId: servers.length + 1,
    hasLeader: true,
    isAuthEnabled: false,
    isElecting: false,
  };
  const server = createServer();
  const sessions = new Set<ServerHttp2Session>();
  server.on("session", (session) => sessions.add(session));
  servers.push(server);
  const tokens = new Set<unknown>();
  server.on("stream", (stream: ServerHttp2Stream, headers) => {
    if (headers["token"] !== undefined) tokens.add(headers["token"]);
    stream.on("error", () => undefined);
    const rejection = rejectionOf(fake, headers);
    if (rejection !== null) {
      stream.respond({ ":status": 200, ...rejection }, { endStream: true });
      return;
    }
    stream.respond({ ":status": 200 }, { waitForTrailers: true });
    stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" }));
    const response = new Writer().message(1, (header) =>
      header.number(1, fake.id).number(2, fake.memberId).number(3, revision),
    );
    const isLogin = headers[":path"] === "/etcdserverpb.Auth/Authenticate";
    stream.end(
      (isLogin ? response.bytes(2, Buffer.from(`token.${fake.id}`)) : response.number(4, fake.id)).frame(),
    );
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const address = server.address();
  const url = `http://127.0.0.1:${typeof address === "object" ? address?.port : 0}`;
  return {
    fake,
    url,
    tokens,
    disconnect: () => {
      for (const session of sessions) session.destroy();
    },
  };
}

function connect(...members: readonly Member[]): {
  readonly clusterSeen: () => Promise<number>;
  readonly mismatched: string[];
} {
  const mismatched: string[] = [];
  const client = new EtcdClient({
    endpoints: members.map(({ url }) => url),
    tls: () => null,
    user: members.some(({ fake }) => fake.isAuthEnabled) ? { name: "gateway", password: "secret" } : null,
    onEndpoint: () => undefined,
    onClusterMismatch: (endpoint) => mismatched.push(endpoint),
  });
  clients.push(client);
  const request = { key: Buffer.from("/a"), end: null, countOnly: true };
  return { mismatched, clusterSeen: async () => (await client.range(request)).count };
}

function open(endpoint: string): Promise<Connection> {
  return Connection.open(endpoint, null);
}

test("selects the cluster that most endpoints belong to", async () => {
  const [foreign, a, b] = [await member(9), await member(1), await member(1)];

  const { clusterSeen, mismatched } = connect(foreign, a, b);

  expect(await clusterSeen()).toBe(1);
  expect(mismatched).toStrictEqual([foreign.url]);
});

test("skips a foreign endpoint even if only the real cluster requires authentication", async () => {
  const [foreign, a, b] = [await member(9), await member(1), await member(1)];
  for (const { fake } of [a, b]) fake.isAuthEnabled = true;

  const { clusterSeen, mismatched } = connect(foreign, a, b);

  expect(await clusterSeen()).toBe(1);
  expect(mismatched).toStrictEqual([foreign.url]);
});

test("does not mistake several fresh single-member installs for a majority", async () => {
  const a = await member(1, 5_000);
  const mismatched = [await member(9, 1), await member(9, 1)];
  for (const { fake } of mismatched) fake.memberId = 8; // derived from the default settings
  const { clusterSeen } = connect(a, ...mismatched);
  expect(await clusterSeen()).toBe(1);

  a.fake.hasLeader = false;
  a.disconnect();
  const seen = clusterSeen();
  setTimeout(() => {
    a.fake.hasLeader = true;
  }, 500);

  expect(await seen).toBe(1);
});

test("prefers a cluster with data over a fresh install", async () => {
  const { clusterSeen } = connect(await member(9, 4), await member(1, 5_000));

  expect(await clusterSeen()).toBe(1);
});

test("does not switch to a foreign endpoint while the cluster has no leader", async () => {
  const [a, b, c] = [await member(1), await member(1), await member(1)];
  const { clusterSeen } = connect(a, b, c);
  await clusterSeen();

  a.fake.id = 9; // the machine was reinstalled
  a.disconnect();
  for (const { fake } of [b, c]) fake.hasLeader = false;
  const seen = clusterSeen();
  setTimeout(() => {
    for (const { fake } of [b, c]) fake.hasLeader = true;
  }, 500);

  expect(await seen).toBe(1);
});

test("counts a long-lived connection as contact until it fails", async () => {
  const [a, foreign] = [await member(1), await member(9, 1)];
  const { clusterSeen } = connect(a, foreign);
  const clock = vi.spyOn(performance, "now").mockReturnValue(0);
  await clusterSeen();

  clock.mockReturnValue(1_000_000);
  a.fake.hasLeader = false;
  const seen = clusterSeen();
  setTimeout(() => {
    a.fake.hasLeader = true;
  }, 500);

  expect(await seen).toBe(1);
});

test("switches to a restored cluster that most endpoints belong to", async () => {
  const members = [await member(1), await member(1), await member(1)];
  const { clusterSeen } = connect(...members);
  await clusterSeen();

  for (const { fake, disconnect } of members) {
    fake.id = 2;
    disconnect();
  }

  expect(await clusterSeen()).toBe(2);
});

test("does not send the old cluster's token to a restored cluster", async () => {
  const members = [await member(1), await member(1), await member(1)];
  for (const { fake } of members) fake.isAuthEnabled = true;
  const { clusterSeen } = connect(...members);
  await clusterSeen();

  for (const { fake, tokens, disconnect } of members) {
    fake.id = 2;
    tokens.clear();
    disconnect();
  }
  await clusterSeen();

  expect(members.flatMap(({ tokens }) => [...tokens])).toStrictEqual(["token.2"]);
});

test("counts a member as having a leader if it gained one after connecting", async () => {
  const [a, foreign] = [await member(1, 5_000), await member(9, 4_000)];
  const { clusterSeen } = connect(a, foreign);
  const clock = vi.spyOn(performance, "now").mockReturnValue(0);
  await clusterSeen();
  a.fake.isElecting = true;
  a.disconnect();
  await clusterSeen();

  clock.mockReturnValue(1_000_000);
  a.fake.isElecting = true;

  expect(await clusterSeen()).toBe(1);
});

test("switches to an empty foreign cluster only after a minute without any response", async () => {
  const [a, b, c] = [await member(1), await member(9, 1), await member(1)];
  const cluster = new Cluster({ endpoints: [a.url, b.url, c.url], open, onClusterMismatch: () => undefined });
  const [toMember, toForeign] = [await open(a.url), await open(b.url)];
  const clock = vi.spyOn(performance, "now").mockReturnValue(0);
  await cluster.check(toMember);
  a.fake.hasLeader = false;

  clock.mockReturnValue(50_000);
  await cluster.check(toMember);
  clock.mockReturnValue(100_000);
  await expect(cluster.check(toForeign)).rejects.toThrow("belongs to another cluster");
  clock.mockReturnValue(111_000);
  await expect(cluster.check(toForeign)).resolves.toBeUndefined();

  for (const connection of [toMember, toForeign]) connection.close();
});

test("does not leave a leaderless member for a barely used etcd", async () => {
  const [a, b, foreign] = [await member(1, 5_000), await member(1, 5_000), await member(9, 2)];
  const urls = [a.url, b.url, foreign.url];
  const cluster = new Cluster({ endpoints: urls, open, onClusterMismatch: () => undefined });
  const [toMember, toForeign] = [await open(a.url), await open(foreign.url)];
  const clock = vi.spyOn(performance, "now").mockReturnValue(0);
  await cluster.check(toMember);
  a.fake.hasLeader = false; // the other member is restarting

  clock.mockReturnValue(70_000);
  await cluster.check(toMember);
  await expect(cluster.check(toForeign)).rejects.toThrow("belongs to another cluster");

  for (const connection of [toMember, toForeign]) connection.close();
});

test("treats a member normally once it regains a leader", async () => {
  const [a, b, foreign] = [await member(1), await member(1), await member(9, 5_000)];
  const urls = [a.url, b.url, foreign.url];
  const cluster = new Cluster({ endpoints: urls, open, onClusterMismatch: () => undefined });
  const [toMember, toForeign] = [await open(a.url), await open(foreign.url)];
  const clock = vi.spyOn(performance, "now").mockReturnValue(0);
  a.fake.hasLeader = false;
  await cluster.check(toMember);
  cluster.markHasLeader();

  clock.mockReturnValue(1_000_000);
  cluster.markUsed(); // the connection has just ended
  await expect(cluster.check(toForeign)).rejects.toThrow("belongs to another cluster");

  for (const connection of [toMember, toForeign]) connection.close();
});

test("switches to a restored cluster although a minority of the old one still responds", async () => {
  const [left, restored, lost] = [await member(1, 5_000), await member(2, 4_000), await member(1)];
  const urls = [left.url, restored.url, lost.url];
  const cluster = new Cluster({ endpoints: urls, open, onClusterMismatch: () => undefined });
  const [toLeft, toRestored] = [await open(left.url), await open(restored.url)];
  const clock = vi.spyOn(performance, "now").mockReturnValue(0);
  await cluster.check(toLeft);
  left.fake.hasLeader = false;

  clock.mockReturnValue(50_000);
  await cluster.check(toLeft);
  cluster.markUsed(); // as the client does when a call fails
  await expect(cluster.check(toRestored)).rejects.toThrow("belongs to another cluster");
  clock.mockReturnValue(61_000);
  await expect(cluster.check(toRestored)).resolves.toBeUndefined();

  for (const connection of [toLeft, toRestored]) connection.close();
});

test("a new client prefers a restored cluster over a leaderless minority", async () => {
  const [left, restored] = [await member(1, 5_000), await member(2, 10)];
  left.fake.hasLeader = false;

  expect(await connect(left, restored).clusterSeen()).toBe(2);
});

test("reconnects to the cluster if a load balancer routes to a foreign member", async () => {
  const balancer = await member(1);
  const { clusterSeen } = connect(balancer);
  await clusterSeen();

  balancer.fake.id = 9;
  balancer.disconnect();
  const seen = clusterSeen();
  setTimeout(() => {
    balancer.fake.id = 1;
    balancer.disconnect();
  }, 500);

  expect(await seen).toBe(1);
});

test("accepts a restored cluster after a short grace period if there is one endpoint", async () => {
  const only = await member(1);
  const cluster = new Cluster({ endpoints: [only.url], open, onClusterMismatch: () => undefined });
  const connection = await open(only.url);
  const clock = vi.spyOn(performance, "now").mockReturnValue(0);
  await cluster.check(connection);
  only.fake.id = 2;

  clock.mockReturnValue(11_000);
  await expect(cluster.check(connection)).resolves.toBeUndefined();

  expect(cluster.replacedCount).toBe(1); // the mirror must be reloaded
  connection.close();
});
