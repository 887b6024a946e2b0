// Tests feature level 3 with the programs of release 1.3.0, whose highest level is 2.

import { mkdtemp, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import type * as KvClient from "@kv/client";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { kvctl, TIMEOUT_FLAGS } from "../../../../testing/harness/kvctl.ts";
import {
  initialCluster,
  IS_PUBLISHED,
  newMember,
  startSingle,
  type Member,
} from "../../../../testing/harness/member.ts";
import { buildPreviousRelease } from "../../../../testing/harness/previous-release.ts";
import { outputOf } from "../../../../testing/harness/programs.ts";

const PATIENT = { timeout: 120_000 };
const BINARY = Buffer.from(Array.from({ length: 1_024 }, (_, at) => 255 - (at % 256))).toString("base64");

async function levelOf({ clientUrl }: Member): Promise<number> {
  return ((await (await fetch(`${clientUrl}/kv/features`)).json()) as { level: number }).level;
}

function v3({ clientUrl }: Member, method: string, body: object): Promise<unknown> {
  return fetch(`${clientUrl}/v3/kv/${method}`, { method: "POST", body: JSON.stringify(body) }).then(
    (response) => response.json(),
  );
}

describe("release 1.3.0", { timeout: 300_000 }, () => {
  let [dir, previous] = ["", ""];
  beforeAll(async () => {
    dir = await mkdtemp(join(tmpdir(), "kv-release-"));
    previous = await buildPreviousRelease(dir, "1.3.0");
  }, 900_000);
  afterAll(() => rm(dir, { recursive: true, force: true }));

  test("keeps a new cluster at level 2, and prevents its upgrade", async () => {
    await using current = await newMember("current");
    await using old = await newMember("old");
    const flags = initialCluster([current, old]);
    current.spawn([...flags, "--initial-feature-level=3"]);
    // With this timeout and without a level, only the current release leads and proposes one.
    old.spawn([...flags, "--election-timeout=50000"], [process.execPath, previous]);
    await Promise.all([current, old].map((member) => member.process.logged(IS_PUBLISHED)));

    for (const member of [current, old]) await expect.poll(() => levelOf(member), PATIENT).toBe(2);
    for (const member of [current, old])
      await expect(kvctl([member], "cluster", "upgrade", "--level=3", "--yes")).rejects.toThrow(
        /member old .* older kvd/,
      );
  });

  test("has a client and key commands that work at level 3", async () => {
    await using member = await startSingle(["--initial-feature-level=3"]);
    await v3(member, "put", { key: btoa("/app/binary"), value: BINARY });
    const words = [join(dir, "apps/kvctl/dist/main.js"), ...TIMEOUT_FLAGS, "--endpoints", member.clientUrl];
    const run = (line: string) => outputOf(process.execPath, [...words, ...line.split(" ")]);
    for (const line of ["mk /app/a 1", "set /app/a 2", "update /app/a 3", "mkdir /app/d", "rmdir /app/d"])
      await run(line);
    expect(await run("get /app/a")).toBe("3\n");
    expect(await run("ls --sort /app")).toBe("/app/a\n/app/binary\n");
    expect(await run("export /app")).toBe(await kvctl([member], "export", "/app"));
    expect(await run("history /app/a")).toContain("update");
    await run("rm /app/a");

    const { Client }: typeof KvClient = await import(join(dir, "packages/client/dist/index.js"));
    await using client = new Client({ endpoints: [member.clientUrl] });
    expect((await client.features()).level).toBe(3);
    const lease = await client.lease({ ttl: 60 });
    await client.keys.set("/app/leased", "1", { lease: lease.id });
    expect((await client.keys.get("/app/leased")).node.value).toBe("1");
    await lease.revoke();
    // The v2 API replaces bytes that are not UTF-8.
    expect((await client.keys.get("/app/binary")).node.value).toBe(Buffer.from(BINARY, "base64").toString());
  });

  test("opens a backup of level 3 that is restored at level 2", async () => {
    await using member = await startSingle(["--initial-feature-level=3"]);
    const key = btoa("/binary");
    for (const value of ["", BINARY]) await v3(member, "put", { key, value });
    const backups = join(member.dir, "backups");
    await kvctl([member], "backup", "--to", backups);
    await using restored = await newMember("restored");

    await kvctl(
      [member],
      "restore",
      join(backups, (await readdir(backups))[0]!),
      "--data-dir",
      restored.dataDir,
      "--level=2",
    );
    await restored.spawn([], [process.execPath, previous]).logged(IS_PUBLISHED);

    expect(await levelOf(restored)).toBe(2);
    expect(await v3(restored, "range", { key })).toMatchObject({ kvs: [{ value: BINARY, version: "2" }] });
    await member.crash();
    await member.spawn([], [process.execPath, previous]).exit();
    expect(member.process.log).toContain("code=newer-kvd-required");
  });
});
