// Runs `exec`, `pull` and `dns` with a restricted user, through a gateway and on etcd's own v2 API.

import { Resolver } from "node:dns/promises";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { freePorts, nextHost } from "../../../../testing/harness/addresses.ts";
import { TestGateway, startEtcd } from "../../../../testing/harness/gateway.ts";
import { startKvctl } from "../../../../testing/harness/holders.ts";
import { put } from "../../../../testing/harness/keys.ts";
import { startSingle } from "../../../../testing/harness/member.ts";
import { isInstalled } from "../../../../testing/harness/programs.ts";
import { Relay } from "../../../../testing/harness/relay.ts";
import type { ServerProcess } from "../../../../testing/harness/server-process.ts";
import { until } from "../../../../testing/harness/until.ts";

/** Starts `dns` and `pull --watch` for /services. */
async function startConsumers(url: string, folder: string, ...flags: readonly string[]) {
  const host = nextHost();
  const address = `${host}:${(await freePorts(host, 1))[0]}`;
  const resolver = new Resolver();
  resolver.setServers([address]);
  const resolve = async (): Promise<string> => (await resolver.resolve4("web.kv.internal")).join();
  const file = (): string => readFileSync(join(folder, "web/a"), "utf8");
  return {
    processes: [
      startKvctl(url, ...flags, "dns", "/services", "--listen", address),
      startKvctl(url, ...flags, "pull", "/services", "--watch", "--to", folder),
    ],
    resolve,
    untilShown: (ip: string) =>
      until(ip, async () => (file() === `${ip}:80` && (await resolve()) === ip) || null),
  };
}

async function outputOf(kvctl: ServerProcess): Promise<string> {
  expect({ ...(await kvctl.exit()), log: kvctl.log }).toStrictEqual({
    code: 0,
    signal: null,
    log: kvctl.log,
  });
  return kvctl.output;
}

test.concurrent("they wait for kv, outlast it, and exit if it rejects their user", async () => {
  await using member = await startSingle();
  const run = (line: string): Promise<string> => outputOf(startKvctl(member.clientUrl, ...line.split(" ")));
  await put(member.clientUrl, "/services/web/a", "10.0.0.1:80");
  writeFileSync(join(member.dir, "app.env"), "_TOKEN=t\n");
  await run(`apply /services --batches --file ${join(member.dir, "app.env")}`);
  await Promise.all(
    ["user add root:secret", "role add guest", "user add app:secret --read /services/*"].map(run),
  );
  await run("auth enable");
  await using relay = await Relay.to(member.clientUrl);
  relay.cut();
  const { processes, resolve, untilShown } = await startConsumers(
    relay.url,
    join(member.dir, "out"),
    "-u=app:secret",
  );
  const exec = (...flags: string[]): ServerProcess =>
    startKvctl(
      relay.url,
      "-u=app:secret",
      "exec",
      ...flags,
      "/services",
      "--",
      "printenv",
      "web_a",
      "_TOKEN",
    );
  const waiting = exec("--wait=1h", "--hidden=_TOKEN");
  for (const kvctl of [...processes, waiting]) await kvctl.logged(/retrying/);
  expect(await exec("--wait=1s").exit()).toMatchObject({ code: 2 });
  await expect(resolve()).rejects.toMatchObject({ code: "ESERVFAIL" });

  relay.heal();
  await untilShown("10.0.0.1");
  expect(await outputOf(waiting)).toBe("10.0.0.1:80\nt\n");
  relay.cut();
  for (const kvctl of processes) await kvctl.logged(/connected.*retrying/s);
  await untilShown("10.0.0.1");
  await run("-u root:secret user remove app");
  relay.heal();

  for (const kvctl of processes) expect(await kvctl.exit()).toMatchObject({ code: 4 });
});

test.runIf(isInstalled("etcd")).concurrent.each(["a gateway", "etcd"])("they work with %s", async (kind) => {
  const [first] = await startEtcd(1, [`--enable-v2=${kind === "etcd"}`]);
  await using etcd = first ?? expect.unreachable();
  await using gateway = await TestGateway.at([etcd.clientUrl]);
  const { clientUrl } = kind === "etcd" ? etcd : await gateway.start();
  await put(clientUrl, "/config/_NAME", "web");
  const { processes, untilShown } = await startConsumers(clientUrl, join(etcd.dir, "out"));

  for (const ip of ["10.0.0.1", "10.0.0.2"]) {
    await put(clientUrl, "/services/web/a", `${ip}:80`);
    await untilShown(ip);
  }

  const exec = startKvctl(
    clientUrl,
    "exec",
    "/config",
    "/services",
    "--hidden=_NAME",
    "--",
    "printenv",
    "_NAME",
    "web_a",
  );
  expect(await outputOf(exec)).toBe("web\n10.0.0.2:80\n");
  for (const kvctl of processes) expect(await kvctl.kill("SIGTERM")).toMatchObject({ code: 0 });
});

test.runIf(isInstalled("etcd"))("pull --watch names a binary value in etcd, and outlasts it", async () => {
  const [first] = await startEtcd(1, ["--enable-v2=true"]);
  await using etcd = first ?? expect.unreachable();
  const folder = join(etcd.dir, "out");
  await put(etcd.clientUrl, "/app/a", "old");
  await using pull = startKvctl(etcd.clientUrl, "pull", "/app", "--watch", "--to", folder);
  await pull.logged(/pulled/);

  await fetch(`${etcd.clientUrl}/v2/keys/app/a?value=%FF`, { method: "PUT" });
  await pull.logged(/app\/a may contain non-UTF-8 bytes/);
  expect(readFileSync(join(folder, "a"), "utf8")).toBe("old");

  await put(etcd.clientUrl, "/app/a", "new");
  await pull.logged(/retrying.*pulled/s);
  expect(readFileSync(join(folder, "a"), "utf8")).toBe("new");
});
