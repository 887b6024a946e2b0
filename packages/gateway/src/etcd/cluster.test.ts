import { once } from "node:events";
import {
  createServer,
  type Http2Server,
  type IncomingHttpHeaders,
  type ServerHttp2Session,
} from "node:http2";
import { afterEach, expect, test, vi } from "vitest";
import { EtcdClient } from "./client.ts";
import { Cluster } from "./cluster.ts";
import { Connection } from "./connection.ts";
import { Writer } from "./wire.ts";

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
  /** Which cluster it belongs to. */
  id: number;
  memberId: number;
  hasLeader: boolean;
  hasUsers: boolean;
  /** The next call that needs a leader finds none. */
  isElecting: boolean;
}

interface Member {
  readonly fake: Fake;
  readonly url: string;
  /** Those that it was shown. */
  readonly tokens: Set<unknown>;
  readonly disconnect: () => void;
}

/** Why a member does not do what it is asked for; null: it does. A watch that it refuses is answered like any other. */
function refusalOf(fake: Fake, headers: IncomingHttpHeaders): Readonly<Record<string, string>> | null {
  if ((!fake.hasLeader || fake.isElecting) && headers["hasleader"] === "true") {
    fake.isElecting = false;
    return NO_LEADER;
  }
  if (headers[":path"] === "/etcdserverpb.Auth/Authenticate") return fake.hasUsers ? null : NOT_ENABLED;
  if (headers[":path"] === "/etcdserverpb.Watch/Watch") return null;
  return fake.hasUsers && headers["token"] === undefined ? NO_USER : null;
}

