// Tests `kvctl gateway`: migration from the v2 API of etcd 3.4 to the v3 keys that gateways serve, and
// rollback.

import { spawn } from "node:child_process";
import { once } from "node:events";
import process from "node:process";
import { describe, expect, onTestFinished, test } from "vitest";
import { TestGateway } from "../../../../testing/harness/gateway.ts";
import { get, keys, put, request } from "../../../../testing/harness/keys.ts";
import { TIMEOUT_FLAGS } from "../../../../testing/harness/kvctl.ts";
import { initialCluster, newMember } from "../../../../testing/harness/member.ts";
import {
  kvctlWithStderr,
  etcdWithV2,
  exported,
  hasEtcd,
  interceptingProxy,
  KVCTL,
  kvctl,
  newGateway,
  autoDispose,
  v3,
  splitProxy,
} from "../../../../testing/harness/migration.ts";
import { isInstalled } from "../../../../testing/harness/programs.ts";
import { until } from "../../../../testing/harness/until.ts";

/** Requires `script` from util-linux. */
const hasTerminal = isInstalled("script", ["-qec", "true", "/dev/null"]);

/** Clients that write sequentially and tolerate no errors. */
class Writers {
  readonly #urls: readonly string[];
  readonly #running: Promise<void>[];
  readonly #written = new Map<string, string>();
  #isOver = false;

  constructor(urls: readonly string[]) {
    this.#urls = urls;
    this.#running = urls.map((url, writer) => this.#write(url, writer));
  }

