// Runs one Patroni scope with two nodes on the v3 API and one on the v2 API.

import process from "node:process";
import { expect, test } from "vitest";
import { isInstalled } from "../../../../../testing/harness/programs.ts";
import { SecureCluster } from "../../../../../testing/harness/secure-cluster.ts";
import { until } from "../../../../../testing/harness/until.ts";
import { PatroniNode, POSTGRES_BIN } from "./patroni-node.ts";

/** Several times the TTL of the leader key. */
const SLOW = { timeoutMs: 150_000 };

test.runIf(isInstalled("patroni") && isInstalled(`${POSTGRES_BIN}/postgres`))(
  "Patroni has one primary at a time through restarts, switchovers and a failover",
  { timeout: 600_000 },
  async ({ onTestFailed }) => {
    await using cluster = await SecureCluster.start();
    const password = "secret";
    const files = await cluster.addUser("patroni", { readwrite: ["/service/demo/*"], password });
    const store = { ...files, endpoints: cluster.endpoints, username: "patroni", password };

    await using first = await PatroniNode.start("first", { ...store, api: "etcd3" });
    const nodes = [first];
    onTestFailed(() =>
      nodes.forEach(({ name, log }) => process.stderr.write(`${name}:\n${log.slice(-5_000)}\n`)),
    );
    await until("the first primary", () => primaryAmong(nodes), SLOW);
    await using second = await PatroniNode.start("second", { ...store, api: "etcd3" });
    await using v2 = await PatroniNode.start("v2", { ...store, api: "etcd" });
    nodes.push(second, v2);
    // The first row must not arrive in a base backup, which would leave open whether the replica streams yet. Patroni
    // also promotes a replica that does not. That replica lacks the old primary's last record, so the old primary cannot follow it.
    for (const node of [second, v2])
      await until(`the backup of ${node.name}`, () => node.query("select 1"), SLOW);
    await until("a table", () => first.query("create table if not exists steps (step int)"), SLOW);

    let step = 0;
    async function replicate(primary: PatroniNode, replicas: readonly PatroniNode[]): Promise<void> {
      await primary.query(`insert into steps values (${++step})`);
      for (const replica of replicas) {
        const hasRows = async () =>
          (await replica.query("select count(*) from steps")) === String(step) || null;
        await until(`step ${step} on ${replica.name}`, hasRows, SLOW);
      }
    }

    await replicate(first, [second, v2]);
    await cluster.killLeader();
    await cluster.rollingRestart();
    await switchOver(first, v2);
    await replicate(v2, [first, second]);
    await cluster.killLeader();
    await switchOver(v2, second);
    await replicate(second, [first, v2]);

    // A v2 node and a v3 node race for the leader key when its lease expires.
    await second.crash();
    const winner = await until("a failover", () => primaryAmong([first, v2]), SLOW);
    await replicate(winner, [first, v2]);

    const terms = nodes
      .flatMap((node) => node.terms.map((term) => ({ name: node.name, ...term })))
      .toSorted((a, b) => a.start - b.start);
    expect(terms.map(({ name }) => name)).toStrictEqual(["first", "v2", "second", winner.name]);
    expect(terms.filter(({ start }, index) => start < (terms[index - 1]?.end ?? 0))).toStrictEqual([]);
  },
);

async function primaryAmong(nodes: readonly PatroniNode[]): Promise<PatroniNode | null> {
  // Reading the log output first spares Patroni most of the polling.
  for (const node of nodes.filter(({ terms }) => terms.at(-1)?.end === Infinity))
    if ((await fetch(`${node.apiUrl}/primary`, { method: "HEAD" })).ok) return node;
  return null;
}

/** Repeats the request, because Patroni rejects it while a node is slow to report its state. */
async function switchOver(from: PatroniNode, to: PatroniNode): Promise<void> {
  const body = JSON.stringify({ leader: from.name, candidate: to.name });
  const request = async () => {
    if ((await primaryAmong([to])) !== null) return true;
    const response = await fetch(`${from.apiUrl}/switchover`, { method: "POST", body });
    throw new Error(await response.text());
  };
  await until(`a switchover to ${to.name}`, request, SLOW);
}
