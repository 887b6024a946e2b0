// Starts kvd on copies of data directories written by real etcd servers (conformance/fixtures/README.md), and
// expects the responses of etcd 2.3.8. This file covers the clusters and two single-member directories; the
// tests of @kv/server cover all single-member directories in process.

import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { nodeFileSystem, scanLog } from "@kv/wal";
import { expect, test } from "vitest";
import { freePorts, nextHost, lockRecordedAddresses } from "../../../../testing/harness/addresses.ts";
import { join as joinCluster, leave } from "../../../../testing/harness/cluster.ts";
import { get, getJson, keys, put } from "../../../../testing/harness/keys.ts";
import { Member, newMember } from "../../../../testing/harness/member.ts";
import { outputOf } from "../../../../testing/harness/programs.ts";
import { until } from "../../../../testing/harness/until.ts";

// KV_FIXTURES overrides the fixtures directory.
const FIXTURES = join(
  process.env["KV_FIXTURES"] ?? join(import.meta.dirname, "../../../../conformance/fixtures"),
  "disk",
);
const REFERENCE = "2.3.8";

interface RecordedMember {
  readonly id: string;
  readonly name: string;
  readonly peerURLs: readonly string[];
  readonly clientURLs: readonly string[];
}

interface State {
  readonly headers: Readonly<Record<string, string>>;
  readonly body: unknown;
  readonly hidden?: Readonly<Record<string, { readonly body: unknown }>>;
  readonly members: readonly RecordedMember[];
}

interface Expected {
  readonly token?: string;
  readonly extraFlags?: readonly string[];
  readonly removedMember?: string;
  readonly beforeStop: State;
  readonly afterRestart: Readonly<Record<string, State>>;
  readonly users?: unknown;
  readonly roles?: unknown;
  readonly checks?: Readonly<Record<string, number>>;
}

test.each(["v238-snapshots", "v200-basic"])("%s: serves all data of a single member", async (folder) => {
  await using fixture = await unpack(folder);
  const recorded = stateOf(fixture.expected);
  const [self] = recorded.members;
  if (self === undefined) throw new Error("no member recorded");
  const host = nextHost();
  const [client, peer] = await freePorts(host, 2);
  await using server = new Member({
    name: self.name,
    dir: fixture.dir,
    clientUrl: `http://${host}:${client}`,
    peerUrl: `http://${host}:${peer}`,
  });

  await server.start(advertising(self));

  await expectState(server, recorded);
  const index = Number(recorded.headers["X-Etcd-Index"]);
  expect((await put(server.clientUrl, "/written-after", "x")).modifiedIndex).toBe(index + 1);
  await server.crash();
  await server.start(advertising(self));
  expect((await get(server.clientUrl, "/written-after")).modifiedIndex).toBe(index + 1);
  await expectEtcdFormat(server);
});

test("v238-basic: keeps etcd's format when the cluster moves to a new member with default settings", async () => {
  await using fixture = await unpack("v238-basic");
  const host = nextHost();
  const [client, peer] = await freePorts(host, 2);
  const urls = { clientUrl: `http://${host}:${client}`, peerUrl: `http://${host}:${peer}` };
  await using old = new Member({
    name: stateOf(fixture.expected).members[0]!.name,
    dir: fixture.dir,
    ...urls,
    timeouts: "production",
  });
  await using added = await newMember("added", undefined, { timeouts: "production" });
  await old.start();
  await until("the new peer URL", async () => {
    const { members } = await getJson<{ members: readonly RecordedMember[] }>(`${old.clientUrl}/v2/members`);
    return members[0]?.peerURLs[0] === old.peerUrl || null;
  });

  await joinCluster([old], added);
  await leave(added, old);

  await until("a write", () => put(added.clientUrl, "/written-after", "x"));
  await expectEtcdFormat(added);
});

test("v238-auth: keeps the users, passwords, roles and permissions", async () => {
  await using fixture = await unpack("v238-auth");
  const recorded = stateOf(fixture.expected);
  const [self] = recorded.members;
  if (self === undefined) throw new Error("no member recorded");
  const host = nextHost();
  const [client, peer] = await freePorts(host, 2);
  await using server = new Member({
    name: self.name,
    dir: fixture.dir,
    clientUrl: `http://${host}:${client}`,
    peerUrl: `http://${host}:${peer}`,
  });
  await server.start(advertising(self));
  const getAs = async (path: string, credentials: string | null) => {
    const headers = credentials === null ? {} : { authorization: `Basic ${btoa(credentials)}` };
    const response = await fetch(`${server.clientUrl}/v2${path}`, { headers });
    return { status: response.status, body: await response.json() };
  };

  expect(await getAs("/auth/enable", null)).toStrictEqual({ status: 200, body: { enabled: true } });
  const whole = await getAs("/keys/?recursive=true&sorted=true", "root:rootpw");
  expect(whole.body).toStrictEqual(recorded.body);
  expect((await getAs("/auth/users", "root:rootpw")).body).toStrictEqual(fixture.expected.users);
  expect((await getAs("/auth/roles", "root:rootpw")).body).toStrictEqual(fixture.expected.roles);
  const statuses = {
    "alice GET /pub/a": (await getAs("/keys/pub/a", "alice:alicepw")).status,
    "alice GET /priv/b": (await getAs("/keys/priv/b", "alice:alicepw")).status,
    "guest GET /pub/a": (await getAs("/keys/pub/a", null)).status,
    "wrong password": (await getAs("/keys/pub/a", "alice:wrong")).status,
  };
  expect(statuses).toStrictEqual(fixture.expected.checks);
});

