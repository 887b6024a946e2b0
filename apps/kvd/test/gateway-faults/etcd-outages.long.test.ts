// Tests a gateway whose etcd is down, unresponsive, out of space or compacted. Clients must get a clear
// error, and the gateway must recover.

import { cp, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { EventStream } from "../../../../testing/harness/event-stream.ts";
import { startEtcd, TestGateway } from "../../../../testing/harness/gateway.ts";
import { get, keys, put, request } from "../../../../testing/harness/keys.ts";
import { initialCluster, IS_PUBLISHED } from "../../../../testing/harness/member.ts";
import type { Member } from "../../../../testing/harness/member.ts";
import { isInstalled, outputOf } from "../../../../testing/harness/programs.ts";
import { Relay } from "../../../../testing/harness/relay.ts";
import { until } from "../../../../testing/harness/until.ts";

const hasEtcd = isInstalled("etcd", ["--version"]) && isInstalled("etcdctl", ["version"]);

let stack: AsyncDisposableStack;
beforeEach(() => {
  stack = new AsyncDisposableStack();
});
afterEach(() => stack.disposeAsync());

async function newEtcd(extraFlags: readonly string[] = []): Promise<Member> {
  const [member] = await startEtcd(1, extraFlags);
  if (member === undefined) throw new Error("no etcd");
  return stack.use(member);
}

async function newGateway(url: string): Promise<TestGateway> {
  return stack.use(await TestGateway.at([url])).start();
}

function v3(etcd: Member, ...words: readonly string[]): Promise<string> {
  return outputOf("etcdctl", ["--endpoints", etcd.clientUrl, ...words], { ETCDCTL_API: "3" });
}

describe.runIf(hasEtcd)("gateway during an etcd outage", () => {
  test("reloads after etcd compacts revisions that the gateway has not seen", async () => {
    const etcd = await newEtcd();
    const relay = stack.use(await Relay.to(etcd.clientUrl));
    const gateway = await newGateway(relay.url);
    await put(gateway.clientUrl, "/old", "1");
    await put(gateway.clientUrl, "/gone", "1");
    const stream = stack.use(await EventStream.open(gateway.clientUrl, "/"));
    // Compacting revisions that the gateway has already seen is harmless.
    await v3(etcd, "compact", String((await put(gateway.clientUrl, "/seen", "1")).modifiedIndex));
    await put(gateway.clientUrl, "/seen", "2");
    await until("both events", () => (stream.events.length === 2 ? true : null));

    relay.cut();
    await v3(etcd, "del", "/gone");
    await v3(etcd, "put", "/old", "2");
    const revision = /"revision":(\d+)/.exec(await v3(etcd, "put", "/new", "1", "-w", "json"))?.[1] ?? "";
    await v3(etcd, "compact", revision);
    relay.heal();

    expect((await until("the new key", () => get(gateway.clientUrl, "/new"))).value).toBe("1");
    expect((await get(gateway.clientUrl, "/old")).value).toBe("2");
    expect((await keys("GET", gateway.clientUrl, "/gone")).status).toBe(404);
    // The missed events are lost, so the watch must end.
    await stream.ended;
    expect((await put(gateway.clientUrl, "/old", "3")).value).toBe("3");
  });

  test("does not miss a delete at exactly the compacted revision", async () => {
    const etcd = await newEtcd();
    const relay = stack.use(await Relay.to(etcd.clientUrl));
    const gateway = await newGateway(relay.url);
    await put(gateway.clientUrl, "/gone", "1");

    relay.cut();
    const revision = /"revision":(\d+)/.exec(await v3(etcd, "del", "/gone", "-w", "json"))?.[1] ?? "";
    await v3(etcd, "compact", "--physical", revision);
    await v3(etcd, "put", "/new", "1");
    relay.heal();

    await until("the new key", () => get(gateway.clientUrl, "/new"));
    expect((await keys("GET", gateway.clientUrl, "/gone")).status).toBe(404);
  });

  test("reloads after etcd is restored from a backup", async () => {
    const etcd = await newEtcd();
    const gateway = await newGateway(etcd.clientUrl);
    await put(gateway.clientUrl, "/a", "old");
    const backup = join(etcd.dir, "backup");
    await etcd.process.kill("SIGTERM");
    await cp(etcd.dataDir, backup, { recursive: true });
    await etcd.start(initialCluster([etcd]));
    // Values this large are cached in serialized form by revision, and the first write after the restore
    // reuses the revision.
    const [lost, newer] = ["lost", "newer"].map((word) => `"${word}"`.repeat(30_000));
    await until("a write", () => put(gateway.clientUrl, "/a", lost ?? ""));
    for (let count = 0; count < 20; count++) await put(gateway.clientUrl, "/later", String(count));
    const stream = stack.use(await EventStream.open(gateway.clientUrl, "/"));

    await etcd.crash();
    await rm(etcd.dataDir, { recursive: true });
    await cp(backup, etcd.dataDir, { recursive: true });
    await etcd.start(initialCluster([etcd]));

    await gateway.process.logged(/code=etcd-restored/);
    await until("the old value", async () => {
      const { value } = await get(gateway.clientUrl, "/a");
      return value === "old" ? true : null;
    });
    expect((await keys("GET", gateway.clientUrl, "/later")).status).toBe(404);
    await stream.ended;
    expect((await put(gateway.clientUrl, "/a", newer ?? "")).value === newer).toBe(true);
    expect((await get(gateway.clientUrl, "/a")).value === newer).toBe(true);
  });

  test("serves reads and rejects writes while etcd is unresponsive", async () => {
    const etcd = await newEtcd();
    const gateway = await newGateway(etcd.clientUrl);
    await put(gateway.clientUrl, "/a", "1");
    etcd.process.signal("SIGSTOP");

    const rejected = await keys("PUT", gateway.clientUrl, "/a", { form: { value: "2" }, timeoutMs: 20_000 });
    expect(rejected).toMatchObject({ status: 500, body: { errorCode: 300 } });
    expect((await get(gateway.clientUrl, "/a")).value).toBe("1");
    await until("an unhealthy gateway", async () =>
      (await request("GET", `${gateway.clientUrl}/health`)).status === 503 ? true : null,
    );

    etcd.process.signal("SIGCONT");
    await until("a write", () => put(gateway.clientUrl, "/a", "3"));
    await until("health", async () =>
      (await request("GET", `${gateway.clientUrl}/health`)).status === 200 ? true : null,
    );
  });

  test("reports an exceeded quota and still allows reads and deletes", async () => {
    const etcd = await newEtcd(["--quota-backend-bytes=400000"]);
    const gateway = await newGateway(etcd.clientUrl);
    const value = "x".repeat(50_000);
    const { body } = await until("a full etcd", async () => {
      const response = await keys("PUT", gateway.clientUrl, "/large", { form: { value } });
      return response.status === 500 ? response : null;
    });

    expect(body.cause).toBe("etcdserver: mvcc: database space exceeded");
    expect((await get(gateway.clientUrl, "/large")).value).toBe(value);
    // A gateway that starts during the outage must work too, because operators may reboot the machine.
    await gateway.process.kill("SIGTERM");
    await gateway.start();
    expect((await get(gateway.clientUrl, "/large")).value).toBe(value);
    expect((await request("GET", `${gateway.clientUrl}/health`)).status).toBe(200);
    expect((await keys("DELETE", gateway.clientUrl, "/large")).body).toMatchObject({ action: "delete" });
  });

  test("rejects a value over etcd's request limit and keeps working", async () => {
    const gateway = await newGateway((await newEtcd()).clientUrl);
    const megabyte = "x".repeat(1024 * 1024);
    await put(gateway.clientUrl, "/large", megabyte);

    const { status, body } = await keys("PUT", gateway.clientUrl, "/large", {
      form: { value: megabyte + megabyte },
    });

    expect({ status, ...body }).toMatchObject({
      status: 400,
      errorCode: 210,
      cause: "etcdserver: request is too large",
    });
    expect((await get(gateway.clientUrl, "/large")).value).toBe(megabyte);
    await put(gateway.clientUrl, "/large", "small");
  });

  test("reports missing etcd permissions and recovers once they are granted", async () => {
    const etcd = await newEtcd();
    const file = join(etcd.dir, "password");
    await writeFile(file, "secret");
    const commands = [
      "user add root:root",
      "user grant-role root root",
      "role add gateway",
      "user add gw:secret",
      "user grant-role gw gateway",
      "auth enable",
    ];
    for (const command of commands) await v3(etcd, ...command.split(" "));
    const flags = ["--gateway-user=gw", `--gateway-password-file=${file}`];
    const rejected = stack.use(await TestGateway.at([etcd.clientUrl], flags)).spawn();
    expect(await rejected.exit()).toStrictEqual({ code: 1, signal: null });
    expect(rejected.log).toContain("etcd rejected the gateway: etcdserver: permission denied");

    const grant = (kind: string): Promise<string> =>
      v3(etcd, "--user=root:root", "role", "grant-permission", "gateway", kind, ".kvd/", "0");
    await grant("readwrite");
    const gateway = await stack.use(await TestGateway.at([etcd.clientUrl], flags)).start();
    await put(gateway.clientUrl, "/a", "1");
    await grant("read");

    const { status, body } = await keys("PUT", gateway.clientUrl, "/a", { form: { value: "2" } });

    expect({ status, ...body }).toMatchObject({
      status: 500,
      errorCode: 300,
      cause: "etcdserver: permission denied: the gateway's etcd user lacks the permission",
    });
    expect((await get(gateway.clientUrl, "/a")).value).toBe("1");
    await grant("readwrite");
    expect((await put(gateway.clientUrl, "/a", "3")).value).toBe("3");
  });

  test("logs a warning if etcd enables authentication and the gateway has no user", async () => {
    const etcd = await newEtcd();
    const gateway = await newGateway(etcd.clientUrl);
    await put(gateway.clientUrl, "/a", "1");
    for (const command of ["user add root:root", "user grant-role root root", "auth enable"])
      await v3(etcd, ...command.split(" "));

    const { body } = await keys("PUT", gateway.clientUrl, "/a", { form: { value: "2" } });

    expect(body).toMatchObject({ errorCode: 300, cause: expect.stringContaining("--gateway-user") });
    expect(gateway.process.log).toMatch(/code=etcd-access-denied.*--gateway-user/);
    const another = stack.use(await TestGateway.at([etcd.clientUrl])).spawn();
    expect(await another.exit()).toStrictEqual({ code: 1, signal: null });
    expect(another.log).toContain("--gateway-user");
  });

  test("renews its token after an etcd restart even if clients only read", async () => {
    const etcd = await newEtcd();
    const file = join(etcd.dir, "password");
    await writeFile(file, "secret");
    await v3(etcd, "put", "/a", "1");
    for (const command of ["user add root:secret", "user grant-role root root", "auth enable"])
      await v3(etcd, ...command.split(" "));
    const flags = ["--gateway-user=root", `--gateway-password-file=${file}`];
    const gateway = await stack.use(await TestGateway.at([etcd.clientUrl], flags)).start();
    await etcd.crash();
    await etcd.spawn(initialCluster([etcd])).logged(IS_PUBLISHED);
    await v3(etcd, "--user=root:secret", "put", "/a", "2");

    await until("the new value", async () => {
      const { value } = await get(gateway.clientUrl, "/a");
      return value === "2" ? true : null;
    });
  });

  test("logs a warning and waits if etcd is unreachable at startup", async () => {
    const etcd = await newEtcd();
    const relay = stack.use(await Relay.to(etcd.clientUrl));
    relay.cut();
    const gateway = stack.use(await TestGateway.at([relay.url]));
    const waiting = gateway.spawn();
    await waiting.logged(/code=etcd-unreachable/);
    const early = put(gateway.clientUrl, "/a", "1");
    relay.heal();

    expect((await early).value).toBe("1");
    await waiting.logged(/serving the v3 keys of etcd/);
  });
});
