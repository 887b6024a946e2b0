// Sends the same random requests to etcd 3.4 and kvd (conformance/diff.mjs). The responses must be equal,
// except for absolute indexes and times.

import { spawn } from "node:child_process";
import { join } from "node:path";
import process from "node:process";
import { text } from "node:stream/consumers";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { initialCluster, newMember, startSingle } from "../../../../testing/harness/member.ts";
import type { Member } from "../../../../testing/harness/member.ts";
import { isInstalled } from "../../../../testing/harness/programs.ts";
import type { Command } from "../../../../testing/harness/server-process.ts";

const ETCD: Command = ["etcd", "--enable-v2=true"];
const DIFF = join(import.meta.dirname, "../../../../conformance/diff.mjs");

const IS_LONG = process.env["KV_CASES"] === "long";
const SEEDS = IS_LONG ? [1, 2, 3, 4, 5] : [1];
const REQUEST_COUNT = IS_LONG ? 5_000 : 2_500;
const RUN_TIMEOUT_MS = 300_000;

/** Request kinds for which kv deliberately differs from etcd. */
const EXCEPTIONS = {
  // A stream that watches exactly the deleted key receives the deletion once, not twice.
  stream: /^stream \d, event \d+$/,
  // A history scan returns what a live watcher would have seen: later changes to the key itself, no directory
  // deletion for children that never existed, and no hidden keys.
  hist: /^answer: hist GET /,
} as const;

describe.skipIf(!isInstalled("etcd", ["--version"]))("compared with etcd 3.4", () => {
  let etcd: Member;
  let kvd: Member;
  beforeAll(async () => {
    etcd = await newMember("etcd", ETCD);
    await etcd.start(initialCluster([etcd]));
    kvd = await startSingle();
  });
  afterAll(async () => {
    await etcd[Symbol.asyncDispose]();
    await kvd[Symbol.asyncDispose]();
  });

  test.each(SEEDS)(
    "random requests get the same responses, seed %i",
    { timeout: RUN_TIMEOUT_MS },
    async (seed) => {
      const left = Object.keys(EXCEPTIONS).join(",");

      const { status, output } = await diff(["--seed", seed, "--ops", REQUEST_COUNT, "--no", left]);

      expect(output).toContain(`${REQUEST_COUNT} requests, seed ${seed}: no divergence`);
      expect(status).toBe(0);
    },
  );

  test("streams and history scans differ only in the known ways", { timeout: RUN_TIMEOUT_MS }, async () => {
    const { output } = await diff(["--seed", 1, "--ops", REQUEST_COUNT, "--keep-going", "--quiet"]);

    const kinds = [...output.matchAll(/^ +\d+ {2}(.*?)(?::? *\| A .*)$/gm)].map(([, kind = ""]) => kind);
    const unexpected = kinds.filter((kind) => !Object.values(EXCEPTIONS).some((known) => known.test(kind)));
    expect(unexpected).toStrictEqual([]);
    expect(kinds.length).toBeGreaterThan(0);
  });

  async function diff(args: readonly (string | number)[]) {
    const child = spawn(process.execPath, [DIFF, etcd.clientUrl, kvd.clientUrl, ...args.map(String)]);
    const ended = Promise.withResolvers<number | null>();
    child.on("close", (code) => ended.resolve(code));
    const output = await text(child.stdout);
    return { status: await ended.promise, output };
  }
});
