// Starts on a copy of each recorded single-member data directory (conformance/fixtures/README.md). The server
// must hold the same state as etcd did, or be rejected as etcd was. KV_FIXTURES selects another folder of
// recordings. apps/kvd/test/process/etcd-data-dirs.test.ts covers the multi-member ones.

import { createHash } from "node:crypto";
import { existsSync, globSync, readdirSync, readFileSync } from "node:fs";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { unpackArchive } from "../../../../testing/support/unpack-archive.mjs";
import type { ServerConfig } from "../config/config.ts";
import { clientHandler } from "../http/client-handler.ts";
import { bodyOf, fakeRequest, headerOf } from "../../test/support/http/fake-request.ts";
import { silentLogger } from "../../../http/test/support/silent-logger.ts";
import { createServer } from "../server.ts";
import {
  memberConfig,
  ManualClock,
  rememberingLogger,
  startSingle,
  temporaryDirectory,
  advanceUntil,
  type TestMember,
} from "../../test/support/server.ts";

const FIXTURES = join(
  process.env["KV_FIXTURES"] ?? join(import.meta.dirname, "../../../../conformance/fixtures"),
  "disk",
);

/**
 * etcd 2.3.8 rejects zeros after the last frame. kv treats them as a torn write (see the README of @kv/wal).
 */
const STARTS_HERE: Readonly<Record<string, string>> = { "v238-zero-tail": "v238-basic" };

/** Root credentials, for recordings that have auth enabled. */
const ROOT = { authorization: `Basic ${Buffer.from("root:rootpw").toString("base64")}` };
// Some WALs are 64 MB and slow to unpack on a busy machine.
const LARGE_LOG = { timeout: 60_000 };
const DAY_MS = 86_400_000;
const HEARTBEATS_OF_TWO_VERSION_CHECKS = 100;

interface RecordedMember {
  readonly id: string;
  readonly name: string;
  readonly peerURLs: readonly string[];
  readonly clientURLs: readonly string[];
}

interface State {
  readonly headers: Readonly<Record<string, string>>;
  readonly body: unknown;
  readonly hidden?: Readonly<Record<string, { readonly status: number; readonly body: unknown }>>;
  readonly members: readonly RecordedMember[];
}

interface Expected {
  readonly name?: string;
  readonly flags?: readonly string[];
  readonly starts?: boolean;
  readonly log?: readonly string[];
  readonly filesAfter?: readonly string[];
  readonly beforeStop?: State;
  readonly afterRestart?: Readonly<Record<string, State>>;
  readonly proxyClusterFile?: unknown;
}

/** A clock that is past every recorded TTL, except those of the keys that are meant to survive. */
class LateClock extends ManualClock {
  override unixMs(): number {
    return super.unixMs() + 365 * DAY_MS;
  }
}

const folders = readdirSync(FIXTURES).map((folder) => ({ folder, expected: expectedOf(folder) }));
const singles = folders.filter(({ folder, expected }) => isSingleMember(folder, expected));
const started = singles.filter(({ folder, expected }) => expected.starts !== false || folder in STARTS_HERE);
const rejected = singles.filter(
  ({ folder, expected }) => expected.starts === false && !(folder in STARTS_HERE),
);

test("each recording is classified as starting or rejected", () => {
  expect(started.length + rejected.length).toBe(singles.length);
  expect(singles.length).toBeGreaterThan(0);
});

