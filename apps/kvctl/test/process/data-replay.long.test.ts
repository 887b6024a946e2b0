// Runs `kvctl data` on the data directories of running kvd and etcd servers.

import { once } from "node:events";
import { mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, describe, expect, test, vi } from "vitest";
import { start } from "../harness/kvctl-process.ts";
import { replayer } from "../harness/replayer.ts";
import type { Member } from "../harness/replayer.ts";
import { findServers } from "../harness/servers-under-test.ts";
import type { ServerUnderTest } from "../harness/servers-under-test.ts";
import { TIMEOUT_FLAGS } from "../../../../testing/harness/kvctl.ts";

const servers = findServers();
const etcd = servers.filter(({ kind }) => kind === "etcd");

/** inspect's exit code for a valid directory. etcd 3.6 would not start from one that uses the v2 API. */
const VALID_EXIT_CODE = { kvd: 0, etcd: 9, other: 0 };
/** Enough keys to trigger several snapshots. */
const KEY_COUNT = 300;
/** Generous, for loaded machines. */
const WAIT_OPTIONS = { timeout: 30_000, interval: 100 };
const SLOW = { timeout: 240_000 };
const directories: string[] = [];
let members: readonly Member[] = [];

afterEach(async () => {
  await replayer.stopCluster(members);
  members = [];
  for (const directory of directories.splice(0)) rmSync(directory, { recursive: true, force: true });
});

async function startCluster({ program, args }: ServerUnderTest, size: number): Promise<readonly Member[]> {
  const directory = mkdtempSync(join(tmpdir(), "kvctl-data-"));
  directories.push(directory);
  ({ members } = await replayer.startCluster(program, { size }, directory, [
    ...args,
    "--snapshot-count",
    "50",
  ]));
  return members;
}

async function kvctl(...argv: readonly string[]): Promise<{ code: unknown; stdout: string; stderr: string }> {
  const child = start("--no-sync", ...TIMEOUT_FLAGS, ...argv);
  child.stdin?.end();
  const [code] = await once(child, "close");
  return { code, ...child.text };
}

/** Writes an export file and returns its path. */
function linesFile(count: number, valueBytes: number): string {
  const directory = mkdtempSync(join(tmpdir(), "kvctl-lines-"));
  directories.push(directory);
  const value = "v".repeat(valueBytes);
  const lines = Array.from({ length: count }, (_, i) => JSON.stringify({ key: `/d${i % 7}/${i}`, value }));
  writeFileSync(join(directory, "lines"), lines.join("\n"));
  return join(directory, "lines");
}

/** Sends a request to the first member's v3 JSON gateway. */
async function postV3(path: string, body: object): Promise<Readonly<Record<string, unknown>>> {
  const response = await fetch(members[0]!.client + path, { method: "POST", body: JSON.stringify(body) });
  const reply: Readonly<Record<string, unknown>> = JSON.parse(await response.text());
  expect(response.status, JSON.stringify(reply)).toBe(200);
  return reply;
}

describe.each(servers)("against $kind", (server) => {
  test("inspects members during writes, and offline exports match the server's", SLOW, async () => {
    const [first, ...others] = await startCluster(server, 3);
    const paths = [first!, ...others].map(({ dir }) => dir);

    const progress = { isWriting: true };
    const writing = kvctl(
      "--endpoints",
      first!.client,
      "import",
      "--file",
      linesFile(KEY_COUNT, 100),
    ).finally(() => (progress.isWriting = false));
    while (progress.isWriting) {
      const { code, stdout } = await kvctl("data", "inspect", ...paths);
      expect(code, stdout).toBe(VALID_EXIT_CODE[server.kind]);
    }

    expect(await writing).toMatchObject({ code: 0 });
    const online = await kvctl("--endpoints", first!.client, "export", "--quorum");
    expect(online.stdout.split("\n")).toHaveLength(KEY_COUNT + 7 + 2);
    for (const path of paths) {
      // Followers learn that the last entry is committed from the next heartbeat.
      await vi.waitFor(async () => {
        const { code, stdout } = await kvctl("export", "--data-dir", path);
        expect(code).toBe(0);
        expect(stdout === online.stdout).toBe(true);
      }, WAIT_OPTIONS);
    }
    await replayer.stopCluster(members); // kills the members
    expect(await kvctl("data", "inspect", ...paths)).toMatchObject({
      code: VALID_EXIT_CODE[server.kind],
      stderr: "",
    });
  });
});

