// Classifies every recorded data directory under each relevant flag.

import { globSync, rmSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { EMPTY_CONF_STATE, parseNodeId } from "@kv/raft";
import { nodeFileSystem, pathsOf, WalError } from "@kv/wal";
import { StagedSwitch } from "@kv/wal/internal";
import { expect, onTestFinished, test } from "vitest";
import { ETCD3_RECORDINGS, unpackRecording } from "../../../../testing/support/etcd3-recordings.mjs";
import { unpackArchive } from "../../../../testing/support/unpack-archive.mjs";
import type { ServerConfig } from "../config/config.ts";
import { StartError } from "../errors/fatal-errors.ts";
import { memberConfig, temporaryDirectory } from "../../test/support/server.ts";
import { classify } from "./classify.ts";
import { inspect } from "./inspect.ts";

const ROOT = join(import.meta.dirname, "../../../..");

/** The columns of the table. The WAL directory of the last one is empty. */
const FLAGS: readonly Partial<ServerConfig>[] = [
  {},
  { forceNewCluster: true },
  { replaceEtcd3: true },
  { takeOverV3Data: true },
  { takeOverV3Data: true, featureLevel: 3 },
  { walDir: "elsewhere" },
];

/** An exclamation mark starts a rejection's code, and a plus sign a warning's. */
const [KV, PRESENT, HIDDEN, NOT_MOVED] = [
  "etcd2-or-kv",
  "!v3-data-present",
  "!v3-data-hidden",
  "!wal-not-moved",
];
const all = (result: string): string[] => FLAGS.map(() => result);
const MEMBER = [KV, KV, KV, KV, KV, NOT_MOVED];
const ETCD3 = [PRESENT, PRESENT, "etcd3", `${KV} +v3-data-hidden`, HIDDEN, PRESENT];
const COMMITTED = [PRESENT, PRESENT, "takeover-committed", PRESENT, PRESENT, PRESENT];

/** The first row whose pattern matches a directory applies. */
const TABLE: readonly (readonly [RegExp, readonly string[]])[] = [
  [/^v200-/, all("old-layout")],
  [/^v238-proxy-dir/, ["empty", "empty +wal-missing", "empty", "empty", "empty", "empty"]],
  [/^v(2013|238)-/, MEMBER],
  [/^v3423-v2only/, [PRESENT, PRESENT, "etcd3", KV, KV, PRESENT]],
  [/^v3423-mixed-v3/, ETCD3],
  [/^kv /, MEMBER],
  [/^etcd-on-kv-wal/, [PRESENT, PRESENT, "stray-database", KV, KV, PRESENT]],
  [/^etcdutl-kv-wal-dir/, all("!restored-snapshot-unusable")],
  [/^(etcd-|etcdutl-etcd|etcdutl-kv-changed)/, ETCD3],
  [/^(etcdutl-kv|1\.3\.0-converting)/, all("etcdutl-restored")],
  [/^1\.3\.0-committed a/, MEMBER],
  [/^1\.3\.0-committed b/, ETCD3.with(4, `${KV} +v3-data-hidden`)],
  [/^1\.3\.0-committed c/, COMMITTED],
  [/^1\.3\.0-staged/, ETCD3],
  [/^1\.3\.0-fenced/, ETCD3.with(4, `${KV} +v3-data-hidden`)],
];

const archivesIn = (folder: string, nameOf: (path: string) => string) =>
  globSync("**/data.tar.gz", { cwd: join(ROOT, folder) }).map((path) => ({
    name: nameOf(dirname(path)),
    unpack: (directory: string) => unpackArchive(join(ROOT, folder, path), directory),
  }));

const RECORDINGS = [
  ...archivesIn("conformance/fixtures/disk", (path) => path),
  ...archivesIn("packages/server/fixtures", (path) => `kv ${path}`),
  ...ETCD3_RECORDINGS.map((name: string) => ({
    name,
    unpack: (directory: string) => unpackRecording(name, directory),
  })),
];

function codeOf(error: unknown): string {
  if (error instanceof WalError) return `!${error.code}`;
  if (error instanceof StartError) return `!${error.fields?.["code"]}`;
  throw error;
}

async function classifyUnder(dataDir: string, flags: Partial<ServerConfig>): Promise<string> {
  const config = memberConfig(dataDir, {
    ...flags,
    walDir: flags.walDir ? join(dataDir, flags.walDir) : null,
  });
  const paths = pathsOf(dataDir, { walDir: config.walDir ?? "" });
  try {
    const found = classify(await inspect({ config, paths, fileSystem: nodeFileSystem }), config);
    if (found.kind === "rejected") return codeOf(found.error);
    const warnings = "warnings" in found ? found.warnings.map(([, { code }]) => `+${code}`) : [];
    return [found.kind, ...warnings].join(" ");
  } catch (error) {
    return codeOf(error);
  }
}

const classifyUnderAll = (dataDir: string) =>
  Promise.all(FLAGS.map((flags) => classifyUnder(dataDir, flags)));

const filesIn = (cwd: string) =>
  globSync("**", { cwd }).map((name) => [name, statSync(join(cwd, name), { bigint: true }).mtimeNs]);

test.for(RECORDINGS)(
  "classifies $name without changing it",
  { timeout: 60_000 },
  async ({ name, unpack }) => {
    await using directory = await temporaryDirectory();
    unpack(directory.path);
    const before = filesIn(directory.path);
    const members = globSync(["{,*/,data/*/}{member,proxy}", "data/snap"], { cwd: directory.path }).map(
      (path) => dirname(path),
    );

    expect(members).not.toHaveLength(0);
    for (const member of members.filter((path) => !path.includes("replaced-"))) {
      const [, expected] = TABLE.find(([pattern]) => pattern.test(`${name} ${member}`)) ?? [];
      expect(await classifyUnderAll(join(directory.path, member)), member).toStrictEqual(expected);
    }
    expect(filesIn(directory.path)).toStrictEqual(before);
  },
);

test.for([
  ["etcd-3.5", "member/snap/db", MEMBER.with(2, "!takeover-rejected")],
  ["etcd-3.5", "member", ["empty", "empty +wal-missing", "empty", "empty", "empty", "empty"]],
  ["1.3.0-committed", "member/wal", all("!E_LOG_LOST")],
] as const)("classifies %s without its %s", async ([name, path, expected]) => {
  await using directory = await temporaryDirectory();
  const [dataDir] = unpackRecording(name, directory.path);
  rmSync(join(dataDir, path), { recursive: true });

  expect(await classifyUnderAll(dataDir)).toStrictEqual(expected);
});

test.for(["etcd-3.5", "etcd-on-kv-snapshot"])(
  "a takeover of %s that is interrupted at any step of the switch is still committed",
  async (name) => {
    await using directory = await temporaryDirectory();
    const [dataDir] = unpackRecording(name, directory.path);
    const found: string[] = [];
    // Each rename is a step, so the directory before it is what a crash would leave.
    const rename = async (from: string, to: string): Promise<void> => {
      if (files.isCommitted && !to.endsWith(".committed"))
        found.push(await classifyUnder(dataDir, { replaceEtcd3: true }));
      await nodeFileSystem.rename(from, to);
    };
    const files = await StagedSwitch.open(pathsOf(dataDir), { ...nodeFileSystem, rename });
    onTestFinished(() => files.close());
    const id = parseNodeId("a");
    const meta = { index: 100, term: 5, confState: { ...EMPTY_CONF_STATE, voters: [id] } };
    await files.stage("plan", meta, Buffer.from("{}"));
    await files.fence({ nodeId: id, clusterId: id }, meta, 4);
    await files.commit(1);

    await files.finish();

    expect(found.length).toBeGreaterThan(4);
    expect(new Set(found)).toStrictEqual(new Set(["takeover-committed"]));
  },
);
