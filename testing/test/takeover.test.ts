// Tests takeovers of directories that the simulator does not produce.

import { basename } from "node:path";
import { EMPTY_CONF_STATE } from "@kv/raft";
import { parseNodeId } from "@kv/raft/codec";
import { readLog } from "@kv/wal";
import { Snapshotter } from "@kv/wal/snap";
import { expect, test } from "vitest";
import { newRequest } from "../../packages/server/src/entries/v2/request.ts";
import { StoredState } from "../../packages/server/src/stored/stored-state.ts";
import { simulate } from "../sim/simulation.ts";
import type { EtcdMember, ModelEntry } from "../sim/takeover/etcd-cluster.ts";
import { databaseOf, walOf } from "../sim/takeover/etcd-files.ts";
import { listing, scenario, type Scenario } from "./scenario.test.support.ts";

type Host = Scenario["a"];

const DATABASE = "/data/member/snap/db";
const SEGMENT = "/data/member/wal/0000000000000000-0000000000000000.wal";
const REPLACE = { replaceEtcd3: true };

/** Gives the hosts in `targets` the files of a cluster of `hosts` that has one key, after any v2 writes to `v2Keys`. */
async function writeEtcdFiles(
  hosts: readonly Host[],
  targets = hosts,
  removed: readonly Host[] = [],
  v2Keys: readonly string[] = [],
): Promise<void> {
  const [log, last] = [[] as ModelEntry[], 2 * hosts.length + removed.length + v2Keys.length + 1];
  const members = hosts.map(
    (machine) =>
      ({
        machine,
        id: parseNodeId(machine.name),
        log,
        term: 1,
        commit: last,
        applied: last,
      }) as unknown as EtcdMember,
  );
  for (const kind of ["add", "publish"] as const)
    for (const member of members) log.push({ kind, member, term: 1 });
  for (const host of removed) log.push({ kind: "remove", member: members[hosts.indexOf(host)], term: 1 });
  for (const key of v2Keys) log.push({ kind: "v2", key, number: 1, term: 1 });
  log.push({ kind: "put", key: "/key", number: 7, term: 1 });
  for (const host of targets) {
    const member = members[hosts.indexOf(host)];
    host.wipe();
    await host.disk.content.makeDirectory("/data/member");
    host.disk.content.overwrite(DATABASE, databaseOf(member, false));
    host.disk.content.overwrite(SEGMENT, walOf(member));
  }
}

const filesOf = (host: Host) =>
  [...host.disk.content.files].map(([name, { bytes }]) => [name, bytes.toString("hex")]);

const systemError = (code: string) => Object.assign(new Error(code), { code, syscall: "simulated" });

test("a seed always has the same digest", async () => {
  const [first, second] = [
    await simulate({ seed: 5, takeover: true }),
    await simulate({ seed: 5, takeover: true }),
  ];

  expect([first.violation, first.digest]).toStrictEqual([null, second.digest]);
});

test("a majority changes nothing, and names the member that it waits for", () =>
  scenario(async ({ a, b, c, sleep, run }) => {
    await writeEtcdFiles([a, b, c]);
    const before = [a, b].map(filesOf);
    for (const host of [a, b]) host.start(REPLACE);
    await sleep(5_000);
    expect([a, b].map(filesOf)).toStrictEqual(before);
    expect(a.lines.find((line) => line.includes("takeover-waiting"))).toContain(c.peerUrl);

    await run([a, b, c], REPLACE);
    expect(c.read()).toBe("7");
  }));

test("a copy from before the takeover does not rejoin, because it lacks the member's votes", () =>
  scenario(async ({ a, b, c, sleep, run }) => {
    await writeEtcdFiles([a, b, c]);
    await run([a, b, c], REPLACE);
    await writeEtcdFiles([a, b, c], [c]);
    const before = filesOf(c);
    c.start(REPLACE);
    await sleep(5_000);

    expect([c.server, filesOf(c), c.hasLogged("already runs kvd")]).toStrictEqual([null, before, true]);
  }));