  /** Resolves after the clients have made more writes. */
  async more(): Promise<void> {
    const before = this.#written.size;
    await until("more writes", () => (this.#written.size >= before + 2 * this.#urls.length ? true : null));
  }

  /** Stops the clients. Rejects if any write failed. */
  async stop(): Promise<ReadonlyMap<string, string>> {
    this.#isOver = true;
    await Promise.all(this.#running);
    return this.#written;
  }

  async #write(url: string, writer: number): Promise<void> {
    for (let count = 0; !this.#isOver; count++) {
      const [key, value] = [`/load/${writer}.${count}`, `${count}`];
      const { modifiedIndex } = await put(url, key, value, { timeoutMs: 20_000 });
      this.#written.set(key, value);
      // Indexes must increase for each client.
      const last = await put(url, `/last/${writer}`, value, { timeoutMs: 20_000 });
      expect(last.modifiedIndex).toBeGreaterThan(modifiedIndex);
    }
  }
}

async function enableAuth(url: string): Promise<void> {
  await kvctl(url, "user", "add", "root:pw");
  await kvctl(url, "auth", "enable");
}

async function filesBelow(url: string, path: string): Promise<ReadonlyMap<string, string>> {
  const { body } = await keys("GET", url, `${path}?recursive=true&quorum=true`);
  return new Map((body.node?.nodes ?? []).map(({ key = "", value = "" }) => [key, value]));
}

describe.skipIf(!hasEtcd)("migration from etcd's v2 API", () => {
  test("to-v3 copies binary values only from a data directory, and warns otherwise", async () => {
    const etcd = await etcdWithV2();
    const body = "value=%ff%00x";
    const headers = { "Content-Type": "application/x-www-form-urlencoded" };
    for (const name of ["bytes", "caf%e9"])
      await fetch(`${etcd.clientUrl}/v2/keys/${name}`, { method: "PUT", headers, body });

    expect(await kvctlWithStderr(etcd.clientUrl, "gateway", "to-v3")).toMatch(
      /Warning: {2}(?:\/bytes, \/caf\ufffd|\/caf\ufffd, \/bytes): non-UTF-8 bytes were copied/,
    );
    expect(
      await kvctlWithStderr(etcd.clientUrl, "gateway", "to-v3", "--data-dir", etcd.dataDir),
    ).not.toContain("U+FFFD");

    expect(await v3(etcd, "get", "/bytes", "--write-out=json")).toContain('"value":"/wB4"');
    const gateway = await newGateway(etcd);
    expect((await request("GET", `${gateway.clientUrl}/v2/keys/caf%e9`)).status).toBe(200);
  });

  test("to-v3 overwrites earlier gateway writes and prints the revision that has them", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/port", "old");
    const gateway = await newGateway(etcd);
    await put(gateway.clientUrl, "/port", "new");

    const printed = await kvctlWithStderr(etcd.clientUrl, "gateway", "to-v3");

    const [, revision = ""] = /Warning: .* v3 values of \/port.* --rev=(\d+)/.exec(printed) ?? [];
    expect(await v3(etcd, "get", "--print-value-only", `--rev=${revision}`, "/port")).toBe("new\n");
  });

  test("to-v3 overwrites v3 writes made since a rollback and prints the revision that has them", async () => {
    const etcd = await etcdWithV2();
    for (const key of ["/both", "/own"]) await put(etcd.clientUrl, key, "1");
    for (const direction of ["to-v3", "to-v2"]) await kvctl(etcd.clientUrl, "gateway", direction);
    await v3(etcd, "put", "/both", "new");
    await put(etcd.clientUrl, "/own", "2");

    const printed = await kvctlWithStderr(etcd.clientUrl, "gateway", "to-v3");

    // /own is not listed because v3 held only a copy of it.
    const [, revision = ""] = /Warning: .* v3 values of \/both with .* --rev=(\d+)/.exec(printed) ?? [];
    expect(await v3(etcd, "get", "--print-value-only", `--rev=${revision}`, "/both")).toBe("new\n");
  });

  test.skipIf(!hasTerminal)(
    "to-v3 keeps the keys of v3 clients if the operator declines the prompt",
    async () => {
      const etcd = await etcdWithV2();
      await put(etcd.clientUrl, "/service/config", "old");
      await v3(etcd, "put", "/service/config", "new");
      const words = [
        process.execPath,
        KVCTL,
        ...TIMEOUT_FLAGS,
        "--endpoints",
        etcd.clientUrl,
        "gateway",
        "to-v3",
      ];
      const terminal = spawn("script", ["-qec", words.join(" "), "/dev/null"], { stdio: "pipe" });
      onTestFinished(() => void terminal.kill("SIGKILL"));
      let screen = "";
      terminal.stdout.setEncoding("utf8").on("data", (text: string) => {
        if (!screen.includes("[y/N]") && (screen + text).includes("[y/N]")) terminal.stdin.write("n\n");
        screen += text;
      });

      await once(terminal, "close");

      expect(screen).toContain("v3 has different values for /service/config. ");
      expect(screen).toContain("nothing was copied");
      expect(await v3(etcd, "get", "--print-value-only", "/service/config")).toBe("new\n");
    },
  );

  test("to-v3 fails if v3 has keys below a v2 file", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/app", "1");
    await v3(etcd, "put", "/app/port", "80");

    await expect(kvctl(etcd.clientUrl, "gateway", "to-v3")).rejects.toThrow(
      "nothing was switched: only v3 has /app/port, under a path that is a key, not a directory, in v2",
    );

    await v3(etcd, "del", "/app/port");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    expect((await get((await newGateway(etcd)).clientUrl, "/app")).value).toBe("1");
  });

  test("both directions require a prefix if etcd holds a Kubernetes cluster", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/a", "1");
    await v3(etcd, "put", "/registry/secrets/default/key", "secret");

    for (const direction of ["to-v2", "to-v3"])
      await expect(kvctl(etcd.clientUrl, "gateway", direction)).rejects.toThrow("set --prefix");
    await kvctl(etcd.clientUrl, "gateway", "to-v3", "--prefix=/v2", "--no-gateway");

    expect(await v3(etcd, "get", "--print-value-only", "/v2/a")).toBe("1\n");
  });

