// Moves random keys from kv to etcd and back through snapshots, with the tools of each etcd version.

import { readFileSync, rmSync, truncateSync, existsSync } from "node:fs";
import { dirname, join } from "node:path";
import process from "node:process";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { KVCTL_MAIN } from "../../../../../testing/harness/built-programs.ts";
import { startCluster } from "../../../../../testing/harness/cluster.ts";
import { get, put } from "../../../../../testing/harness/keys.ts";
import { kvctl, runKvctl } from "../../../../../testing/harness/kvctl.ts";
import {
  initialCluster,
  newMember,
  startSingle,
  type Member,
} from "../../../../../testing/harness/member.ts";
import { outputOf } from "../../../../../testing/harness/programs.ts";
import { until } from "../../../../../testing/harness/until.ts";

const NEWER = (process.env["KV_NEWER_ETCD"] ?? "").split(":");
const [ETCD_35 = ""] = NEWER;
const SEED = Number(process.env["KV_SEED"] ?? 1);
const ROOT = "--user=root:secret";

const keys = fc
  .array(fc.constantFrom("", "", "a", "b", "_h", "..", "~value", "~relative", "\0", "\xff"), {
    minLength: 1,
    maxLength: 5,
  })
  .map((names) => btoa(names.join("/") || "\0"));
const values = fc
  .tuple(fc.uint8Array({ minLength: 1 }), fc.constantFrom(0, 5, 50, 500, 5_000))
  .map(([bytes, length]) => Buffer.alloc(length, bytes).toString("base64"));
const operations = fc.uniqueArray(fc.record({ key: keys, value: values, lease: fc.constantFrom(0, 0, 7) }), {
  selector: ({ key }) => key,
});

async function post({ clientUrl }: Member, path: string, body: object, authorization = "") {
  const response = await fetch(`${clientUrl}/v3/${path}`, {
    method: "POST",
    body: JSON.stringify(body),
    headers: authorization ? { authorization } : {},
  });
  const text = await response.text();
  if (!response.ok) throw new Error(`${path}: ${text}`);
  return JSON.parse(text);
}

async function write(member: Member, seed: number, token?: string): Promise<void> {
  for (const [first, ...rest] of await fc.sample(operations, { seed, numRuns: 100 })) {
    const removal = first === undefined ? [] : [{ request_delete_range: { key: first.key } }];
    await post(
      member,
      "kv/txn",
      { success: [...removal, ...rest.map((one) => ({ request_put: one }))] },
      token,
    );
  }
}

const login = async (member: Member): Promise<string> =>
  (await until("a login", () => post(member, "auth/authenticate", { name: "root", password: "secret" })))
    .token;

const dump = (member: Member, token?: string) =>
  until("all keys", () => post(member, "kv/range", { key: "AA==", range_end: "AA==" }, token));

const etcdctl = ({ clientUrl }: Member, line: string) =>
  outputOf(join(dirname(ETCD_35), "etcdctl"), [
    `--endpoints=${clientUrl}`,
    "--dial-timeout=30s",
    "--command-timeout=30s",
    ...line.split(" "),
  ]);

/** etcd 3.4, which is on the PATH, has these commands in etcdctl. */
const snapshotTool = (etcd: string, ...args: string[]) =>
  outputOf(etcd === "etcd" ? "etcdctl" : join(dirname(etcd), "etcdutl"), ["snapshot", ...args]);

async function restore(etcd: string, file: string, members: readonly Member[]): Promise<void> {
  for (const { name, dataDir, peerUrl } of members) {
    rmSync(dataDir, { recursive: true, force: true });
    const flags = [`--name=${name}`, `--data-dir=${dataDir}`, `--initial-advertise-peer-urls=${peerUrl}`];
    await snapshotTool(etcd, "restore", file, ...flags, ...initialCluster(members));
  }
  await Promise.all(members.map((member) => member.start(initialCluster(members))));
}

async function checkAccounts(member: Member): Promise<void> {
  await etcdctl(member, "get --prefix /a/ --count-only -w=fields --user=app:secret");
  for (const line of ["get /a", "put /a/b 1"])
    await expect(etcdctl(member, `${line} --user=app:secret`)).rejects.toThrow("permission denied");
  await expect(etcdctl(member, "get /a/b")).rejects.toThrow("user name is empty");
  expect(await etcdctl(member, `lease timetolive 7 ${ROOT}`)).toContain("TTL(900s)");
}

