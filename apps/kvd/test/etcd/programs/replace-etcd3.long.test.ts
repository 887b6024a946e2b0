// Replaces etcd 3.5 by kvd, and kvd by etcd, under Kubernetes, Patroni and Vault. Nothing restarts these programs,
// so each check fails if one of them has exited.

import process from "node:process";
import { expect, onTestFailed, test } from "vitest";
import { AcknowledgedWrites, lostKeys, putKeys } from "../../../../../testing/harness/acknowledged-writes.ts";
import { ETCD_35, Etcd3Cluster } from "../../../../../testing/harness/etcd3-cluster.ts";
import { isInstalled } from "../../../../../testing/harness/programs.ts";
import { until } from "../../../../../testing/harness/until.ts";
import { CONTROLLER_LEASE, ControlPlane, type List } from "./control-plane.ts";
import { PatroniNode } from "./patroni-node.ts";
import { Vault } from "./vault-cluster.ts";

const isEnabled =
  ETCD_35 !== "" &&
  ["kube-apiserver", "kube-controller-manager", "patroni", "vault"].every((name) => isInstalled(name));

const PATIENT = { timeoutMs: 180_000 };
const POLL = { timeout: PATIENT.timeoutMs, interval: 500 };
const CONFIG_MAPS = "/api/v1/namespaces/default/configmaps";
/** Outlasts a switch on a loaded machine. */
const LOCK_TTL_SECONDS = 90;
const WRITE_PAUSE_MS = 200;

/** Checks that a program works, has all its data and holds its original lock. */
type Check = (stage: string) => Promise<void>;

test.runIf(isEnabled)(
  "Kubernetes, Patroni and Vault keep their locks and writes from etcd to kvd and back",
  { timeout: 1_200_000 },
  async () => {
    await using cluster = await Etcd3Cluster.start(3);
    await using programs = new AsyncDisposableStack();
    await cluster.etcdctl("auth enable");
    const checks: Check[] = [];
    for (const start of [startKubernetes, startPatroni, startVault])
      checks.push(await start(cluster, programs));
    await using writes = putKeys(cluster, 50);

    async function checkAll(stage: string): Promise<void> {
      await writes.advance(50);
      expect(await lostKeys(cluster, writes)).toStrictEqual([]);
      for (const check of checks) await check(stage);
    }

    await checkAll("etcd");

    await cluster.stop();
    await cluster.takeOver();
    await checkAll("kvd");
    await outlastLocks(cluster);
    await checkAll("kvd-later");

    await cluster.rollBack();
    await checkAll("rollback");
    await outlastLocks(cluster);
    await checkAll("rollback-later");
  },
);

/** Waits until every lease that has not been renewed since the switch has expired. */
async function outlastLocks(cluster: Etcd3Cluster): Promise<void> {
  const [, id] = (await cluster.etcdctl(`lease grant ${LOCK_TTL_SECONDS}`)).split(" ");
  const poll = { ...POLL, interval: 2_000 };
  await expect.poll(() => cluster.etcdctl(`lease timetolive ${id}`), poll).toContain("already expired");
}

async function startKubernetes(cluster: Etcd3Cluster, programs: AsyncDisposableStack): Promise<Check> {
  const kubernetes = programs.use(new ControlPlane());
  await kubernetes.start(cluster);
  const lease = async () => (await kubernetes.get<{ spec: Record<string, unknown> }>(CONTROLLER_LEASE)).spec;
  const { holderIdentity, acquireTime } = await lease();
  const create = (name: string) => kubernetes.create(CONFIG_MAPS, { metadata: { name } });
  const list = async (query = "") =>
    (await kubernetes.get<List>(CONFIG_MAPS + query)).items.map(({ metadata }) => metadata.name);
  const writes = programs.use(new AcknowledgedWrites([create], WRITE_PAUSE_MS));

  return async (stage) => {
    await writes.advance(5);
    expect(await writes.missingFrom(list)).toStrictEqual([]);
    // Only the API server's watch on the store updates the cache that serves this list.
    await create(`${stage}-listed`);
    await expect.poll(() => list("?resourceVersion=0"), POLL).toContain(`${stage}-listed`);

    await using watch = kubernetes.kubectl("get", "configmaps", "--watch");
    await expect.poll(() => watch.output, POLL).toContain(`${stage}-listed`);
    await create(`${stage}-watched`);
    await expect.poll(() => watch.output, POLL).toContain(`${stage}-watched`);

    // The controller manager has watched the namespaces since before the first switch.
    await kubernetes.create("/api/v1/namespaces", { metadata: { name: stage } });
    await kubernetes.get(`/api/v1/namespaces/${stage}/serviceaccounts/default`);
    expect(await lease()).toMatchObject({ holderIdentity, acquireTime, leaseTransitions: 0 });
  };
}