  test("a failed to-v3 leaves no copies that would revive deleted keys", async () => {
    const etcd = await etcdWithV2();
    for (const key of ["/kept", "/done"]) await put(etcd.clientUrl, key, "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v2");
    let count = 0;
    const url = await interceptingProxy(etcd, () => put(etcd.clientUrl, "/late", `${count++}`));
    await expect(kvctl(await splitProxy(etcd, url), "gateway", "to-v3")).rejects.toThrow(
      "clients still write directly to v2",
    );
    expect(await v3(etcd, "get", "/done")).toBe("");

    await keys("DELETE", etcd.clientUrl, "/done");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    const copied = await v3(etcd, "get", "--prefix", "--keys-only", "/");
    expect(copied.match(/\S+/g)).toStrictEqual(["/kept", "/late"]);

    const gateway = await newGateway(etcd);
    expect((await keys("GET", gateway.clientUrl, "/done")).status).toBe(404);
    expect((await get(gateway.clientUrl, "/kept")).value).toBe("1");
  });

  test("a failed to-v3 keeps concurrent writes from gateway clients", async () => {
    const etcd = await etcdWithV2();
    for (const key of ["/kept", "/copied"]) await put(etcd.clientUrl, key, "1");
    const gateway = await newGateway(etcd); // serves v3 because to-v2 was never run
    const held: Promise<unknown>[] = [];
    let count = 0;
    const url = await interceptingProxy(etcd, () => {
      // kvctl reads v2 during the hold. This request is released when the migration fails.
      if (held.length === 0) held.push(put(gateway.clientUrl, "/kept", "1", { timeoutMs: 20_000 }));
      return put(etcd.clientUrl, "/late", `${count++}`);
    });

    await expect(kvctl(etcd.clientUrl, "gateway", "to-v3", "--from", url)).rejects.toThrow(
      "clients still write directly to v2",
    );

    await Promise.all(held);
    expect((await get(gateway.clientUrl, "/kept")).value).toBe("1");
  });

