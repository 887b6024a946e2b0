// Tests gateways and migrations with slow dependencies: DNS, the v2 API and password hashing.

import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { describe, expect, test } from "vitest";
import { TestGateway } from "../../../../testing/harness/gateway.ts";
import { get, put } from "../../../../testing/harness/keys.ts";
import type { Member } from "../../../../testing/harness/member.ts";
import {
  asRoot,
  etcdWithV2,
  hasEtcd,
  interceptingProxy,
  kvctl,
  autoDispose,
  v3,
  splitProxy,
} from "../../../../testing/harness/migration.ts";
import { until } from "../../../../testing/harness/until.ts";

/** Longer than `to-v2` is willing to block clients. */
const TOO_LONG_MS = 6_500;

/**
 * Returns a preload module that resolves `etcd.test` to `address`. Once the file `silence` exists, lookups
 * hang.
 */
function nameServer(address: string, silence: string): string {
  return `
    const dns = require("node:dns");
    const { lookup } = dns;
    dns.lookup = (name, ...rest) => {
      if (name !== "etcd.test") lookup(name, ...rest);
      else if (!require("node:fs").existsSync("${silence}")) lookup("${address}", ...rest);
    };
    require("node:module").syncBuiltinESMExports();`;
}

/**
 * Returns the URL of an etcd proxy that updates `/busy` in v3 on every v2 write to it, until it has stalled
 * one write after the comparison.
 */
async function busyAndSlow(etcd: Member): Promise<string> {
  let count = 0;
  let state: "copying" | "compared" | "over" = "copying";
  await v3(etcd, "put", "/busy", "0");
  const url = await interceptingProxy(etcd, async ({ method, url: path = "" }) => {
    if (state === "copying" && count > 0 && path.includes("recursive=true")) state = "compared";
    if (state === "over" || method !== "PUT" || !path.startsWith("/v2/keys/busy")) return;
    await v3(etcd, "put", "/busy", String(++count));
    if (state !== "compared") return;
    state = "over";
    await pause(TOO_LONG_MS);
  });
  return splitProxy(etcd, url);
}

describe.skipIf(!hasEtcd)("slow dependencies", { timeout: 120_000 }, () => {
  test("a gateway reconnects to etcd while DNS is unresponsive", async () => {
    const etcd = await etcdWithV2();
    const { hostname, port } = new URL(etcd.clientUrl);
    const [preload, silence] = [join(etcd.dir, "preload.cjs"), join(etcd.dir, "silence")];
    await writeFile(preload, nameServer(hostname, silence));
    const gateway = autoDispose(await TestGateway.at([`http://etcd.test:${port}`]));
    await gateway.spawn({ NODE_OPTIONS: `--require ${preload}` }).logged(/serving the v3 keys of etcd/);

    await writeFile(silence, "");
    await etcd.crash();
    await etcd.start();

    expect((await until("a write", () => put(gateway.clientUrl, "/a", "1"))).value).toBe("1");
  });

  test("to-v2 blocks clients for a long time only with --yes", async () => {
    const etcd = await etcdWithV2();
    await kvctl(etcd.clientUrl, "gateway", "to-v3");

    await expect(kvctl(await busyAndSlow(etcd), "gateway", "to-v2")).rejects.toThrow(
      /nothing was switched: clients change keys as fast as they are copied to v2.* --yes/,
    );
    await kvctl(await busyAndSlow(etcd), "gateway", "to-v2", "--yes");

    const { value } = await get(etcd.clientUrl, "/busy");
    expect(await v3(etcd, "get", "--print-value-only", "/busy")).toBe(`${value}\n`);
  });

  test("to-v2 skips password checks for keys that guests may write", async () => {
    const etcd = await etcdWithV2();
    await kvctl(etcd.clientUrl, "user", "add", "root:pw");
    await kvctl(etcd.clientUrl, "auth", "enable");
    await asRoot(etcd.clientUrl, "role", "grant", "guest", "--path=/*", "--readwrite");
    await asRoot(etcd.clientUrl, "gateway", "to-v3", "--data-dir", etcd.dataDir, "--open-v3");
    await v3(etcd, "put", "/open", "1");
    const writers: string[] = [];
    const url = await interceptingProxy(etcd, async ({ method, url: path = "", headers }) => {
      if (method === "PUT" && path.startsWith("/v2/keys/open"))
        writers.push(headers.authorization ?? "guest");
    });

    await asRoot(await splitProxy(etcd, url), "gateway", "to-v2");

    expect(writers).toStrictEqual(["guest"]);
  });
});
