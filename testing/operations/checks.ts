// The checks that end every row. Each throws if its guarantee is broken.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { get } from "node:https";
import { etcdctl } from "../harness/etcd3-cluster.ts";
import type { ClientFiles } from "../harness/secure-cluster.ts";
import { until } from "../harness/until.ts";
import { PROGRESS, type Application } from "./application.ts";
import { MIX_PREFIX } from "./mix-rounds.ts";
import { DATA_PREFIX, type Run } from "./run.ts";

/** How kvd and etcd deny a call without credentials. */
const ANONYMOUS = /user name is empty|permission denied/;

/** How a TLS server rejects a client's certificate, or its absence. */
const REJECTED_HANDSHAKE = /^(ECONNRESET|EPIPE|ERR_SSL_\w+_ALERT_\w+)$/;

/** The checks by their guarantee, in the order in which they run. */
export const CHECKS: Readonly<Record<string, (run: Run) => Promise<void> | void>> = {
  "the members form one cluster": checkMembers,
  "every successful call of the mix took effect": checkMix,
  "a write on each member is read on the others": checkReplication,
  "the applications write, watch and hand over their locks": stopApplications,
  "every member has every acknowledged write": checkWrites,
  "a watch delivers every write once and in order": (run) =>
    [run.go, run.kv].forEach((one) => checkEvents(run, one)),
  "a lock never has two holders": (run) => [run.go, run.kv].forEach(checkLock),
  "a client without a certificate or credentials is denied": checkAccess,
};

/** Sends a GET on a new connection, and returns the status. Without `cert` and `key`, it presents no certificate. */
export async function statusOf(url: string, files: Partial<ClientFiles>): Promise<number> {
  const paths = [files.ca, files.cert, files.key];
  const [ca, cert, key] = await Promise.all(paths.map(async (path) => path && readFile(path)));
  const [response] = await once(get(url, { ca, cert, key, agent: false }), "response");
  response.resume();
  return response.statusCode;
}

/** Checks that a server closes a connection that presents these files. */
export async function assertRejectsHandshake(url: string, files: Partial<ClientFiles>): Promise<void> {
  await assert.rejects(
    statusOf(`${url}/version`, files),
    { code: REJECTED_HANDSHAKE },
    `${url} accepts the client`,
  );
}

/** Polls, because members that started empty may still be learners. */
async function checkMembers(run: Run): Promise<void> {
  const { members } = run.cluster;
  const expected = members.map(
    ({ name, peerUrl, clientUrl }) => `started, ${name}, ${peerUrl}, ${clientUrl}, false`,
  );
  const agree = async (): Promise<true> => {
    const views = new Set<string>();
    for (const member of members) {
      const list = await run.etcdctl(member, "member", "list");
      assert.deepEqual(
        new Set(list.match(/(?<=^\w+, ).*/gm)),
        new Set(expected),
        `${member.name} lists:\n${list}`,
      );
      const status = await run.etcdctl(member, "endpoint", "status", "--write-out=fields");
      views.add(`${list}${status.match(/^"(ClusterID|Leader)" : [1-9]\d*$/gm)?.join(" ")}`);
    }
    assert.equal(views.size, 1, `the members disagree:\n${[...views].join("\n")}`);
    return true;
  };
  await until("one cluster", agree, PROGRESS);
  await run.cluster.healthy();
}

async function checkReplication(run: Run): Promise<void> {
  const { members } = run.cluster;
  for (const writer of members) {
    await run.etcdctl(writer, "put", "/written-by", writer.name);
    for (const reader of members.filter((member) => member !== writer)) {
      const value = await run.etcdctl(reader, "get", "/written-by", "--print-value-only");
      assert.equal(value.trim(), writer.name, `${reader.name} does not read the write on ${writer.name}`);
    }
  }
}

async function stopApplications(run: Run): Promise<void> {
  await run.progress();
  await Promise.all(run.applications.map((application) => application.stop()));
}

async function checkWrites(run: Run): Promise<void> {
  for (const member of run.cluster.members) {
    const data = await run.etcdctl(member, "get", "--prefix", DATA_PREFIX, "--limit=1", "--write-out=json");
    assert.equal(JSON.parse(data).count, run.dataKeyCount, `${member.name} lacks some of the initial data`);
    for (const application of [run.go, run.kv]) {
      // The value of a key is its name.
      const values = await run.etcdctl(member, "get", "--prefix", application.keys, "--print-value-only");
      assertHasWrites(run, application, new Set(values.split("\n")), member.name);
    }
  }
}

async function checkMix(run: Run): Promise<void> {
  const { mix, cluster } = run;
  if (mix === null) return;
  await mix.progress();
  await mix.stop();
  mix.verify(await run.etcdctl(await cluster.healthy(), "get", "--prefix", MIX_PREFIX, "--write-out=json"));
}

function checkEvents(run: Run, application: Application): void {
  let seenRevision = 0;
  const delivered = new Set<string>();
  for (const report of application.reports) {
    if (report.type === "event") {
      const isNew = report.revision > seenRevision && !delivered.has(report.key);
      assert(isNew, `the event of ${report.key} is repeated or out of order`);
      delivered.add(report.key);
    }
    if ("revision" in report) seenRevision = report.revision;
  }
  // A program that the row has killed had no time to receive its last events.
  if (application.reports.some(({ type }) => type === "stopped"))
    assertHasWrites(run, application, application.seenKeys(), "the watch");
}

function assertHasWrites(run: Run, application: Application, keys: ReadonlySet<string>, owner: string): void {
  const missing = run.keptWritesOf(application).filter(({ key }) => !keys.has(key));
  assert(missing.length === 0, `${owner} lacks ${missing.length} writes, such as ${missing[0]?.key}`);
}

function checkLock({ library, reports }: Application): void {
  let holder: number | null = null;
  for (const report of reports) {
    if (report.type === "released" || report.type === "exited") holder = null;
    if (report.type !== "acquired") continue;
    assert(holder === null, `contenders ${holder} and ${report.contender} on ${library} both hold the lock`);
    holder = report.contender;
  }
}

/** The certificate of the applications names no user. */
async function checkAccess({ cluster, login }: Run): Promise<void> {
  const key = `${DATA_PREFIX}1`;
  for (const { clientUrl, peerUrl } of cluster.members) {
    for (const url of [clientUrl, peerUrl]) await assertRejectsHandshake(url, { ca: login.ca });
    await assert.rejects(etcdctl(clientUrl, login, "get", key), ANONYMOUS);
    await assert.rejects(etcdctl(clientUrl, login, "put", key, "anonymous"), ANONYMOUS);
    await assert.rejects(
      etcdctl(clientUrl, login, `--user=${login.user}:wrong`, "get", key),
      /authentication failed/,
    );
    // etcd 3.5 has no v2 API by default.
    assert(
      [401, 404].includes(await statusOf(`${clientUrl}/v2/keys${key}`, login)),
      "the v2 API serves a guest",
    );
  }
}