/** A member that has as many keys as its cluster's id says. */
async function member(id: number, revision = 100): Promise<Member> {
  const fake: Fake = {
    id,
    memberId: servers.length + 1,
    hasLeader: true,
    hasUsers: false,
    isElecting: false,
  };
  const server = createServer();
  const sessions = new Set<ServerHttp2Session>();
  server.on("session", (session) => sessions.add(session));
  servers.push(server);
  const tokens = new Set<unknown>();
  server.on("stream", (stream, headers) => {
    if (headers["token"] !== undefined) tokens.add(headers["token"]);
    stream.on("error", () => undefined);
    const refusal = refusalOf(fake, headers);
    if (refusal !== null) {
      stream.respond({ ":status": 200, ...refusal }, { endStream: true });
      return;
    }
    stream.respond({ ":status": 200 }, { waitForTrailers: true });
    stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" }));
    const answer = new Writer().message(1, (header) =>
      header.number(1, fake.id).number(2, fake.memberId).number(3, revision),
    );
    const isLogin = headers[":path"] === "/etcdserverpb.Auth/Authenticate";
    stream.end(
      (isLogin ? answer.bytes(2, Buffer.from(`token.${fake.id}`)) : answer.number(4, fake.id)).frame(),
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
  readonly strangers: string[];
} {
  const strangers: string[] = [];
  const client = new EtcdClient({
    endpoints: members.map(({ url }) => url),
    tls: () => null,
    user: members.some(({ fake }) => fake.hasUsers) ? { name: "gateway", password: "secret" } : null,
    onEndpoint: () => undefined,
    onStranger: (endpoint) => strangers.push(endpoint),
  });
  clients.push(client);
  const question = { key: Buffer.from("/a"), end: null, countOnly: true };
  return { strangers, clusterSeen: async () => (await client.range(question)).count };
}

function open(endpoint: string): Promise<Connection> {
  return Connection.open(endpoint, null);
}

test("the cluster of most endpoints is the one that is meant", async () => {
  const [stranger, a, b] = [await member(9), await member(1), await member(1)];

  const { clusterSeen, strangers } = connect(stranger, a, b);

  expect(await clusterSeen()).toBe(1);
  expect(strangers).toStrictEqual([stranger.url]);
});

test("a stranger is left out also where the cluster asks for users, and the stranger does not", async () => {
  const [stranger, a, b] = [await member(9), await member(1), await member(1)];
  for (const { fake } of [a, b]) fake.hasUsers = true;

  const { clusterSeen, strangers } = connect(stranger, a, b);

  expect(await clusterSeen()).toBe(1);
  expect(strangers).toStrictEqual([stranger.url]);
});

test("several that were just installed, each alone, are not taken for the cluster of most endpoints", async () => {
  const a = await member(1, 5_000);
  const strangers = [await member(9, 1), await member(9, 1)];
  for (const { fake } of strangers) fake.memberId = 8; // it is made of settings, which are the same
  const { clusterSeen } = connect(a, ...strangers);
  expect(await clusterSeen()).toBe(1);

  a.fake.hasLeader = false;
  a.disconnect();
  const seen = clusterSeen();
  setTimeout(() => {
    a.fake.hasLeader = true;
  }, 500);

  expect(await seen).toBe(1);
});

test("of two the one is meant that has done more than an etcd which was just installed", async () => {
  const { clusterSeen } = connect(await member(9, 4), await member(1, 5_000));

  expect(await clusterSeen()).toBe(1);
});

test("a stranger is not taken while the cluster has no leader", async () => {
  const [a, b, c] = [await member(1), await member(1), await member(1)];
  const { clusterSeen } = connect(a, b, c);
  await clusterSeen();

  a.fake.id = 9; // its machine was installed anew
  a.disconnect();
  for (const { fake } of [b, c]) fake.hasLeader = false;
  const seen = clusterSeen();
  setTimeout(() => {
    for (const { fake } of [b, c]) fake.hasLeader = true;
  }, 500);

  expect(await seen).toBe(1);
});

test("a connection that has served for long counts until it fails", async () => {
  const [a, stranger] = [await member(1), await member(9, 1)];
  const { clusterSeen } = connect(a, stranger);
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

test("after a restore most endpoints belong to another cluster, which is taken", async () => {
  const members = [await member(1), await member(1), await member(1)];
  const { clusterSeen } = connect(...members);
  await clusterSeen();

  for (const { fake, disconnect } of members) {
    fake.id = 2;
    disconnect();
  }

  expect(await clusterSeen()).toBe(2);
});

test("a restored cluster is not shown the token of the former one, which it would leave waiting", async () => {
  const members = [await member(1), await member(1), await member(1)];
  for (const { fake } of members) fake.hasUsers = true;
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

test("a member that got its leader after the connection was made has had one for as long as it answered", async () => {
  const [a, stranger] = [await member(1, 5_000), await member(9, 4_000)];
  const { clusterSeen } = connect(a, stranger);
  const clock = vi.spyOn(performance, "now").mockReturnValue(0);
  await clusterSeen();
  a.fake.isElecting = true;
  a.disconnect();
  await clusterSeen();

  clock.mockReturnValue(1_000_000);
  a.fake.isElecting = true;

  expect(await clusterSeen()).toBe(1);
});

test("an empty stranger is taken only when no member has answered for a minute, with a leader or without", async () => {
  const [a, b, c] = [await member(1), await member(9, 1), await member(1)];
  const cluster = new Cluster({ endpoints: [a.url, b.url, c.url], open, onStranger: () => undefined });
  const [toMember, toStranger] = [await open(a.url), await open(b.url)];
  const clock = vi.spyOn(performance, "now").mockReturnValue(0);
  await cluster.check(toMember);
  a.fake.hasLeader = false;

  clock.mockReturnValue(50_000);
  await cluster.check(toMember);
  clock.mockReturnValue(100_000);
  await expect(cluster.check(toStranger)).rejects.toThrow("belongs to another cluster");
  clock.mockReturnValue(111_000);
  await expect(cluster.check(toStranger)).resolves.toBeUndefined();

  for (const connection of [toMember, toStranger]) connection.close();
});

test("a member without a leader is not left for an etcd that somebody has only tried out", async () => {
  const [a, b, stranger] = [await member(1, 5_000), await member(1, 5_000), await member(9, 2)];
  const urls = [a.url, b.url, stranger.url];
  const cluster = new Cluster({ endpoints: urls, open, onStranger: () => undefined });
  const [toMember, toStranger] = [await open(a.url), await open(stranger.url)];
  const clock = vi.spyOn(performance, "now").mockReturnValue(0);
  await cluster.check(toMember);
  a.fake.hasLeader = false; // the other one is started anew

  clock.mockReturnValue(70_000);
  await cluster.check(toMember);
  await expect(cluster.check(toStranger)).rejects.toThrow("belongs to another cluster");

  for (const connection of [toMember, toStranger]) connection.close();
});

test("a member that had no leader when it was asked counts like any other once it has one", async () => {
  const [a, b, stranger] = [await member(1), await member(1), await member(9, 5_000)];
  const urls = [a.url, b.url, stranger.url];
  const cluster = new Cluster({ endpoints: urls, open, onStranger: () => undefined });
  const [toMember, toStranger] = [await open(a.url), await open(stranger.url)];
  const clock = vi.spyOn(performance, "now").mockReturnValue(0);
  a.fake.hasLeader = false;
  await cluster.check(toMember);
  cluster.led();

  clock.mockReturnValue(1_000_000);
  cluster.used(); // until the connection has ended
  await expect(cluster.check(toStranger)).rejects.toThrow("belongs to another cluster");

  for (const connection of [toMember, toStranger]) connection.close();
});

test("what is left of a cluster that has lost most members keeps nobody from the restored one", async () => {
  const [left, restored, lost] = [await member(1, 5_000), await member(2, 4_000), await member(1)];
  const urls = [left.url, restored.url, lost.url];
  const cluster = new Cluster({ endpoints: urls, open, onStranger: () => undefined });
  const [toLeft, toRestored] = [await open(left.url), await open(restored.url)];
  const clock = vi.spyOn(performance, "now").mockReturnValue(0);
  await cluster.check(toLeft);
  left.fake.hasLeader = false;

  clock.mockReturnValue(50_000);
  await cluster.check(toLeft);
  cluster.used(); // the client that has found it of no use says so
  await expect(cluster.check(toRestored)).rejects.toThrow("belongs to another cluster");
  clock.mockReturnValue(61_000);
  await expect(cluster.check(toRestored)).resolves.toBeUndefined();

  for (const connection of [toLeft, toRestored]) connection.close();
});

test("nor does it keep a client that begins then", async () => {
  const [left, restored] = [await member(1, 5_000), await member(2, 10)];
  left.fake.hasLeader = false;

  expect(await connect(left, restored).clusterSeen()).toBe(2);
});

test("behind a balancer that leads to a stranger the next attempt finds the cluster again", async () => {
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

test("the only etcd that there is is taken soon after it was restored", async () => {
  const only = await member(1);
  const cluster = new Cluster({ endpoints: [only.url], open, onStranger: () => undefined });
  const connection = await open(only.url);
  const clock = vi.spyOn(performance, "now").mockReturnValue(0);
  await cluster.check(connection);
  only.fake.id = 2;

  clock.mockReturnValue(11_000);
  await expect(cluster.check(connection)).resolves.toBeUndefined();

  expect(cluster.replacedCount).toBe(1); // who has read the old one has to read again
  connection.close();
});
