// Tests takeovers of directories that etcd 3, etcdutl and kvd 1.3.0 have written, and compares the simulator's imitation
// of etcd's files with them.

import { globSync, mkdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { EntryType, type Entry } from "@kv/raft";
import { decodeConfChange } from "@kv/raft/codec";
import { nodeFileSystem, pathsOf, readLog } from "@kv/wal";
import { expect, test } from "vitest";
import { decodeEntry } from "../../packages/server/src/entries/kinds.ts";
import { decodeMessage } from "../../packages/server/src/entries/v3/protobuf.ts";
import { bucketsOf } from "../../packages/server/test/support/etcd-snapshot.ts";
import { temporaryDirectory } from "../../packages/server/test/support/server.ts";
import { ETCD_REQUEST, isInert } from "../../packages/server/src/start/takeover/etcd-entries.ts";
import { readEtcdMember } from "../../packages/server/src/start/takeover/etcd-member.ts";
import type { Command, EtcdMember } from "../sim/takeover/etcd-cluster.ts";
import { databaseOf, walOf } from "../sim/takeover/etcd-files.ts";
import { unpackRecording } from "../support/etcd3-recordings.mjs";
import { scenario, type Scenario } from "./scenario.test.support.ts";

type Host = Scenario["a"];

const REPLACE = { replaceEtcd3: true };
const [MERGE, OMIT] = [true, false].map((enableV2) => ({ ...REPLACE, enableV2 }));

/** The files of each recording, by their paths below it. Scenarios cannot wait for the real disk. */
const FILES = new Map<string, [string, Buffer][]>();
for (const name of [
  "etcd-3.5-three",
  "etcdutl-etcd-three",
  "1.3.0-staged",
  "1.3.0-fenced",
  "1.3.0-committed",
]) {
  await using directory = await temporaryDirectory();
  unpackRecording(name, directory.path);
  const paths = globSync("**", { cwd: directory.path }).filter((path) =>
    statSync(join(directory.path, path)).isFile(),
  );
  // etcd grows its database by 16 MB, of which it has used the first few pages.
  FILES.set(
    name,
    paths.map((path) => [path, Buffer.from(readFileSync(join(directory.path, path)).subarray(0, 131_072))]),
  );
}

async function load(name: string, hosts: readonly Host[]): Promise<void> {
  for (const host of hosts) {
    host.wipe();
    for (const [path, bytes] of FILES.get(name)!.filter(([one]) => one.startsWith(`${host.name}/`))) {
      await host.disk.content.makeDirectory(join("/data", path.slice(2), ".."));
      host.disk.content.overwrite(join("/data", path.slice(2)), bytes);
    }
  }
}

const filesOf = (host: Host) =>
  [...host.disk.content.files].map(([name, { bytes }]) => [name, bytes.toString("base64")]);
const keysOf = ({ server }: Host) => [server!.peek("/1/key"), server!.peek("/1/v2-key")];

test.each([
  [MERGE, "5"],
  [OMIT, null],
])("with %j, the v2 key is %s", (options, value) =>
  scenario(async ({ a, b, c, run }) => {
    await load("etcd-3.5-three", [a, b, c]);
    await run([a, b, c], options);

    for (const host of [a, b, c])
      expect([...keysOf(host), host.hasLogged("takeover-v2-omitted")]).toStrictEqual([
        "7",
        value,
        value === null,
      ]);
  }),
);

test.each([
  ["is not set", [REPLACE, REPLACE, REPLACE]],
  ["some members would take over", [OMIT, MERGE, OMIT]],
])("all members exit and change nothing if --enable-v2 is unclear: %s", (reason, options) =>
  scenario(async ({ a, b, c, until }) => {
    const hosts = [a, b, c];
    await load("etcd-3.5-three", hosts);
    const before = hosts.map(filesOf);
    for (const [at, host] of hosts.entries()) host.start(options[at]);
    await until(() => hosts.every(({ error }) => error !== null));

    const fields = { reason: expect.stringContaining(reason), hint: expect.stringMatching(/=true.*=false/) };
    expect(hosts.map(({ error }) => error)).toMatchObject(hosts.map(() => ({ fields })));
    expect(hosts.map(filesOf)).toStrictEqual(before);
  }),
);

test.each([0, 1, 2])("all members name member %i if one of its values differs", (odd) =>
  scenario(async ({ a, b, c, until }) => {
    const hosts = [a, b, c];
    await load("etcdutl-etcd-three", hosts);
    // The field `value` of the record of /key.
    const database = hosts[odd].disk.content.content("/data/member/snap/db");
    for (let at; (at = database.indexOf("\u0020\u0002\u002A\u00017")) !== -1;) database.write("8", at + 4);
    const before = hosts.map(filesOf);
    for (const host of hosts) host.start(REPLACE);
    await until(() => hosts.every(({ error }) => error !== null));

    expect(hosts.map(({ error }) => error)).toMatchObject(
      hosts.map(() => ({ fields: { odd: hosts[odd].name } })),
    );
    expect(hosts.map(filesOf)).toStrictEqual(before);
  }),
);

test.each([
  ["1.3.0-staged", MERGE, "5"],
  ["1.3.0-staged", OMIT, null],
  ["1.3.0-fenced", REPLACE, "5"],
  ["1.3.0-fenced", OMIT, "5"],
  ["1.3.0-committed", REPLACE, "5"],
  ["1.3.0-committed", OMIT, "5"],
])("finishes the takeover %s with %j", (name, options, value) =>
  scenario(async ({ a, b, c, run }) => {
    await load(name, [a, b, c]);
    await run([a, b, c], options);

    for (const host of [a, b, c])
      expect([...keysOf(host), host.server!.logId, host.hasLogged("takeover-v2-omitted")]).toStrictEqual([
        "7",
        value,
        a.server!.logId,
        value === null,
      ]);
    expect(await a.server!.maintenance.verifyState()).toMatchObject({ equal: true });
  }),
);

test.each([1, 2, 3])("a disk from an earlier restore of the same snapshot exits (seed %i)", (seed) =>
  scenario(async ({ a, b, c, d, run, sleep, until }) => {
    await load("etcdutl-etcd-three", [a, b, c]);
    await run([a, b, c], REPLACE);
    for (let i = 0; i < 20; i++) await a.write("first");
    a.kill();
    d.disk.moveFrom(a.disk);
    await load("etcdutl-etcd-three", [a, b, c]);
    await run([a, b, c], REPLACE);
    await b.write("second");
    a.kill();
    await sleep(5_000);

    a.disk.moveFrom(d.disk);
    (b.server!.leader === b.server!.id ? b : c).listener!.process.pause(5_000);
    a.start(REPLACE);
    await until(() => a.error !== null && b.isVoter && c.isVoter);
    expect([a.error, b.read(), c.read()]).toMatchObject([
      { fields: { code: "log-divergence" } },
      "second",
      "second",
    ]);
  }, seed),
);

/** What the recorder has sent to etcd, after the member's own entries. */
const COMMANDS: readonly Command[] = [
  { kind: "put", key: "/key", number: 1 },
  { kind: "put", key: "/key", number: 7 },
  { kind: "put", key: "/deleted", number: 3 },
  { kind: "delete", key: "/deleted", number: 0 },
  { kind: "v2", key: "/v2-key", number: 5 },
  { kind: "grant", key: "", number: 6 },
  { kind: "deleteMissing" },
];

/** Decodes an entry without the fields that only route its response. */
function meaningOf(entry: Entry): unknown {
  if (isInert(entry)) return null;
  if (entry.type === EntryType.ConfChange) {
    const { type, nodeId, context } = decodeConfChange(entry.data!);
    return { type, nodeId, context: JSON.parse(Buffer.from(context!).toString()) };
  }
  const request = decodeEntry(entry.data!);
  if (request !== null) return { ...request, idHigh: 0, idLow: 0 };
  return decodeMessage(ETCD_REQUEST, Buffer.from(entry.data!), { depth: 8, items: 8 });
}

async function contentOf(dataDir: string) {
  const paths = pathsOf(dataDir);
  const { entries, hardState } = await readLog(paths.wal, {
    at: { index: 0, term: 0 },
    fileSystem: nodeFileSystem,
  });
  const { key, lease, meta } = bucketsOf(readFileSync(paths.v3Database));
  const options = {
    fileSystem: nodeFileSystem,
    level: 3,
    enableV2: true,
    budgetBytes: () => 1e9,
    pause: async () => {},
  };
  const { report } = await readEtcdMember(paths, options);
  const index = meta.find(([name]) => String(name) === "consistent_index");
  return { entries, hardState, report, buckets: { key, lease, index } };
}

test.each(["3.4", "3.5"])("the simulator writes the files that etcd %s does", async (version) => {
  await using directory = await temporaryDirectory();
  const real = await contentOf(unpackRecording(`etcd-${version}`, directory.path)[0]);
  const machine = { name: "a", address: "10.0.0.1", peerUrl: "http://10.0.0.1:2380" };
  const { term, commit } = real.hardState;
  const member = {
    machine,
    id: real.report.id,
    isLearner: false,
    term,
    commit,
    applied: real.entries.length,
  } as unknown as EtcdMember;
  // The model has no entries that change nothing, except for a leader's first.
  const commands = [{ kind: "add", member }, ...COMMANDS] as Command[];
  const own = [{ kind: "noop" }, { kind: "publish", member }] as Command[];
  member.log = real.entries.map((entry) => ({
    ...((isInert(entry) ? own : commands).shift() ?? { kind: "noop" }),
    term: entry.term,
  }));
  const paths = pathsOf(join(directory.path, "imitation"));
  for (const path of [paths.snap, paths.wal]) mkdirSync(path, { recursive: true });
  writeFileSync(paths.v3Database, databaseOf(member, version === "3.4"));
  writeFileSync(join(paths.wal, "0000000000000000-0000000000000000.wal"), walOf(member));
  const imitation = await contentOf(join(directory.path, "imitation"));

  expect(commands).toStrictEqual([]);
  expect(imitation.entries.map(meaningOf)).toStrictEqual(real.entries.map(meaningOf));
  expect(imitation.buckets).toStrictEqual(real.buckets);
  expect({ ...imitation.report, clusterId: null }).toStrictEqual({ ...real.report, clusterId: null });
});