describe.each(etcd)("the v3 data of $kind", (server) => {
  /** The range that covers all keys. */
  const all = { key: "AA==", range_end: "AA==" };

  test("imports keys, and reads the database when it is large, emptied and defragmented", SLOW, async () => {
    const [{ client, dir } = { client: "", dir: "" }] = await startCluster(server, 1);
    const inspect = async (): Promise<{
      readonly v3: { readonly consistentIndex: number };
      readonly members: unknown;
    }> => {
      const { stdout } = await kvctl("-o", "json", "data", "inspect", dir);
      const [report] = JSON.parse(stdout).directories;
      expect(report.problems).toEqual([]);
      return report;
    };
    // The database lags the WAL slightly, and does not record every entry.
    const expectAtEnd = (): Promise<void> =>
      vi.waitFor(async () => {
        const { raftIndex } = await postV3("/v3/maintenance/status", {});
        const { consistentIndex } = (await inspect()).v3;
        expect(consistentIndex).toBeGreaterThan(Number(raftIndex) - 5);
      }, WAIT_OPTIONS);

    const imported = await kvctl(
      "--endpoints",
      client,
      "import",
      "--v3",
      "--file",
      linesFile(5_000, 4_000),
      "/to",
    );
    expect(imported).toMatchObject({ code: 0, stderr: "imported 5000 of 5000 keys\n" });
    expect(await postV3("/v3/kv/range", { ...all, count_only: true })).toMatchObject({ count: "5000" });
    await expectAtEnd();

    const { header } = await postV3("/v3/kv/deleterange", all);
    expect(header).toHaveProperty("revision");
    await postV3("/v3/kv/compaction", { revision: Object(header).revision, physical: true });
    await expectAtEnd();
    await postV3("/v3/maintenance/defragment", {});
    await postV3("/v3/kv/put", { key: "AAAA", value: "" });
    await expectAtEnd();

    const listed = await postV3("/v3/cluster/member/list", {});
    expect((await inspect()).members).toMatchObject(
      [listed["members"]].flat().map((member) => {
        const { ID, name, peerURLs, clientURLs } = Object(member);
        return { id: BigInt(ID).toString(16), name, peerURLs, clientURLs };
      }),
    );
  });

  test("imports a key with a TTL as a lease", async () => {
    const [{ client } = { client: "" }] = await startCluster(server, 1);
    const directory = mkdtempSync(join(tmpdir(), "kvctl-lines-"));
    directories.push(directory);
    writeFileSync(join(directory, "lines"), '{"key":"/a","value":"1","ttl":1000}\n');

    await kvctl("--endpoints", client, "import", "--v3", "--file", join(directory, "lines"));

    const { leases } = await postV3("/v3/lease/leases", {});
    const [{ ID }] = Object(leases);
    const lease = await postV3("/v3/lease/timetolive", { ID, keys: true });
    expect(lease).toMatchObject({ grantedTTL: "1000", keys: [Buffer.from("/a").toString("base64")] });
  });

  test("does not cut the WAL, because the database would be ahead of it", async () => {
    const [{ client, dir } = { client: "", dir: "" }] = await startCluster(server, 1);
    await kvctl("--endpoints", client, "import", "--v3", "--file", linesFile(100, 10));
    await replayer.stopCluster(members);
    const wal = join(dir, "member/wal", readdirSync(join(dir, "member/wal")).toSorted().at(-1) ?? "");
    const bytes = readFileSync(wal);
    bytes[bytes.indexOf("/d0/49")]! ^= 1;
    writeFileSync(wal, bytes);

    const inspected = await kvctl("data", "inspect", dir);
    const place = /begins at (\S+)/.exec((await kvctl("data", "cut", dir)).stderr)?.[1] ?? "";
    const cut = await kvctl("data", "cut", dir, "--at", place);

    expect(inspected.code).toBe(5);
    expect(inspected.stdout).toContain(`kvctl export --data-dir ${dir}`);
    expect(inspected.stdout).not.toContain("data cut");
    expect(cut).toMatchObject({ code: 1, stdout: "" });
    expect(cut.stderr).toContain("Restore an etcd snapshot");
    expect(readFileSync(wal).equals(bytes)).toBe(true);
  });
});