  test("clear-v2 deletes direct v2 writes only with --discard, and lists them", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/a", "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    await put(etcd.clientUrl, "/late", "2");

    for (const more of [[], ["--yes"], ["--data-dir", etcd.dataDir]])
      await expect(kvctl(etcd.clientUrl, "gateway", "clear-v2", "--no-gateway", ...more)).rejects.toThrow(
        "nothing was removed: v2 would lose /late, written to v2 after the migration:",
      );
    const printed = await kvctlWithStderr(etcd.clientUrl, "gateway", "clear-v2", "--no-gateway", "--discard");

    expect(printed).toMatch(/^Warning: {2}only v2 has \/late: /);
    expect(printed).toContain("removed the 2 keys and 0 directories of the v2 API");
    // A migration from a listing did not copy hidden keys.
    expect(printed).toContain("hidden keys in these directories were never migrated");
  });

  test.runIf(hasTerminal)("clear-v2 fails if v2 is written during the confirmation prompt", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/a", "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    const words = [
      process.execPath,
      KVCTL,
      ...TIMEOUT_FLAGS,
      "--endpoints",
      etcd.clientUrl,
      "gateway clear-v2 --no-gateway",
    ];
    const terminal = spawn("script", ["-qec", words.join(" "), "/dev/null"], { stdio: "pipe" });
    onTestFinished(() => void terminal.kill("SIGKILL"));
    const ended = once(terminal, "close");
    let screen = "";
    terminal.stdout.setEncoding("utf8").on("data", (text: string) => (screen += text));
    await until("the question", () => Promise.resolve(screen.includes("[y/N]") || null));

    await put(etcd.clientUrl, "/a", "2");
    terminal.stdin.write("y\n");
    await ended;

    expect(screen).toContain("nothing was removed: v2 would lose /a,");
    expect((await get(etcd.clientUrl, "/a")).value).toBe("2");
  });

  test("clear-v2 lists only the values written to v2 since the migration", async () => {
    const etcd = await etcdWithV2();
    for (const key of ["/same", "/moved", "/forgotten"]) await put(etcd.clientUrl, key, "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    await put((await newGateway(etcd)).clientUrl, "/moved", "2");
    await put(etcd.clientUrl, "/forgotten", "2");

    await expect(kvctl(etcd.clientUrl, "gateway", "clear-v2", "--no-gateway")).rejects.toThrow(
      "v2 would lose /forgotten, written",
    );
    expect(await kvctlWithStderr(etcd.clientUrl, "gateway", "clear-v2", "--no-gateway", "--discard")).toMatch(
      /^Warning: {2}v2 has different values for \/forgotten: /,
    );
  });

  test("clear-v2 fails if the prefix is missing or mistyped", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/a", "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v2", "--prefix=old");
    await autoDispose(await TestGateway.at([etcd.clientUrl], ["--gateway-prefix=old"])).start();
    const warning = "Warning:  no running gateway serves these keys: ";

    expect(await kvctlWithStderr(etcd.clientUrl, "gateway", "to-v3")).toContain(warning);
    await expect(kvctl(etcd.clientUrl, "gateway", "clear-v2", "--yes", "--discard")).rejects.toThrow(
      "nothing was removed: no gateway is running without a prefix:",
    );
    await expect(kvctl(etcd.clientUrl, "gateway", "to-v3", "--prefix=old/")).rejects.toThrow(
      'nothing was copied: no gateway is running with the prefix "old/":',
    );
    expect(await kvctlWithStderr(etcd.clientUrl, "gateway", "to-v3", "--prefix=old")).not.toContain(warning);
  });

  test("commands detect a missing prefix and never overwrite other gateways' control keys", async () => {
    const etcd = await etcdWithV2();
    const old = etcd.clientUrl;
    await put(old, "/a", "1");
    await kvctl(old, "gateway", "to-v3", "--prefix=/old", "--no-gateway");

    for (const direction of ["to-v3", "to-v2", "clear-v2"])
      await expect(kvctl(old, "gateway", direction)).rejects.toThrow("pass --prefix /old;");
    await expect(kvctl(old, "gateway", "to-v3", "--prefix=", "--delete", "--overwrite")).rejects.toThrow(
      "nothing was copied: the copy would change gateway metadata under /old.kvd/",
    );

    await kvctl(old, "gateway", "to-v3", "--prefix=");
    expect(await v3(etcd, "get", "--print-value-only", "/a", "/old0")).toMatch(/^1\n[^]*\n1\n$/);
  });

  test("a gateway without a prefix starts alongside prefixed ones only if unprefixed ones have run before", async () => {
    const etcd = await etcdWithV2();
    await kvctl(etcd.clientUrl, "gateway", "to-v2", "--prefix=/old");
    const unprefixed = autoDispose(await TestGateway.at([etcd.clientUrl]));

    await unprefixed.spawn().logged(/gateways with the prefix \/old use this etcd.* --gateway-prefix=\/old;/);
    expect((await unprefixed.process.exit()).code).toBe(1);

    const explicit = await autoDispose(await TestGateway.at([etcd.clientUrl], ["--gateway-prefix="])).start();
    await put(explicit.clientUrl, "/dir/a", "1");
    await explicit.process.kill("SIGTERM");
    expect((await get((await unprefixed.start()).clientUrl, "/dir/a")).value).toBe("1");
  });

  test("a gateway detects another prefix from a directory marker alone", async () => {
    const etcd = await etcdWithV2();
    await v3(etcd, "put", "/old.kvd/d/app/", "");

    const unprefixed = autoDispose(await TestGateway.at([etcd.clientUrl])).spawn();

    await unprefixed.logged(/gateways with the prefix \/old use this etcd/);
    expect((await unprefixed.exit()).code).toBe(1);
  });

  test("to-v3 --delete lists the keys that it deletes", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/a", "1");
    await v3(etcd, "put", "/of-others", "1");

    expect(await kvctlWithStderr(etcd.clientUrl, "gateway", "to-v3", "--delete")).toMatch(
      /^Warning: {2}v3 loses \/of-others, which v2 does not have: 'etcdctl get --rev=\d+ KEY'/,
    );
  });

  test("migrates directories, hidden keys, TTLs, users and indexes, and rolls back later changes", async () => {
    const etcd = await etcdWithV2();
    const old = etcd.clientUrl;
    for (let count = 0; count < 20; count++) await put(old, `/app/${count % 7}`, `${count}`);
    await put(old, "/app/_hidden/key", "secret");
    await keys("PUT", old, "/empty", { form: { dir: "true" } });
    await keys("PUT", old, "/lease", { form: { value: "x", ttl: "600" } });
    await keys("PUT", old, "/leases", { form: { dir: "true", ttl: "600" } });
    await kvctl(old, "role", "add", "reader");
    const last = await put(old, "/last", "1");

    const dataDir = ["--data-dir", etcd.dataDir];
    expect(await kvctl(old, "gateway", "to-v3", ...dataDir)).toBe(
      "v3 has the 10 keys and 4 directories of v2, and gateways now serve them from v3\n",
    );

    const gateway = await newGateway(etcd);
    const url = gateway.clientUrl;
    // etcd lists no hidden key, so only the gateway's export has these lines.
    const hidden = '{"key":"/app/_hidden","dir":true}\n{"key":"/app/_hidden/key","value":"secret"}\n';
    expect((await exported(url)).replace(hidden, "")).toBe(await exported(old));
    expect(await exported(url)).toContain(hidden);
    expect((await get(url, "/app/_hidden/key")).value).toBe("secret");
    expect(await kvctl(url, "role", "list")).toContain("reader");
    // A watch that resumes from an index of the old server must not hang.
    for (const index of [last.modifiedIndex - 5, last.modifiedIndex + 1]) {
      const missed = await keys("GET", url, `/last?wait=true&waitIndex=${index}`);
      expect(missed.body.errorCode).toBe(401);
    }
    expect((await put(url, "/last", "2")).modifiedIndex).toBeGreaterThan(last.modifiedIndex);
    await expect(kvctl(old, "gateway", "to-v3", ...dataDir)).rejects.toThrow(
      "gateways already serve v3, and /last changed after the migration",
    );

    await keys("DELETE", url, "/app/_hidden/key");
    await keys("DELETE", url, "/empty?dir=true");
    const newest = await put(url, "/new/key", "1");
    await gateway.process.kill("SIGTERM");
    await kvctl(old, "gateway", "to-v2", ...dataDir);

    expect((await get(old, "/last")).value).toBe("2");
    expect((await keys("GET", old, "/app/_hidden/key")).status).toBe(404);
    expect((await keys("GET", old, "/empty")).status).toBe(404);
    expect((await keys("GET", old, "/lease")).body.node).toMatchObject({ ttl: expect.any(Number) as number });
    expect((await put(old, "/new/key", "2")).modifiedIndex).toBeGreaterThan(newest.modifiedIndex);
  });

  test("to-v3 fails unless it can copy the users too", async () => {
    const etcd = await etcdWithV2();
    const old = etcd.clientUrl;
    await put(old, "/secret", "x");
    await kvctl(old, "user", "add", "root:pw");
    await kvctl(old, "role", "add", "guest");
    await kvctl(old, "auth", "enable");
    const move = ["-u", "root:pw", "gateway", "to-v3", "--open-v3"];

    await expect(kvctl(old, ...move)).rejects.toThrow("nothing was copied: authentication is enabled in v2");
    expect(await v3(etcd, "get", "/secret")).toBe("");
    await kvctl(old, ...move, "--data-dir", etcd.dataDir);

    const gateway = await newGateway(etcd);
    expect((await keys("GET", gateway.clientUrl, "/secret")).status).toBe(401);
    expect(await kvctl(gateway.clientUrl, "-u", "root:pw", "get", "/secret")).toBe("x\n");

    // Permissions may change in v2 before the next migration.
    await kvctl(old, "-u", "root:pw", "gateway", "to-v2");
    await expect(kvctl(old, ...move)).rejects.toThrow("nothing was copied: authentication is enabled in v2");
  });

  test("to-v2 fails if gateways have authentication and v2 does not", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/secret", "x");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    const gateway = await newGateway(etcd);
    await enableAuth(gateway.clientUrl);

    await expect(kvctl(etcd.clientUrl, "gateway", "to-v2")).rejects.toThrow(
      "nothing was switched: authentication is enabled on the gateways but not in v2",
    );

    await enableAuth(etcd.clientUrl);
    expect(
      await kvctlWithStderr(etcd.clientUrl, "-u", "root:pw", "gateway", "to-v2", "--other-users"),
    ).toMatch(/^Warning: {2}the v2 users, passwords and roles apply from now on; /);
    expect(await kvctl(gateway.clientUrl, "-u", "root:pw", "get", "/secret")).toBe("x\n");
  });

  test("to-v2 warns about keys attached to leases of v3 clients", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/a", "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    const [, lease = ""] = /^lease (\w+)/.exec(await v3(etcd, "lease", "grant", "600")) ?? [];
    await v3(etcd, "put", `--lease=${lease}`, "/services/web", "10.0.0.1");

    expect(await kvctlWithStderr(etcd.clientUrl, "gateway", "to-v2")).toContain(
      "Warning:  /services/web will not expire in v2",
    );
  });

  test("to-v3 --from overwrites migrated keys and prints the revision that has them", async () => {
    const [etcd, other] = [await etcdWithV2(), await etcdWithV2()];
    await put(etcd.clientUrl, "/port", "first");
    await put(other.clientUrl, "/port", "second");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");

    const printed = await kvctlWithStderr(etcd.clientUrl, "gateway", "to-v3", "--from", other.clientUrl);

    const [, revision = ""] = /Warning: .* v3 values of \/port.* --rev=(\d+)/.exec(printed) ?? [];
    expect(await v3(etcd, "get", "--print-value-only", `--rev=${revision}`, "/port")).toBe("first\n");
  });

  test("to-v2 keeps hidden and binary v2 keys that were never migrated", async () => {
    const etcd = await etcdWithV2();
    const dataDir = ["--data-dir", etcd.dataDir];
    await put(etcd.clientUrl, "/app/_hidden", "1");
    const headers = { "Content-Type": "application/x-www-form-urlencoded" };
    await fetch(`${etcd.clientUrl}/v2/keys/bytes`, { method: "PUT", headers, body: "value=%ff%00x" });
    await kvctl(etcd.clientUrl, "gateway", "to-v3");

    for (const direction of ["to-v2", "to-v3"]) await kvctl(etcd.clientUrl, "gateway", direction, ...dataDir);

    expect(await v3(etcd, "get", "--print-value-only", "/app/_hidden")).toBe("1\n");
    expect(await v3(etcd, "get", "/bytes", "--write-out=json")).toContain('"value":"/wB4"');
  });

  test("to-v2 keeps hidden keys that changed in v2 between two migrations from a listing", async () => {
    const etcd = await etcdWithV2();
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    const gateway = await newGateway(etcd);
    for (const key of ["/_old", "/_new"]) await put(gateway.clientUrl, key, "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v2");
    expect((await get(etcd.clientUrl, "/_old")).value).toBe("1");
    await put(etcd.clientUrl, "/_old", "2");

    expect(await kvctlWithStderr(etcd.clientUrl, "gateway", "to-v3")).toMatch(
      /\/_old.*: gateways serve hidden keys/,
    );
    await put(gateway.clientUrl, "/_new", "3");
    await kvctl(etcd.clientUrl, "gateway", "to-v2");

    const values = await Promise.all(["/_old", "/_new"].map((key) => get(etcd.clientUrl, key)));
    expect(values.map(({ value }) => value)).toStrictEqual(["2", "3"]);
  });

  test("to-v2 does not overwrite newer hidden keys with copies from an earlier migration", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/_hidden", "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v3", "--data-dir", etcd.dataDir);
    await kvctl(etcd.clientUrl, "gateway", "to-v2");
    await put(etcd.clientUrl, "/_hidden", "2");

    for (const direction of ["to-v3", "to-v2"]) await kvctl(etcd.clientUrl, "gateway", direction);

    expect((await get(etcd.clientUrl, "/_hidden")).value).toBe("2");
  });

  test("binary values written to v3 survive a rollback and a second migration", async () => {
    const etcd = await etcdWithV2();
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    const { clientUrl: url } = await newGateway(etcd);
    const headers = { "Content-Type": "application/x-www-form-urlencoded" };
    await fetch(`${url}/v2/keys/bytes`, { method: "PUT", headers, body: "value=%ff%00x" });

    for (const direction of ["to-v2", "to-v3"]) await kvctl(etcd.clientUrl, "gateway", direction);

    expect(await v3(etcd, "get", "/bytes", "--write-out=json")).toContain('"value":"/wB4"');
  });

  test("to-v2 disconnects watchers", async () => {
    const etcd = await etcdWithV2();
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    const { clientUrl: url } = await newGateway(etcd);
    const { modifiedIndex } = await put(url, "/a", "1");
    const waiting = await request("GET", `${url}/v2/keys/a?wait=true&waitIndex=${modifiedIndex + 1}`, {
      timeoutMs: 60_000,
    });

    await Promise.all([
      expect(waiting.text()).rejects.toThrow("terminated"),
      kvctl(etcd.clientUrl, "gateway", "to-v2"),
    ]);
  });

  test("a watch that resumes after to-v2 receives the changes it missed", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/a", "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    const { clientUrl: url } = await newGateway(etcd);
    for (let count = 0; count < 20; count++) await put(url, "/b", `${count}`);
    const { modifiedIndex: seen } = await put(url, "/b", "last");
    await put(url, "/a", "2");

    await kvctl(etcd.clientUrl, "gateway", "to-v2");

    const { body } = await keys("GET", url, `/a?wait=true&waitIndex=${seen + 1}`);
    expect(body.node?.value).toBe("2");
  });

  test("a watch that resumes after to-v2 sees that a key returned to its old value", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/a", "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    const { clientUrl: url } = await newGateway(etcd);
    const { modifiedIndex: seen } = await put(url, "/a", "2");
    await put(url, "/a", "1");

    await kvctl(etcd.clientUrl, "gateway", "to-v2");

    const { body } = await keys("GET", url, `/a?wait=true&waitIndex=${seen + 1}`);
    expect(body.node?.value).toBe("1");
  });

  test("no client write fails during migration and rollback", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/load/before", "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v2");
    const gateways = [await newGateway(etcd), await newGateway(etcd)];
    const urls = gateways.map(({ clientUrl }) => clientUrl);
    const [url = ""] = urls;
    const writers = new Writers([...urls, ...urls]);
    await writers.more();
    expect((await get(etcd.clientUrl, "/last/0")).value).toBeDefined();
    // The switch disconnects the watcher so that it reconnects to the new API.
    const watch = expect(keys("GET", url, "/nothing?wait=true")).rejects.toThrow("terminated");

    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    await watch;
    await writers.more();
    const between = await filesBelow(etcd.clientUrl, "/load");
    expect(await v3(etcd, "get", "--print-value-only", "/load/before")).toBe("1\n");

    await kvctl(etcd.clientUrl, "gateway", "to-v2");
    await writers.more();
    const written = await writers.stop();

    const after = await filesBelow(etcd.clientUrl, "/load");
    expect(after).toStrictEqual(new Map([["/load/before", "1"], ...written]));
    // No writes reached v2 while gateways served v3.
    expect(between.size).toBeLessThan(after.size);
    for (const one of urls) expect(await filesBelow(one, "/load")).toStrictEqual(after);
  });

  test("to-v3 fails while a client writes directly to v2, and gateways stay on v2", async () => {
    const etcd = await etcdWithV2();
    await kvctl(etcd.clientUrl, "gateway", "to-v2");
    const gateway = await newGateway(etcd);
    let count = 0;
    // Every read through this proxy finds a new value in v2.
    const url = await interceptingProxy(etcd, () => put(etcd.clientUrl, "/late", `${count++}`));

    await expect(kvctl(etcd.clientUrl, "gateway", "to-v3", "--from", url)).rejects.toThrow(
      "nothing was switched: clients still write directly to v2 (/late)",
    );

    await put(gateway.clientUrl, "/late", "last");
    expect((await get(etcd.clientUrl, "/late")).value).toBe("last");
  });

  test("held requests succeed if to-v3 is killed", async () => {
    const etcd = await etcdWithV2();
    await kvctl(etcd.clientUrl, "gateway", "to-v2");
    const gateway = await newGateway(etcd);
    const held = Promise.withResolvers<void>();
    const never = Promise.withResolvers<void>();
    let readCount = 0;
    const url = await interceptingProxy(etcd, async () => {
      // kvctl reads the index before each read of the tree. The third read happens under the hold.
      if (++readCount < 3) return;
      held.resolve();
      await never.promise;
    });
    const words = [KVCTL, ...TIMEOUT_FLAGS, "--endpoints", etcd.clientUrl, "gateway", "to-v3", "--from", url];
    const move = spawn(process.execPath, words, { stdio: "ignore" });
    await held.promise;
    await expect(kvctl(etcd.clientUrl, "gateway", "to-v3")).rejects.toThrow("another migration is running");
    const write = put(gateway.clientUrl, "/a", "1", { timeoutMs: 20_000 });
    move.kill("SIGKILL");

    expect((await write).value).toBe("1");
    expect((await get(etcd.clientUrl, "/a")).value).toBe("1");
  });

  test("to-v2 and clear-v2 fail if the v2 API is disabled", async () => {
    const etcd = autoDispose(await newMember("without-v2", ["etcd"]));
    await etcd.start(initialCluster([etcd]));
    const gateway = await newGateway(etcd);
    await put(gateway.clientUrl, "/a", "1");

    for (const words of [["to-v2"], ["clear-v2", "--yes"]])
      for (const more of [[], ["--data-dir", etcd.dataDir]])
        await expect(kvctl(etcd.clientUrl, "gateway", ...words, ...more)).rejects.toThrow(
          `no v2 API at ${etcd.clientUrl}: start etcd with --enable-v2 (removed in etcd 3.6)`,
        );

    expect((await get(gateway.clientUrl, "/a")).value).toBe("1");
  });

  test("to-v3 fails if a gateway does not acknowledge the hold", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/a", "1");
    const gateway = await newGateway(etcd);
    gateway.process.signal("SIGSTOP");

    await expect(kvctl(etcd.clientUrl, "gateway", "to-v3")).rejects.toThrow(
      /a gateway exited|did not acknowledge/,
    );

    gateway.process.signal("SIGCONT");
    expect((await put(gateway.clientUrl, "/a", "2")).value).toBe("2");
  });
});

