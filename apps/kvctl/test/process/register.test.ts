// Runs services under `kvctl register` against real members at both feature levels.

import { once } from "node:events";
import { readFile, rm, writeFile } from "node:fs/promises";
import { createServer, request, type IncomingMessage } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import process from "node:process";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { makeCa, makeCertificate } from "../../../../testing/harness/certificates.ts";
import { isRunning, printed, startKvctl } from "../../../../testing/harness/holders.ts";
import { keys, put } from "../../../../testing/harness/keys.ts";
import { initialCluster, Member, newMember, startSingle } from "../../../../testing/harness/member.ts";
import { isInstalled } from "../../../../testing/harness/programs.ts";
import { Relay } from "../../../../testing/harness/relay.ts";
import { until } from "../../../../testing/harness/until.ts";

const SERVICE = ["--", "sh", "-c", "echo started $$; exec sleep 120"];

describe.concurrent.each([0, 3])("at level %i", (level) => {
  let member: Member;

  beforeAll(async () => void (member = await startSingle([`--feature-level=${level}`])));
  afterAll(() => member[Symbol.asyncDispose]());

  const valueOf = async (key: string): Promise<string | null> =>
    (await keys("GET", member.clientUrl, key)).body.node?.value ?? null;
  const untilValue = (key: string, value: string | null): Promise<true> =>
    until(`${key} to be ${value}`, async () => (await valueOf(key)) === value || null);

  test("forwards SIGHUP, and withdraws before it forwards SIGTERM", async () => {
    const script = `
      const report = async (signal) => {
        console.log(signal, String((await fetch("${member.clientUrl}/v2/keys/order")).status));
        if (signal === "SIGTERM") process.exit(3);
      };
      process.on("SIGHUP", report).on("SIGTERM", report);
      setTimeout(() => {}, 120_000);
      console.log("started");`;
    const job = ["--", process.execPath, "-e", script];
    const kvctl = startKvctl(member.clientUrl, "register", "--ttl=600", "/order", "v", ...job);
    await Promise.all([printed(kvctl, "started"), untilValue("/order", "v")]);

    kvctl.signal("SIGHUP");
    await printed(kvctl, "SIGHUP");

    expect(await kvctl.kill("SIGTERM")).toMatchObject({ code: 3 });
    expect(kvctl.output).toBe("started\nSIGHUP 200\nSIGTERM 404\n");
  });

  test("a second SIGINT skips --drain", async () => {
    const kvctl = startKvctl(
      member.clientUrl,
      "register",
      "--ttl=600",
      "--drain=1h",
      "/drain",
      "v",
      ...SERVICE,
    );
    const [[pid = 0]] = await Promise.all([printed(kvctl, "started"), untilValue("/drain", "v")]);
    kvctl.signal("SIGINT");
    await untilValue("/drain", null);
    expect(isRunning(pid)).toBe(true);

    // Signals that arrive within milliseconds of the first count as the first.
    await until("the service to exit", () => (isRunning(pid) ? (kvctl.signal("SIGINT"), null) : true));
    await kvctl.exit();
  });

  test("keeps the service running through outages, and stops it if the key is overwritten", async () => {
    await using relay = await Relay.to(member.clientUrl);
    relay.cut();
    const kvctl = startKvctl(relay.url, "register", "--ttl=2", "/outage", "v", ...SERVICE);
    const [pid = 0] = await printed(kvctl, "started");
    relay.heal();
    await untilValue("/outage", "v");

    relay.cut();
    await untilValue("/outage", null);
    relay.heal();
    await untilValue("/outage", "v");
    expect(isRunning(pid)).toBe(true);

    await put(member.clientUrl, "/outage", "successor");
    expect(await kvctl.exit()).toMatchObject({ code: 76 });
    expect([isRunning(pid), await valueOf("/outage")]).toStrictEqual([false, "successor"]);
  });

  test("replaces a predecessor, but not a successor that writes before the first heartbeat", async () => {
    await put(member.clientUrl, "/early", "predecessor");
    let overwrites = 0;
    // The proxy overwrites the key before it forwards the response to kvctl's write.
    await using proxy = createServer((incoming, outgoing) => {
      const { method, headers, url } = incoming;
      const forward = async (response: IncomingMessage): Promise<void> => {
        if ((await valueOf("/early")) === "v" && overwrites++ === 0)
          await put(member.clientUrl, "/early", "successor");
        response.pipe(outgoing.writeHead(response.statusCode ?? 502, response.headers));
      };
      const upstream = request(
        `${member.clientUrl}${url}`,
        { method, headers },
        (response) => void forward(response),
      );
      incoming.pipe(upstream.on("error", (error) => outgoing.destroy(error)));
    }).listen(0, "127.0.0.1");
    await once(proxy, "listening");
    const { port } = proxy.address() as AddressInfo;

    const kvctl = startKvctl(`http://127.0.0.1:${port}`, "register", "--ttl=600", "/early", "v");
    const exit = kvctl.exit();
    let hasExited = false;
    void exit.then(() => (hasExited = true));
    await until("an exit or a second write", () => hasExited || overwrites > 1 || null);
    if (!hasExited) kvctl.signal("SIGTERM");

    expect([(await exit).code, await valueOf("/early")]).toStrictEqual([76, "successor"]);
  });

  test("follows the health check, and stops the service if kvctl is killed", async () => {
    const [flag, runs] = [join(member.dir, "healthy"), join(member.dir, "runs")];
    const check = ["--check-cmd", `echo >>${runs}; test -e ${flag}`];
    const kvctl = startKvctl(member.clientUrl, "register", "--ttl=2", "/check", "v", ...check, ...SERVICE);
    const [pid = 0] = await printed(kvctl, "started");
    await until("two checks", async () => (await readFile(runs)).length >= 2 || null);
    expect(await valueOf("/check")).toBeNull();

    await writeFile(flag, "");
    await untilValue("/check", "v");
    await rm(flag);
    await untilValue("/check", null);
    expect(isRunning(pid)).toBe(true);

    await kvctl.kill("SIGKILL"); // resolves when the service has closed its stdout too
    await until("the service's exit", () => !isRunning(pid) || null);
  });

  test("withdraws and stops the remaining processes if the service crashes", async () => {
    const job = ["--", "sh", "-c", "sleep 600 & echo started $$ $!; wait"];
    const kvctl = startKvctl(member.clientUrl, "register", "--ttl=600", "/crash", "v", ...job);
    const [[shell = 0, child = 0]] = await Promise.all([
      printed(kvctl, "started"),
      untilValue("/crash", "v"),
    ]);

    process.kill(shell, "SIGKILL");

    expect(await kvctl.exit()).toMatchObject({ code: 137 });
    expect([isRunning(child), await valueOf("/crash")]).toStrictEqual([false, null]);
  });
});