test.each(["v238-three-members", "v238-joined-by-snapshot", "v238-members"])(
  "%s: the members reconnect at their stored peer URLs",
  async (folder) => {
    await lockRecordedAddresses();
    await using fixture = await unpack(folder);
    const recorded = stateOf(fixture.expected);
    await using stack = new AsyncDisposableStack();
    const started = recorded.members.filter(({ name }) => name !== "");
    const members = started.map((member) =>
      stack.use(
        new DataMember({
          name: member.name,
          dir: fixture.dir,
          clientUrl: member.clientURLs.join(","),
          peerUrl: member.peerURLs[0] ?? "",
        }),
      ),
    );

    await Promise.all(members.map((member) => member.start(fixture.expected.extraFlags ?? [])));

    for (const member of members) await expectState(member, recorded);
    if (fixture.expected.removedMember !== undefined) await expectRemovedStops(fixture.dir);
    for (const member of members) await expectEtcdFormat(member);
  },
);

/**
 * Returns the flags that advertise a member's recorded URLs. Otherwise the start changes its client URLs, and a
 * single member updates its peer URLs a second later, which takes an index.
 */
function advertising({ clientURLs, peerURLs }: RecordedMember): readonly string[] {
  return [
    "--advertise-client-urls",
    clientURLs.join(","),
    "--initial-advertise-peer-urls",
    peerURLs.join(","),
  ];
}

/** Checks that a rollback is still possible: the level is 0, and the WAL has no record that etcd would reject. */
async function expectEtcdFormat({ clientUrl, dataDir }: Member): Promise<void> {
  expect(await getJson(`${clientUrl}/kv/features`)).toMatchObject({ level: 0 });
  const at = { index: Number.MAX_SAFE_INTEGER, term: 0 };
  const scan = await scanLog(join(dataDir, "member/wal"), {
    at,
    fileSystem: nodeFileSystem,
    visitor: { isDone: () => false },
  });
  expect(scan.format).toBeUndefined();
}

/** Checks that m1 of v238-members exits, because its data records its removal. */
async function expectRemovedStops(dir: string): Promise<void> {
  const host = nextHost();
  const [client, peer] = await freePorts(host, 2);
  await using removed = new DataMember({
    name: "m1",
    dir,
    clientUrl: `http://${host}:${client}`,
    peerUrl: `http://${host}:${peer}`,
  });

  expect(await removed.spawn().exit()).toStrictEqual({ code: 0, signal: null });
}

/** A member whose fixture holds the data directories of several members. */
class DataMember extends Member {
  override get dataDir(): string {
    return join(this.dir, "data", this.name);
  }
}

async function expectState(server: Member, recorded: State): Promise<void> {
  // Startup writes one entry per member, and possibly the cluster version.
  const index = Number(recorded.headers["X-Etcd-Index"]);
  const listing = await until("the writes of the start", async () => {
    const now = await keys("GET", server.clientUrl, "/?recursive=true&sorted=true");
    return now.etcdIndex >= index ? now : null;
  });

  expect(listing.etcdIndex).toBe(index);
  expect(withoutTtl(listing.body)).toStrictEqual(withoutTtl(recorded.body));
  for (const [key, { body }] of Object.entries(recorded.hidden ?? {})) {
    const hidden = await keys("GET", server.clientUrl, `${key}?recursive=true&sorted=true`);
    expect(withoutTtl(hidden.body)).toStrictEqual(withoutTtl(body));
  }
  const { members } = await getJson<{ members: readonly RecordedMember[] }>(`${server.clientUrl}/v2/members`);
  expect(members).toStrictEqual(recorded.members);
  const response = await fetch(`${server.clientUrl}/v2/keys/`);
  expect(response.headers.get("x-etcd-cluster-id")).toBe(recorded.headers["X-Etcd-Cluster-Id"]);
  await response.body?.cancel();
}

/** Removes the `ttl` fields, which depend on the current time. */
function withoutTtl(value: unknown): unknown {
  return JSON.parse(JSON.stringify(value), function (name, inner: unknown) {
    return name === "ttl" ? undefined : inner;
  });
}

function stateOf(expected: Expected): State {
  const state = expected.afterRestart[REFERENCE];
  if (state === undefined) throw new Error(`nothing recorded for ${REFERENCE}`);
  return state;
}

/** Extracts a fixture into `data` in a temporary directory, which is deleted on disposal. */
async function unpack(folder: string): Promise<{ dir: string; expected: Expected } & AsyncDisposable> {
  const dir = await mkdtemp(join(tmpdir(), "kvd-data-"));
  await outputOf("tar", ["-xzf", join(FIXTURES, folder, "data.tar.gz"), "-C", dir]);
  const expected = JSON.parse(await readFile(join(FIXTURES, folder, "expected.json"), "utf8")) as Expected;
  return { dir, expected, [Symbol.asyncDispose]: () => rm(dir, { recursive: true, force: true }) };
}