async function startPatroni(cluster: Etcd3Cluster, programs: AsyncDisposableStack): Promise<Check> {
  const [username, password] = ["patroni", "secret"];
  const files = await cluster.addUser(username, { readwrite: ["/service/demo/*"], password });
  const store = { ...files, api: "etcd3", endpoints: cluster.endpoints, username, password } as const;
  async function startNode(name: string): Promise<PatroniNode> {
    const node = programs.use(await PatroniNode.start(name, store, LOCK_TTL_SECONDS));
    onTestFailed(() => void process.stderr.write(`--- ${name}\n${node.log.slice(-5_000)}\n`));
    await expect
      .poll(async () => (await fetch(`${node.apiUrl}/${name}`, { method: "HEAD" })).ok, POLL)
      .toBe(true);
    return node;
  }
  const primary = await startNode("primary");
  const replica = await startNode("replica");
  const lock = await until("the leader key", () => oldestKey(cluster, "/service/demo/leader"), PATIENT);

  return async (stage) => {
    // The setting reaches the replica through the store.
    const body = JSON.stringify({ postgresql: { parameters: { "test.stage": stage } } });
    const patch = async () => (await fetch(`${primary.apiUrl}/config`, { method: "PATCH", body })).text();
    await expect.poll(patch, POLL).toContain(`"${stage}"`);
    await expect.poll(() => replica.query("show test.stage"), POLL).toBe(stage);
    expect(await oldestKey(cluster, "/service/demo/leader")).toBe(lock);
    expect([primary.terms, replica.terms]).toMatchObject([[{ end: Infinity }], []]);
  };
}

async function startVault(cluster: Etcd3Cluster, programs: AsyncDisposableStack): Promise<Check> {
  const vault = programs.use(await Vault.on(cluster, { lock_timeout: `${LOCK_TTL_SECONDS}s` }));
  await vault.addServer();
  await vault.addServer();
  await vault.mountSecrets();
  const { url } = await vault.active();
  const lock = await oldestKey(cluster, "/vault/core/lock");
  const write = (name: string) => vault.call("PUT", `secret/${name}`, { name });
  const list = async () => ((await vault.call("LIST", "secret/")) as { data: { keys: string[] } }).data.keys;
  const writes = programs.use(new AcknowledgedWrites([write], WRITE_PAUSE_MS));

  return async () => {
    await writes.advance(5);
    expect(await writes.missingFrom(list)).toStrictEqual([]);
    expect((await vault.active()).url).toBe(url);
    expect(await oldestKey(cluster, "/vault/core/lock")).toBe(lock);
    // The standby still waits for the lock.
    const contenders = () => cluster.etcdctl("get --prefix /vault/core/lock --count-only -w=fields");
    await expect.poll(contenders, POLL).toContain('"Count" : 2\n');
  };
}

/** Identifies one acquisition of a lock, by the name, create revision, value and lease of its key. */
async function oldestKey(cluster: Etcd3Cluster, prefix: string): Promise<string> {
  const output = await cluster.etcdctl(`get --prefix ${prefix} --sort-by=CREATE --limit=1 -w=fields`);
  const fields = output.match(/^"(Key|CreateRevision|Value|Lease)" .*/gm) ?? [];
  expect(fields).toHaveLength(4);
  return fields.join("\n");
}