describe.each(started)("$folder", ({ folder, expected }) => {
  const { reference, state } = stateOf(expectedOf(STARTS_HERE[folder] ?? folder));
  const [self] = state.members;
  let directory: AsyncDisposable & { readonly path: string };
  let config: ServerConfig;

  beforeAll(async () => {
    directory = await temporaryDirectory();
    unpack(folder, directory.path);
    config = configFor(join(directory.path, "data"), self, expected);
  }, LARGE_LOG.timeout);
  afterAll(() => directory[Symbol.asyncDispose]());

  if (folder.startsWith("v3423")) {
    test("is rejected without takeOverV3Data", LARGE_LOG, async () => {
      const before = digestOf(config.dataDir);

      const start = createServer(memberConfig(config.dataDir), {
        logger: rememberingLogger([]),
        clock: new ManualClock(),
      });

      await expect(start).rejects.toMatchObject({ name: "StartError", code: "E_V3_DATA" });
      await expect(start).rejects.toMatchObject({
        message: "experimental-v3demo cannot be disabled once it is enabled",
        fields: { code: "v3-data-present" },
      });
      expect(digestOf(config.dataDir)).toBe(before);
    });
  }

  test("serves the same state as etcd, also after a restart", LARGE_LOG, async () => {
    const database = v3DatabaseOf(config.dataDir);
    // Startup publishes the member, and updates the cluster version if another release wrote the data.
    const index = Number(state.headers["X-Etcd-Index"]) + (reference.startsWith("2.3.") ? 0 : 1);
    const server = await startSingle(config, new LateClock());
    try {
      await advanceUntil(server, () => server.server.etcdIndex >= index);
      for (let i = 0; i < HEARTBEATS_OF_TWO_VERSION_CHECKS; i++) server.clock.advance(config.heartbeatMs);
      await server.disk.idle();

      expect(server.server.etcdIndex).toBe(index);
      await expectState(server, state);
      expect(v3DatabaseOf(config.dataDir)).toBe(database);
      const files = await readdir(config.dataDir, { recursive: true });
      expect(files).toEqual(expect.arrayContaining(brokenFiles(expected)));
    } finally {
      await server.server.close();
    }

    // One forced start is enough: the member is now alone.
    const again = await startSingle({ ...config, forceNewCluster: false }, new LateClock());
    try {
      await advanceUntil(again, () => again.server.etcdIndex > index);
      expect(again.server.etcdIndex).toBe(index + 1);
      await expectState(again, state);
    } finally {
      await again.server.close();
    }
  });
});

test.each(rejected)("$folder is rejected and left unchanged", async ({ folder, expected }) => {
  await using directory = await temporaryDirectory();
  unpack(folder, directory.path);
  const dataDir = join(directory.path, "data");
  const before = digestOf(dataDir);

  const start = createServer(memberConfig(dataDir), {
    logger: rememberingLogger([]),
    clock: new ManualClock(),
  });

  await expect(start).rejects.toMatchObject({ name: "StartError", code: "E_LOG" });
  // kv's detail in parentheses is more precise than etcd's.
  const [beginning = ""] = /read wal error/.exec(expected.log?.join("\n") ?? "") ?? [];
  await expect(start).rejects.toThrow(
    new RegExp(`^${beginning} \\(.* \\(${corruptionOf(folder)}\\)\\) and cannot be repaired$`),
  );
  expect(digestOf(dataDir)).toBe(before);
});

/** The position of the corruption, according to the WAL dump. */
function corruptionOf(folder: string): string {
  const dump = readFileSync(join(FIXTURES, folder, "wal-dump.json"), "utf8");
  const offset = /"offset":(\d+)[^{}]*"crcOK":false/.exec(dump)?.[1];
  const segment = /[0-9a-f]{16}-[0-9a-f]{16}\.wal/.exec(dump)?.[0];
  if (offset === undefined || segment === undefined)
    throw new Error(`the dump of ${folder} shows no corruption`);
  return `${segment} at offset ${offset}`;
}

const MEMBERS = "v238-members";
const FORCED = "v238-members-force-new";
const hasForced = folders.filter(({ folder }) => folder === FORCED);

test.each(hasForced)("forcing the source member of $folder gives the same state as etcd", async () => {
  await using directory = await temporaryDirectory();
  unpack(MEMBERS, directory.path);
  const state = expectedOf(FORCED).beforeStop;
  if (state === undefined) throw new Error("nothing recorded");
  const dataDir = join(directory.path, "data", "m2");
  const config = { ...configFor(dataDir, state.members[0], {}), forceNewCluster: true };
  const index = Number(state.headers["X-Etcd-Index"]);

  const forced = await startSingle(config);
  try {
    await advanceUntil(forced, () => forced.server.etcdIndex >= index);

    expect(forced.server.etcdIndex).toBe(index);
    await expectState(forced, state);
  } finally {
    await forced.server.close();
  }
});

