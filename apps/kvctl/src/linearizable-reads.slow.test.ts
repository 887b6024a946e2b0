// Runs each command that must see every completed write against a member that has missed the last writes.

import { mkdtempDisposableSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Client } from "@kv/client";
import { startTestServer } from "@kv/client/testing";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { startLaggingMember } from "../../../testing/support/lagging-member.mjs";
import type { LaggingMember } from "../../../testing/support/lagging-member.mjs";
import { kvctl } from "../test/support/run-program.ts";

let member: LaggingMember<Client>;
let folder: ReturnType<typeof mkdtempDisposableSync>;
/** The last index that the member has applied. */
let applied: number;

const write = (client: Client, value: string) => client.txn().set("/app/a", value).set("/app/_hidden", value);

async function start(api: "kv" | "v2"): Promise<void> {
  folder = mkdtempDisposableSync(join(tmpdir(), "kvctl-lagging-"));
  member = await startLaggingMember(startTestServer, { api });
  applied = (await member.replicate((client) => write(client, "old").commit())).index;
  await write(member.cluster, "new").set("/app/added", "new").commit();
}

afterEach(async () => {
  folder.remove();
  await member[Symbol.asyncDispose]();
});

/** Runs a command that must not read the member's local state, and returns its output. */
async function run(...argv: readonly string[]): Promise<string> {
  const { stdout, stderr } = await kvctl(["--no-sync", "--endpoints", member.url, ...argv]);
  expect(member.staleReads).toEqual([]);
  return stdout + stderr;
}

function file(name: string, text: string): string {
  writeFileSync(join(folder.path, name), text);
  return join(folder.path, name);
}

const valueOf = async (key: string) => (await member.cluster.keys.find(key))?.node.value;

describe.each(["kv", "v2"] as const)("on the %s API", (api) => {
  beforeEach(() => start(api));

  test("get --stale reads the member's local state", async () => {
    expect((await kvctl(["--no-sync", "--endpoints", member.url, "get", "--stale", "/app/a"])).stdout).toBe(
      "old\n",
    );
  });

  test.each([
    ["get /app/a", "new\n"],
    ["get --quorum /app/a", "new\n"],
    ["ls /app", "/app/added\n"],
    ["ls --recursive --sort /app", "/app/added\n"],
    ["export /app", '"value":"new"'],
  ])("%s", async (command, expected) => {
    expect(await run(...command.split(" "))).toContain(expected);
  });

  test("diff", async () => {
    const current = file("app.yaml", "a: new\nadded: new\n_hidden: new\n");

    expect(await run("diff", "/app", "--file", current)).toBe("");
  });

  test("apply", async () => {
    const wanted = file("app.yaml", "a: old\n_hidden: old\n");

    await run("apply", "/app", "--prune", "--batches", "--allow-unlisted", "--file", wanted);

    const values = await Promise.all(["/app/a", "/app/_hidden", "/app/added"].map(valueOf));
    expect(values).toEqual(["old", "old", undefined]);
  });

  test("pull", async () => {
    await run("pull", "/app", "--to", folder.path);

    expect(readFileSync(join(folder.path, "a"), "utf8")).toBe("new");
  });

  test("exec", async () => {
    // The rejection shows which value exec has read, and keeps it from replacing the test's process.
    await member.cluster.keys.set("/app/LD_PRELOAD", "new.so");
    await member.replicate((client) => client.keys.set("/app/PATH", "/old"));

    expect(await run("exec", "/app", "--", "false")).toContain("/app/LD_PRELOAD would set");
  });

  test("import removes a TTL that a directory has just been given", async () => {
    await member.replicate((client) => client.keys.setDir("/copy/empty"));
    const dump = file("dump.jsonl", await run("export", "/copy"));
    await member.cluster.keys.set("/copy/empty", "", { dir: true, prevExist: true, ttl: 600 });

    await run("import", "/copy", "--file", dump);

    expect((await member.cluster.keys.get("/copy/empty")).node.expiration).toBeNull();
  });

  test("import checks whether a directory with a short TTL has expired meanwhile", async () => {
    await member.cluster.keys.setDir("/copy/brief", { ttl: 600 });
    const dump = (await run("export", "/copy")).replace(/"ttl":\d+/, '"ttl":2');

    expect(await run("import", "/other", "--file", file("dump.jsonl", dump))).not.toContain("Error");
  });
});

describe("with kvd's own features", () => {
  beforeEach(() => start("kv"));

  test("history", async () => {
    expect(await run("history", "/app")).toContain('+ /app/added "new"');
  });

  test("export --at", async () => {
    const { index } = await member.cluster.txn().set("/app/a", "newer").commit();

    expect(await run("export", "/app", "--format=env", "--at", String(index - 1))).toMatch(
      /^_hidden=new\na=new\n/,
    );
  });

  test("rollback", async () => {
    await run("rollback", "/app", "--to", String(applied));

    expect([await valueOf("/app/a"), await valueOf("/app/added")]).toEqual(["old", undefined]);
  });

  test("lease", async () => {
    const id = (await run("lease", "grant", "600")).trim();
    await member.cluster.keys.set("/app/leased", "", { lease: id });

    expect(await run("lease", "list")).toContain(id);
    expect(await run("lease", "list", id)).toContain("/app/leased");
  });

  test("backup", async () => {
    expect(await run("backup", "--to", folder.path)).toMatch(new RegExp(`-${applied + 3}\\.backup\n`));
  });
});