test("a member does not stage a corrupt download", () =>
  scenario(async ({ a, b, until }) => {
    await writeEtcdFiles([a, b]);
    const before = filesOf(b);
    a.disk.content.beforeOperation = (operation, file) => {
      if (operation === "read" && file.endsWith(".staged")) a.disk.content.content(file)[100] = 0;
    };
    for (const host of [a, b]) host.start(REPLACE);
    await until(() => b.error !== null);

    expect(b.error).toMatchObject({ fields: { code: "takeover-io-error" } });
    expect(filesOf(b)).toStrictEqual(before);
  }));

test("a database with keys next to kv's WAL is neither converted nor removed", () =>
  scenario(async ({ a, run, until }) => {
    await writeEtcdFiles([a]);
    const database = a.disk.content.content(DATABASE);
    await run([a], REPLACE);
    a.kill();
    a.disk.content.overwrite(DATABASE, database);
    a.start(REPLACE);
    await until(() => a.error !== null);

    expect(a.error).toMatchObject({ fields: { reason: expect.stringContaining("has already run") } });
    expect(a.disk.content.files.has(DATABASE)).toBe(true);
  }));

test.each([
  ["the database is corrupt", {}, DATABASE],
  ["has no valid WAL", {}, SEGMENT],
  ["/other does not exist", { walDir: "/other" }, null],
  ["--force-new-cluster", { forceNewCluster: true }, null],
])("exits and changes nothing: %s", (reason, options, corrupt) =>
  scenario(async ({ a, b, until }) => {
    await writeEtcdFiles([a, b]);
    if (corrupt !== null) a.disk.content.content(corrupt).fill(1, 16, corrupt === SEGMENT ? 32 : 8_192);
    const before = filesOf(a);
    a.start({ ...REPLACE, ...options });
    await until(() => a.error !== null);

    expect(a.error).toMatchObject({
      fields: { code: "takeover-rejected", reason: expect.stringContaining(reason) },
    });
    expect(filesOf(a)).toStrictEqual(before);
  }),
);

test("the converted store counts TTLs by the member's clock", () =>
  scenario(async ({ a, run }) => {
    await writeEtcdFiles([a]);
    await run([a], REPLACE);
    const expiration = a.listener!.process.unixNanos() + 60_000_000_000n;
    const response = await a.server!.do({ ...newRequest("PUT", "/1/ttl"), expiration });

    expect(response).toMatchObject({ event: { node: { ttl: 60 } } });
  }));

test("a removed member is not needed, and stays removed", () =>
  scenario(async ({ a, b, c, run }) => {
    await writeEtcdFiles([a, b, c], [a, b], [c]);
    await run([a, b], REPLACE);

    await expect(b.server!.removeMember(parseNodeId("c"))).rejects.toMatchObject({ code: "E_ID_REMOVED" });
  }));

test("members with a wrong data directory do not start empty next to one that waits", () =>
  scenario(async ({ a, b, c, sleep }) => {
    await writeEtcdFiles([a, b, c], [a]);
    for (const host of [a, b, c]) host.start({ ...listing("new", [a, b, c]), ...REPLACE });
    await sleep(10_000);

    expect([b.isVoter, c.isVoter]).toStrictEqual([false, false]);
  }));

test("a database that precedes its member's raft snapshot is not the source", () =>
  scenario(async ({ a, b, run }) => {
    await writeEtcdFiles([a, b]);
    const [fileSystem, state] = [a.disk.content, new StoredState(() => 0n)];
    const { entries } = await readLog("/data/member/wal", { at: { index: 0, term: 0 }, fileSystem });
    for (const entry of entries) state.apply(entry);
    const meta = { index: state.index, term: 1, confState: { ...EMPTY_CONF_STATE, voters: state.voters } };
    await new Snapshotter("/data/member/snap", { fileSystem }).save(
      meta,
      state.store.freeze().encode({ pause: async () => {} }),
    );
    fileSystem.overwrite(DATABASE, databaseOf({ log: [], applied: state.index - 1 }, false));
    await run([a, b], REPLACE);

    expect(a.read()).toBe("7");
  }));