test.runIf(isInstalled("openssl", ["version"]))("lock and register work with mTLS and RBAC", async () => {
  const plain = await newMember("tls");
  const { name, dir, peerUrl } = plain;
  const url = plain.clientUrl.replace("http:", "https:");
  await using member = new Member({ name, dir, peerUrl, clientUrl: url });
  const ca = makeCa(dir, "ca");
  const { cert, key } = makeCertificate(dir, "node", { ca, host: new URL(url).hostname });
  const pair = ["--cert-file", cert, "--key-file", key];
  await member.start([
    ...initialCluster([member]),
    ...pair,
    "--client-cert-auth",
    "--trusted-ca-file",
    ca.cert,
  ]);
  const run = async (line: string, ...job: readonly string[]): Promise<readonly unknown[]> => {
    const kvctl = startKvctl(url, ...pair, "--ca-file", ca.cert, ...line.split(" "), ...job);
    return [(await kvctl.exit()).code, kvctl.output];
  };
  for (const line of ["user add root:secret", "role add guest", "auth enable"]) await run(line);

  const results = await Promise.all([
    run("-u root:secret lock /lock -- echo ran"),
    run("-u root:wrong lock /lock -- echo ran"),
    run("register /denied v -- sleep 600"),
    run("-u root lock /lock -- echo ran"),
  ]);
  expect(results).toStrictEqual([
    [0, "ran\n"],
    [4, ""],
    [4, ""],
    [1, ""],
  ]);

  const root = [...pair, "--ca-file", ca.cert, "-u", "root:secret"];
  const sidecar = startKvctl(url, ...root, "register", "/key", "v");
  await until("the key", async () => (await run("-u root:secret get --raw /key"))[1] === "v" || null);
  expect(await sidecar.kill("SIGTERM")).toMatchObject({ code: 0 });
  expect(await run("-u root:secret get /key")).toStrictEqual([4, ""]);
});