test.skipIf(ETCD_35 === "").each(["etcd", ...NEWER])(
  "keys, revisions, leases and users go to etcd number %# and back",
  { timeout: 300_000 },
  async (command) => {
    await using kvd = await startSingle(["--initial-feature-level=3"]);
    await using etcd = await newMember("etcd", [command]);
    const file = join(kvd.dir, "snapshot.db");
    await dump(kvd);
    await post(kvd, "lease/grant", { ID: 7, TTL: 900 });
    await write(kvd, SEED);
    const accounts = [
      "user add root:secret",
      "user grant-role root root",
      "user add app:secret",
      "role add app",
    ];
    const grants = ["role grant-permission app --prefix read /a/", "user grant-role app app", "auth enable"];
    for (const line of [...accounts, ...grants]) await etcdctl(kvd, line);
    const saved = await dump(kvd, await login(kvd));
    await etcdctl(kvd, `snapshot save ${file} ${ROOT}`);
    await kvd.crash();

    const { revision } = JSON.parse(await snapshotTool(command, "status", file, "-w=json"));
    expect(revision).toBeGreaterThanOrEqual(Number(saved.header.revision));
    await restore(command, file, [kvd]);
    expect((await dump(kvd, await login(kvd))).kvs).toEqual(saved.kvs);
    await kvd.crash();
    await restore(command, file, [etcd]);
    const token = await login(etcd);
    expect(await dump(etcd, token)).toMatchObject({ header: { revision: String(revision) }, kvs: saved.kvs });
    await checkAccounts(etcd);

    await write(etcd, SEED + 1, token);
    await post(etcd, "kv/compaction", { revision: revision + 50, physical: true }, token);
    const changed = await dump(etcd, token);
    await etcdctl(etcd, `snapshot save ${file} ${ROOT}`);
    await snapshotTool(command, "status", file); // checks the pages after etcd has split and merged them
    rmSync(kvd.dataDir, { recursive: true });
    const pipeline = 'cat "$0" | "$@" 2>&1';
    const args = [file, process.execPath, KVCTL_MAIN, "restore", "-", "--data-dir", kvd.dataDir];
    expect(await outputOf("sh", ["-c", pipeline, ...args])).toMatch(/etcd has changed this data.*auth=on/s);
    await kvd.start(initialCluster([kvd]));
    const back = await dump(kvd, await login(kvd));
    expect(back.kvs).toEqual(changed.kvs);
    expect(back.header.revision).toMatch(/^\d{14}$/);
    await checkAccounts(kvd);
  },
);

test.skipIf(ETCD_35 === "")(
  "a cluster is saved without quorum, and restored with etcdutl",
  { timeout: 300_000 },
  async () => {
    await using cluster = await startCluster(2, { flagsOf: () => ["--initial-feature-level=3"] });
    const [survivor, lost] = cluster.members as [Member, Member];
    const file = join(survivor.dir, "snapshot.db");
    await dump(survivor);
    const hidden = await until("a write", () => put(survivor.clientUrl, "/_hidden", "1"));
    await until("a write", () => etcdctl(survivor, "put plain 2"));
    const saved = await dump(survivor);
    await lost.crash();
    await etcdctl(survivor, `snapshot save ${file}`);
    await survivor.crash();

    await restore(ETCD_35, file, cluster.members);

    expect(await dump(lost)).toMatchObject({
      header: { revision: expect.stringMatching(/^\d{14}$/) },
      kvs: saved.kvs,
    });
    expect(await get(lost.clientUrl, "/_hidden")).toEqual(hidden);
    expect(await kvctl([], "data", "inspect", file)).toMatch(/verdict +good/);
    truncateSync(file, readFileSync(file).length - 1);
    const target = join(survivor.dir, "target");
    expect((await runKvctl([], "restore", file, "--data-dir", target)).output).toContain(
      "the snapshot is truncated",
    );
    expect(existsSync(target)).toBe(false);
  },
);