test.each(["/data/member/", "/data/member/wal/", "/data/member/snap/"])(
  "a takeover finishes, and keeps etcd's files, if no file can leave the mount %s",
  (mount) =>
    scenario(async ({ a, run }) => {
      await writeEtcdFiles([a]);
      const { content } = a.disk;
      const [rename, before] = [content.rename.bind(content), filesOf(a)];
      content.rename = async (from, to) => {
        if (from.startsWith(mount) !== to.startsWith(mount)) throw systemError("EXDEV");
        await rename(from, to);
      };
      await run([a], REPLACE);

      const aside = filesOf(a).filter(([name]) => name.includes("replaced-etcd3"));
      expect(aside.map(([, bytes]) => bytes).toSorted()).toStrictEqual(
        before.map(([, bytes]) => bytes).toSorted(),
      );
      expect(a.read()).toBe("7");
    }),
);

test("etcd's files stay together if a mount is removed while they are being moved", () =>
  scenario(async ({ a, run, until }) => {
    await writeEtcdFiles([a]);
    const { content } = a.disk;
    content.overwrite("/data/member/snap/other", Buffer.from("other"));
    const [mount, rename] = ["/data/member/snap/", content.rename.bind(content)];
    content.rename = async (from, to) => {
      if (from.startsWith(mount) !== to.startsWith(mount)) throw systemError("EXDEV");
      if (filesOf(a).some(([name]) => name.startsWith(`${mount}.replaced-etcd3`))) throw systemError("EIO");
      await rename(from, to);
    };
    a.start(REPLACE);
    await until(() => a.error !== null);
    content.rename = rename;
    await run([a], REPLACE);

    const aside = filesOf(a).filter(([name]) => name.startsWith(`${mount}.replaced-etcd3`));
    expect(aside.map(([name]) => basename(name)).toSorted()).toStrictEqual(["db", "other"]);
  }));

// The model writes below /1, and etcd keeps its v2 accounts below /2.
test.each(["/old", "/../2/users/app", "/../2/roles/app"])(
  "a takeover needs --enable-v2 if the only v2 record is %s",
  (key) =>
    scenario(async ({ a, run, until }) => {
      await writeEtcdFiles([a], [a], [], [key]);
      a.start(REPLACE);
      await until(() => a.error !== null || a.isVoter);
      expect(a.error).toMatchObject({
        fields: { reason: expect.stringContaining("--enable-v2 is not set") },
      });

      await run([a], { ...REPLACE, enableV2: false });
      expect([a.server!.peek(`/1${key}`), a.hasLogged("takeover-v2-omitted")]).toStrictEqual([null, true]);
    }),
);

test.each([true, false])("the index exceeds etcd's v2 index with --enable-v2=%s", (enableV2) =>
  scenario(async ({ a, run }) => {
    const v2Keys = Array.from({ length: 100 }, () => "/old");
    await writeEtcdFiles([a], [a], [], v2Keys);
    await run([a], { ...REPLACE, enableV2 });

    expect(a.server!.etcdIndex).toBeGreaterThan(v2Keys.length);
  }),
);

test("a takeover with --wal-dir finishes if the default WAL directory is read-only", () =>
  scenario(async ({ a, run }) => {
    await writeEtcdFiles([a]);
    const { content } = a.disk;
    await content.makeDirectory("/wal");
    await content.rename(SEGMENT, SEGMENT.replace("/data/member", ""));
    content.beforeOperation = (operation, file) => {
      if (operation === "open" && file.startsWith("/data/member/wal/")) throw systemError("EROFS");
    };
    await run([a], { ...REPLACE, walDir: "/wal" });

    expect([a.read(), filesOf(a).filter(([name]) => name.startsWith("/data/member/wal/"))]).toStrictEqual([
      "7",
      [],
    ]);
  }));

test("a converted member does not start without its --wal-dir", () =>
  scenario(async ({ a, run, until }) => {
    await writeEtcdFiles([a]);
    await a.disk.content.makeDirectory("/wal");
    await a.disk.content.rename(SEGMENT, SEGMENT.replace("/data/member", ""));
    await run([a], { ...REPLACE, walDir: "/wal" });
    a.kill();
    const before = filesOf(a);
    a.start(REPLACE);
    await until(() => a.error !== null);

    expect(a.error).toMatchObject({ fields: { code: "wal-lost" } });
    expect(filesOf(a)).toStrictEqual(before);
  }));