async function expectState(member: TestMember, state: State): Promise<void> {
  const { server, clock } = member;
  const handler = clientHandler(server, { now: () => clock.unixNanos(), logger: silentLogger });
  const get = async (path: string) => handler(fakeRequest("GET", path, { headers: ROOT }));
  const json = async (path: string): Promise<unknown> => JSON.parse(await bodyOf(await get(path)));

  const keys = await get("/v2/keys/?recursive=true&sorted=true");
  expect(headerOf(keys, "X-Etcd-Cluster-Id")).toBe(state.headers["X-Etcd-Cluster-Id"]);
  expect(comparable(JSON.parse(await bodyOf(keys)))).toStrictEqual(comparable(state.body));
  for (const [key, { status, body }] of Object.entries(state.hidden ?? {})) {
    const hidden = await get(`/v2/keys${key}?recursive=true&sorted=true`);
    expect(hidden.status).toBe(status);
    expect(comparable(JSON.parse(await bodyOf(hidden)))).toStrictEqual(comparable(body));
  }
  expect(await json("/v2/members")).toStrictEqual({ members: state.members });
}

/** Removes `ttl`, which depends on the time of the request, and the index in errors. */
function comparable(value: unknown): unknown {
  return JSON.parse(JSON.stringify(value), function (name, inner: unknown) {
    return name === "ttl" || name === "index" ? undefined : inner;
  });
}

/** The corrupt files that etcd renamed. */
function brokenFiles(expected: Expected): string[] {
  const files = (expected.filesAfter ?? []).map((line) => line.split(" ")[0] ?? "");
  return files.filter((file) => file.endsWith(".broken"));
}

function configFor(dataDir: string, self: RecordedMember | undefined, expected: Expected): ServerConfig {
  if (self === undefined) throw new Error("no member recorded");
  return memberConfig(dataDir, {
    name: self.name,
    // Each start publishes the client URLs again, so they must match the recording.
    advertiseClientUrls: self.clientURLs,
    // The peer URLs of a restored backup. etcd uses localhost regardless of its flags.
    initialAdvertisePeerUrls: self.peerURLs,
    forceNewCluster: expected.flags?.includes("--force-new-cluster") ?? false,
    etcd3Peers: false,
    takeOverV3Data: v3DatabaseOf(dataDir) !== null,
  });
}

/** The state recorded from etcd 2.3.8 if there is one, otherwise from the newest version. */
function stateOf(expected: Expected): { readonly reference: string; readonly state: State } {
  const [reference, state] =
    Object.entries(expected.afterRestart ?? {}).findLast(
      ([version], _i, all) => version === "2.3.8" || all.every(([other]) => other !== "2.3.8"),
    ) ?? [];
  if (reference === undefined || state === undefined) throw new Error("nothing recorded");
  return { reference, state };
}

function isSingleMember(folder: string, expected: Expected): boolean {
  if (expected.proxyClusterFile !== undefined) return false;
  return globSync(join(FIXTURES, folder, "wal-dump.json")).length === 1 || expected.name !== undefined;
}

function expectedOf(folder: string): Expected {
  const expected: Expected = JSON.parse(readFileSync(join(FIXTURES, folder, "expected.json"), "utf8"));
  return expected;
}

function unpack(folder: string, directory: string): void {
  unpackArchive(join(FIXTURES, folder, "data.tar.gz"), directory);
}

/** The bytes of the v3 database, or null when there is none. */
function v3DatabaseOf(dataDir: string): string | null {
  const file = join(dataDir, "member", "snap", "db");
  return existsSync(file) ? createHash("sha1").update(readFileSync(file)).digest("hex") : null;
}

/** Names and contents of all files. */
function digestOf(directory: string): string {
  const hash = createHash("sha1");
  for (const entry of readdirSync(directory, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue;
    const file = join(entry.parentPath, entry.name);
    hash.update(file).update(readFileSync(file));
  }
  return hash.digest("hex");
}
