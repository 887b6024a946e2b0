// Follows procedures of the manual that the table of operations lacks, mostly because they start without mTLS or
// authentication. Each ends with three members that have the key from before the procedure.

import { rename } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { freePorts } from "../../../../testing/harness/addresses.ts";
import { startCluster, TestCluster } from "../../../../testing/harness/cluster.ts";
import { getJson, keys, put } from "../../../../testing/harness/keys.ts";
import { kvctl } from "../../../../testing/harness/kvctl.ts";
import { initialCluster, IS_PUBLISHED, newMember, type Member } from "../../../../testing/harness/member.ts";
import { memberIds } from "../../../../testing/harness/members.ts";
import { isInstalled, outputOf } from "../../../../testing/harness/programs.ts";
import { until } from "../../../../testing/harness/until.ts";

const SLOW = { timeout: 180_000 };
const AUTO = "--initial-cluster-state=auto";
const LEVEL_3 = "--initial-feature-level=3";
const ROOT = ["-u", "root:secret"];

type Endpoint = Pick<Member, "clientUrl">;

test("a cluster at level 0 switches to auto, and then replaces a member", SLOW, async () => {
  await using cluster = await startWithKey([]);
  const { members } = cluster;
  const flags = [...initialCluster(members), AUTO, "--feature-level=3"];

  await until("the upgrade", () => kvctl(members, "cluster", "upgrade", "--level=3", "--yes"));
  for (const member of members) await restart(member, flags, members);
  const lost = members[0]!;
  const previousId = (await memberIds(lost.clientUrl)).get(lost.name);
  await lost.crash();
  await lost.moveDataAside();
  await start(lost, flags);

  await expectThreeVoters(members);
  expect((await memberIds(lost.clientUrl)).get(lost.name)).not.toBe(previousId);
});

test("a single member on localhost grows to three, one of which was a proxy", SLOW, async () => {
  await using cluster = new TestCluster(await Promise.all(["a", "b", "c"].map((name) => newMember(name))));
  const [first, second, proxy] = cluster.members as [Member, Member, Member];
  const localUrl = `http://localhost:${(await freePorts("127.0.0.1", 1))[0]}`;
  const local = [`--listen-peer-urls=${localUrl}`, `--initial-advertise-peer-urls=${localUrl}`];
  await start(first, [...local, `--initial-cluster=a=${localUrl}`, LEVEL_3]);
  await put(first.clientUrl, "/kept", "before");

  await restart(first, [...initialCluster([first]), AUTO, "--feature-level=3"], [first]);
  const hasMoved = async () => (await kvctl([first], "member", "list")).includes(first.peerUrl) || null;
  await until("the new peer URL", hasMoved);
  proxy.spawn([...initialCluster([first]), "--proxy=on"]);
  await until("a write through the proxy", () => put(proxy.clientUrl, "/proxied", ""));
  await proxy.process.kill("SIGTERM");
  await proxy.moveDataAside();
  const flags = [...initialCluster(cluster.members), AUTO, LEVEL_3];
  for (const member of [second, proxy]) {
    await start(member, flags);
    await untilHealthy([first]);
  }
  await restart(first, flags, cluster.members);

  await expectThreeVoters(cluster.members);
});

test("a backup that is restored with --level=2 runs at level 3", SLOW, async () => {
  await using cluster = await startWithKey([AUTO, LEVEL_3]);
  const { members } = cluster;
  const backups = join(members[0]!.dir, "backups");
  await kvctl(members, "backup", "--to", backups);

  await Promise.all(members.map((member) => member.process.kill("SIGTERM")));
  for (const member of members) await member.moveDataAside();
  await kvctl([], "restore", backups, "--data-dir", members[0]!.dataDir, "--level=2");
  await Promise.all(members.map((member) => start(member, [...initialCluster(members), AUTO, LEVEL_3])));

  await expectThreeVoters(members);
  for (const { clientUrl } of members)
    expect(await getJson(`${clientUrl}/kv/features`)).toMatchObject({ level: 3 });
});

test("authentication is enabled on a live cluster, and guests lose their access last", SLOW, async () => {
  await using cluster = await startWithKey([AUTO, LEVEL_3]);
  const { members } = cluster;
  const guestStatuses = () =>
    Promise.all(members.map(async ({ clientUrl }) => (await keys("PUT", clientUrl, "/guest")).status < 300));
  const changeGuest = (verb: string) =>
    kvctl(members, ...ROOT, "role", verb, "guest", "--path=/*", "--readwrite");

  await kvctl(members, "role", "add", "guest");
  await changeGuest("grant");
  await kvctl(members, "user", "add", "root:secret");
  await kvctl(members, "auth", "enable");
  await kvctl(members, ...ROOT, "user", "add", "app:staple", "--readwrite=/kept");
  await expectThreeVoters(members);
  expect(await guestStatuses()).toStrictEqual([true, true, true]);

  await changeGuest("revoke");
  await expectThreeVoters(members, "-u", "app:staple");
  expect(await guestStatuses()).toStrictEqual([false, false, false]);

  await changeGuest("grant");
  await expectThreeVoters(members);
  expect(await guestStatuses()).toStrictEqual([true, true, true]);
});