describe.skipIf(!hasEtcd)("running gateway", () => {
  test("returns 502 instead of 404 if it proxies to a disabled v2 API", async () => {
    const etcd = await etcdWithV2();
    await kvctl(etcd.clientUrl, "gateway", "to-v2");
    const gateway = await newGateway(etcd);
    await put(gateway.clientUrl, "/a", "1");
    expect((await keys("GET", gateway.clientUrl, "/b")).status).toBe(404);
    await etcd.process.kill("SIGTERM");
    await etcd.start(["--enable-v2=false"]);

    for (const method of ["GET", "DELETE"])
      expect((await keys(method, gateway.clientUrl, "/a")).status).toBe(502);
    expect(gateway.process.log).toContain(
      `failed to direct request to ${etcd.clientUrl}: v2 API is disabled [code=etcd-v2-api-disabled]`,
    );

    await kvctl(etcd.clientUrl, "gateway", "to-v3", "--data-dir", etcd.dataDir);
    // A non-quorum read may still go to v2 for a moment.
    expect((await get(gateway.clientUrl, "/a?quorum=true")).value).toBe("1");
  });

  test("adopts a manually set index offset", async () => {
    const etcd = await etcdWithV2();
    const gateway = await newGateway(etcd);
    const before = await put(gateway.clientUrl, "/a", "1");
    // The watch must end because its next event would have an unexpected index.
    const watch = expect(keys("GET", gateway.clientUrl, "/b?wait=true")).rejects.toThrow("terminated");
    await v3(etcd, "put", ".kvd/offset", "5000");

    await until("the new indexes", async () =>
      (await get(gateway.clientUrl, "/a")).modifiedIndex === before.modifiedIndex + 5_000 ? true : null,
    );
    await watch;
    expect((await put(gateway.clientUrl, "/b", "1")).modifiedIndex).toBeGreaterThan(5_000);
  });
});
