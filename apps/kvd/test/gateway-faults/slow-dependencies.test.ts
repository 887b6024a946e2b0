// Gateways and moves beside what takes its time: a name server, a v2 API, the check of a password.

import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { describe, expect, test } from "vitest";
import { TestGateway } from "./harness/gateway.ts";
import { get, put } from "./harness/keys.ts";
import type { Member } from "./harness/member.ts";
import { asRoot, etcdWithV2, hasEtcd, inFrontOf, kvctl, used, v3, withV3Of } from "./harness/moves.ts";
import { until } from "./harness/until.ts";

/** More than `to-v2` lets clients wait. */
const TOO_LONG_MS = 6_500;

/** A module after which `etcd.test` is this address, until there is a file at `silence`: then no lookup of it ends. */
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

/** The URL of an etcd whose v3 gets a new `/busy` whenever v2 does, until one write, behind the comparison, has taken too long. */
async function busyAndSlow(etcd: Member): Promise<string> {
  let count = 0;
  let state: "copying" | "compared" | "over" = "copying";
  await v3(etcd, "put", "/busy", "0");
  const url = await inFrontOf(etcd, async ({ method, url: path = "" }) => {
    if (state === "copying" && count > 0 && path.includes("recursive=true")) state = "compared";
    if (state === "over" || method !== "PUT" || !path.startsWith("/v2/keys/busy")) return;
    await v3(etcd, "put", "/busy", String(++count));
    if (state !== "compared") return;
    state = "over";
    await pause(TOO_LONG_MS);
  });
  return withV3Of(etcd, url);
}

describe.skipIf(!hasEtcd)("slow partners", { timeout: 120_000 }, () => {
  test("a gateway finds etcd again while the name server is silent", async () => {
    const etcd = await etcdWithV2();
    const { hostname, port } = new URL(etcd.clientUrl);
    const [preload, silence] = [join(etcd.dir, "preload.cjs"), join(etcd.dir, "silence")];
    await writeFile(preload, nameServer(hostname, silence));
    const gateway = used(await TestGateway.at([`http://etcd.test:${port}`]));
    await gateway.spawn({ NODE_OPTIONS: `--require ${preload}` }).logged(/serving the v3 keys of etcd/);

    await writeFile(silence, "");
    await etcd.crash();
    await etcd.start();

    expect((await until("a write", () => put(gateway.clientUrl, "/a", "1"))).value).toBe("1");
  });

  test("to-v2 lets clients wait for long only with --yes", async () => {
    const etcd = await etcdWithV2();
    await kvctl(etcd.clientUrl, "gateway", "to-v3");

    await expect(kvctl(await busyAndSlow(etcd), "gateway", "to-v2")).rejects.toThrow(
      /nothing was switched: clients change keys as fast as v2 takes them.* --yes/,
    );
    await kvctl(await busyAndSlow(etcd), "gateway", "to-v2", "--yes");

    const { value } = await get(etcd.clientUrl, "/busy");
    expect(await v3(etcd, "get", "--print-value-only", "/busy")).toBe(`${value}\n`);
  });

  test("to-v2 has no password checked for keys that guests may write", async () => {
    const etcd = await etcdWithV2();
    await kvctl(etcd.clientUrl, "user", "add", "root:pw");
    await kvctl(etcd.clientUrl, "auth", "enable");
    await asRoot(etcd.clientUrl, "gateway", "to-v3", "--data-dir", etcd.dataDir, "--open-v3");
    await v3(etcd, "put", "/open", "1");
    const writers: string[] = [];
    const url = await inFrontOf(etcd, async ({ method, url: path = "", headers }) => {
      if (method === "PUT" && path.startsWith("/v2/keys/open"))
        writers.push(headers.authorization ?? "guest");
    });

    await asRoot(await withV3Of(etcd, url), "gateway", "to-v2");

    expect(writers).toStrictEqual(["guest"]);
  });
});