test.runIf(isInstalled("etcdctl", ["version"]))(
  "etcdctl creates a user, whose token every member rejects after auth rotate-key",
  SLOW,
  async () => {
    await using cluster = await startWithKey([AUTO, LEVEL_3]);
    const { members } = cluster;
    const { clientUrl } = members[0]!;
    for (const line of [
      "user add root:secret",
      "user add app:staple",
      "role add app",
      "role grant-permission app --prefix readwrite /app/",
      "user grant-role app app",
      "auth enable",
    ])
      await outputOf("etcdctl", [`--endpoints=${clientUrl}`, "--command-timeout=30s", ...line.split(" ")]);
    const logIn = async (): Promise<string> => {
      const body = JSON.stringify({ name: "app", password: "staple" });
      const response = await fetch(`${clientUrl}/v3/auth/authenticate`, { method: "POST", body });
      return JSON.parse(await response.text()).token;
    };
    const statusesWith = (token: string) => Promise.all(members.map((member) => putWithToken(member, token)));
    const token = await logIn();
    await expectThreeVoters(members, ...ROOT);
    expect(await statusesWith(token)).toStrictEqual([200, 200, 200]);

    await kvctl(members, ...ROOT, "auth", "rotate-key");

    await expectThreeVoters(members, ...ROOT);
    expect(await statusesWith(token)).toStrictEqual([401, 401, 401]);
    expect(await statusesWith(await logIn())).toStrictEqual([200, 200, 200]);
  },
);

test("a running cluster switches to HTTPS", SLOW, async () => {
  await using cluster = await startWithKey([AUTO, LEVEL_3]);
  const { members } = cluster;
  const pki = join(members[0]!.dir, "pki");
  await kvctl([], "cluster", "init", "--dir", pki, ...members.map((one) => `${one.name}=${hostOf(one)}`));
  const admin = [`--ca-file=${pki}/ca.crt`, `--cert-file=${pki}/admin.crt`, `--key-file=${pki}/admin.key`];
  const settings = new Map<Member, readonly string[]>();
  const apply = async (member: Member, via: readonly Endpoint[], ...flags: string[]): Promise<void> => {
    settings.set(member, [
      ...(settings.get(member) ?? [...initialCluster(members), AUTO, LEVEL_3]),
      ...flags,
    ]);
    await restart(member, settings.get(member)!, via, ...admin);
  };

  for (const member of members) {
    const dir = join(member.dir, "tls");
    await rename(join(pki, member.name), dir);
    const files = (side: string, ca: string) => [
      `--${side}cert-file=${dir}/member.crt`,
      `--${side}key-file=${dir}/member.key`,
      `--${side}trusted-ca-file=${dir}/${ca}`,
      `--${side}client-cert-auth`,
    ];
    await apply(member, members, ...files("", "client-ca.crt"), ...files("peer-", "ca.crt"));
  }

  const secure: Endpoint[] = [];
  for (const member of members) {
    const peerUrl = member.peerUrl.replace("http:", "https:");
    const clientUrl = `https://${hostOf(member)}:${(await freePorts(hostOf(member), 1))[0]}`;
    secure.push({ clientUrl });
    const id = (await memberIds(member.clientUrl)).get(member.name)!;
    await kvctl(members, ...admin, "member", "update", id, peerUrl);
    const peerFlags = [`--listen-peer-urls=${peerUrl}`, `--initial-advertise-peer-urls=${peerUrl}`];
    await apply(member, members, ...peerFlags, ...clientFlags(`${member.clientUrl},${clientUrl}`));
  }

  for (const [at, member] of members.entries())
    await apply(member, secure, ...clientFlags(secure[at]!.clientUrl));

  await expectThreeVoters(secure, ...admin);
  expect(await kvctl(secure, ...admin, "member", "list")).not.toContain("http:");
});

function hostOf({ peerUrl }: Member): string {
  return new URL(peerUrl).hostname;
}

function clientFlags(urls: string): readonly string[] {
  return [`--listen-client-urls=${urls}`, `--advertise-client-urls=${urls}`];
}

/** Starts three members, and writes the key that `expectThreeVoters` reads. */
async function startWithKey(flags: readonly string[]): Promise<TestCluster> {
  await using stack = new AsyncDisposableStack();
  const cluster = stack.use(await startCluster(3, { flagsOf: () => flags }));
  await untilHealthy(cluster.members);
  await put(cluster.members[0]!.clientUrl, "/kept", "before");
  stack.move();
  return cluster;
}

async function start(member: Member, flags: readonly string[]): Promise<void> {
  await member.spawn(flags).logged(IS_PUBLISHED);
}

async function restart(
  member: Member,
  flags: readonly string[],
  via: readonly Endpoint[],
  ...login: string[]
): Promise<void> {
  await member.process.kill("SIGTERM");
  await start(member, flags);
  await untilHealthy(via, ...login);
}

function untilHealthy(via: readonly Endpoint[], ...login: string[]): Promise<string> {
  return until("a healthy cluster", () => kvctl(via, ...login, "cluster", "status"));
}

/** The quorum reads also make every member apply the earlier changes. */
async function expectThreeVoters(via: readonly Endpoint[], ...login: string[]): Promise<void> {
  const hasVoters = async () =>
    (await untilHealthy(via, ...login)).match(/^\w+ +\w+ +(leader|follower) /gm)?.length === 3 || null;
  await until("three voters", hasVoters);
  for (const endpoint of via)
    expect(await kvctl([endpoint], ...login, "--no-sync", "get", "--quorum", "/kept")).toBe("before\n");
}

async function putWithToken({ clientUrl }: Member, authorization: string): Promise<number> {
  const body = JSON.stringify({ key: btoa("/app/key") });
  const response = await fetch(`${clientUrl}/v3/kv/put`, {
    method: "POST",
    headers: { authorization },
    body,
  });
  await response.arrayBuffer();
  return response.status;
}
