// The way from the v2 API of an etcd 3.4 to gateways in front of the same etcd, and back: `kvctl gateway`.

import { spawn } from "node:child_process";
import { once } from "node:events";
import process from "node:process";
import { describe, expect, onTestFinished, test } from "vitest";
import { TestGateway } from "./harness/gateway.ts";
import { get, keys, put, request } from "./harness/keys.ts";
import { initialCluster, newMember } from "./harness/member.ts";
import {
  allOf,
  etcdWithV2,
  exported,
  hasEtcd,
  inFrontOf,
  isFull,
  KVCTL,
  kvctl,
  newGateway,
  PATIENCE,
  used,
  v3,
  withV3Of,
} from "./harness/moves.ts";
import { isInstalled } from "./harness/programs.ts";
import { until } from "./harness/until.ts";

/** That of util-linux. */
const hasTerminal = isInstalled("script", ["-qec", "true", "/dev/null"]);

/** Clients that write one after the other and take no failure. */
class Writers {
  readonly #urls: readonly string[];
  readonly #running: Promise<void>[];
  readonly #written = new Map<string, string>();
  #isOver = false;

  constructor(urls: readonly string[]) {
    this.#urls = urls;
    this.#running = urls.map((url, writer) => this.#write(url, writer));
  }

  /** Resolves when each of them has written once more. */
  async more(): Promise<void> {
    const before = this.#written.size;
    await until("more writes", () => (this.#written.size >= before + 2 * this.#urls.length ? true : null));
  }

  /** Rejects when a write has failed. */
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
      // Each index is above all that this client has seen.
      const last = await put(url, `/last/${writer}`, value, { timeoutMs: 20_000 });
      expect(last.modifiedIndex).toBeGreaterThan(modifiedIndex);
    }
  }
}

async function switchOn(url: string): Promise<void> {
  await kvctl(url, "user", "add", "root:pw");
  await kvctl(url, "auth", "enable");
}

async function filesBelow(url: string, path: string): Promise<ReadonlyMap<string, string>> {
  const { body } = await keys("GET", url, `${path}?recursive=true&quorum=true`);
  return new Map((body.node?.nodes ?? []).map(({ key = "", value = "" }) => [key, value]));
}

describe.skipIf(!hasEtcd)("keys move from etcd's v2 API to gateways", () => {
  test("with values that are no text only from a data directory, and a listing warns of them", async () => {
    const etcd = await etcdWithV2();
    const body = "value=%ff%00x";
    const headers = { "Content-Type": "application/x-www-form-urlencoded" };
    for (const name of ["bytes", "caf%e9"])
      await fetch(`${etcd.clientUrl}/v2/keys/${name}`, { method: "PUT", headers, body });

    expect(await allOf(etcd.clientUrl, "gateway", "to-v3")).toMatch(
      /Warning: {2}(?:\/bytes, \/caf\ufffd|\/caf\ufffd, \/bytes): a listing shows bytes that are no text/,
    );
    expect(await allOf(etcd.clientUrl, "gateway", "to-v3", "--data-dir", etcd.dataDir)).not.toContain(
      "no text",
    );

    expect(await v3(etcd, "get", "/bytes", "--write-out=json")).toContain('"value":"/wB4"');
    const gateway = await newGateway(etcd);
    expect((await request("GET", `${gateway.clientUrl}/v2/keys/caf%e9`)).status).toBe(200);
  });

  test("in place of what a gateway that was started first has written, which can still be read", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/port", "old");
    const gateway = await newGateway(etcd);
    await put(gateway.clientUrl, "/port", "new");

    const printed = await allOf(etcd.clientUrl, "gateway", "to-v3");

    const [, revision = ""] = /Warning: .* other values of \/port, .* --rev=(\d+)/.exec(printed) ?? [];
    expect(await v3(etcd, "get", "--print-value-only", `--rev=${revision}`, "/port")).toBe("new\n");
  });

  test("again, in place of what v3 software has written since the way back, which can still be read", async () => {
    const etcd = await etcdWithV2();
    for (const key of ["/both", "/own"]) await put(etcd.clientUrl, key, "1");
    for (const way of ["to-v3", "to-v2"]) await kvctl(etcd.clientUrl, "gateway", way);
    await v3(etcd, "put", "/both", "new");
    await put(etcd.clientUrl, "/own", "2");

    const printed = await allOf(etcd.clientUrl, "gateway", "to-v3");

    // Of the other one v3 has had only a copy.
    const [, revision = ""] = /Warning: .* other values of \/both, and .* --rev=(\d+)/.exec(printed) ?? [];
    expect(await v3(etcd, "get", "--print-value-only", `--rev=${revision}`, "/both")).toBe("new\n");
  });

  test.skipIf(!hasTerminal)(
    "not in place of those of v3 software when whoever is there says no",
    async () => {
      const etcd = await etcdWithV2();
      await put(etcd.clientUrl, "/service/config", "old");
      await v3(etcd, "put", "/service/config", "new");
      const words = [process.execPath, KVCTL, ...PATIENCE, "--endpoints", etcd.clientUrl, "gateway", "to-v3"];
      const terminal = spawn("script", ["-qec", words.join(" "), "/dev/null"], { stdio: "pipe" });
      onTestFinished(() => void terminal.kill("SIGKILL"));
      let screen = "";
      terminal.stdout.setEncoding("utf8").on("data", (text: string) => {
        if (!screen.includes("[y/N]") && (screen + text).includes("[y/N]")) terminal.stdin.write("n\n");
        screen += text;
      });

      await once(terminal, "close");

      expect(screen).toContain("v3 has other values of /service/config. ");
      expect(screen).toContain("nothing was copied");
      expect(await v3(etcd, "get", "--print-value-only", "/service/config")).toBe("new\n");
    },
  );

  test("not while v3 has keys below one of them, which clients would find instead", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/app", "1");
    await v3(etcd, "put", "/app/port", "80");

    await expect(kvctl(etcd.clientUrl, "gateway", "to-v3")).rejects.toThrow(
      "nothing was switched: only v3 has /app/port, below what is a file in v2: remove one of them",
    );

    await v3(etcd, "del", "/app/port");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    expect((await get((await newGateway(etcd)).clientUrl, "/app")).value).toBe("1");
  });

  test("not into those of a Kubernetes cluster, nor these back: who forgets the prefix is told", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/a", "1");
    await v3(etcd, "put", "/registry/secrets/default/key", "secret");

    for (const way of ["to-v2", "to-v3"])
      await expect(kvctl(etcd.clientUrl, "gateway", way)).rejects.toThrow("name the --prefix of yours");
    await kvctl(etcd.clientUrl, "gateway", "to-v3", "--prefix=/v2", "--no-gateway");

    expect(await v3(etcd, "get", "--print-value-only", "/v2/a")).toBe("1\n");
  });

  test("not after a failure with what v2 has lost since", async () => {
    const etcd = await etcdWithV2();
    for (const key of ["/kept", "/done"]) await put(etcd.clientUrl, key, "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v2");
    let count = 0;
    const url = await inFrontOf(etcd, () => put(etcd.clientUrl, "/late", `${count++}`));
    await expect(kvctl(await withV3Of(etcd, url), "gateway", "to-v3")).rejects.toThrow(
      "keys are still written to v2 itself",
    );
    expect(await v3(etcd, "get", "/done")).toBe("");

    await keys("DELETE", etcd.clientUrl, "/done");
    expect(await allOf(etcd.clientUrl, "gateway", "to-v3")).not.toContain("only v3 has");

    const gateway = await newGateway(etcd);
    expect((await keys("GET", gateway.clientUrl, "/done")).status).toBe(404);
    expect((await get(gateway.clientUrl, "/kept")).value).toBe("1");
  });

  test("not, and after that failure what clients of a gateway have written meanwhile is still there", async () => {
    const etcd = await etcdWithV2();
    for (const key of ["/kept", "/copied"]) await put(etcd.clientUrl, key, "1");
    const gateway = await newGateway(etcd); // serves v3: nobody has told it where the keys are
    const held: Promise<unknown>[] = [];
    let count = 0;
    const url = await inFrontOf(etcd, () => {
      // v2 is read while gateways hold requests. This one is let through when the move has failed.
      if (held.length === 0) held.push(put(gateway.clientUrl, "/kept", "1", { timeoutMs: 20_000 }));
      return put(etcd.clientUrl, "/late", `${count++}`);
    });

    await expect(kvctl(etcd.clientUrl, "gateway", "to-v3", "--from", url)).rejects.toThrow(
      "keys are still written to v2 itself",
    );

    await Promise.all(held);
    expect((await get(gateway.clientUrl, "/kept")).value).toBe("1");
  });

  test("for good, but what was still written to v2 goes only on demand, and is named", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/a", "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    await put(etcd.clientUrl, "/late", "2");

    for (const more of [[], ["--yes"], ["--data-dir", etcd.dataDir]])
      await expect(kvctl(etcd.clientUrl, "gateway", "clear-v2", "--no-gateway", ...more)).rejects.toThrow(
        "nothing was removed: v2 would lose /late, written there since the move:",
      );
    const printed = await allOf(etcd.clientUrl, "gateway", "clear-v2", "--no-gateway", "--discard");

    expect(printed).toMatch(/^Warning: {2}only v2 has \/late: /);
    expect(printed).toContain("removed the 2 keys and 0 directories of the v2 API");
    // No listing has taken them along.
    expect(printed).toContain("hidden keys in these directories go, too");
  });

  test.runIf(hasTerminal)("not for good when v2 is written while the question stands", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/a", "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    const words = [
      process.execPath,
      KVCTL,
      ...PATIENCE,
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

  test("for good, and values that were written to v2 since are named, but not older ones", async () => {
    const etcd = await etcdWithV2();
    for (const key of ["/same", "/moved", "/forgotten"]) await put(etcd.clientUrl, key, "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    await put((await newGateway(etcd)).clientUrl, "/moved", "2");
    await put(etcd.clientUrl, "/forgotten", "2");

    await expect(kvctl(etcd.clientUrl, "gateway", "clear-v2", "--no-gateway")).rejects.toThrow(
      "v2 would lose /forgotten, written",
    );
    expect(await allOf(etcd.clientUrl, "gateway", "clear-v2", "--no-gateway", "--discard")).toMatch(
      /^Warning: {2}v2 has other values of \/forgotten: /,
    );
  });

  test("not for good where the prefix of the gateways is forgotten or mistyped: they still need v2", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/a", "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v2", "--prefix=old");
    await used(await TestGateway.at([etcd.clientUrl], ["--gateway-prefix=old"])).start();
    const warning = "Warning:  no gateway runs that serves these keys: ";

    expect(await allOf(etcd.clientUrl, "gateway", "to-v3")).toContain(warning);
    await expect(kvctl(etcd.clientUrl, "gateway", "clear-v2", "--yes", "--discard")).rejects.toThrow(
      "nothing was removed: no gateway runs without a prefix:",
    );
    await expect(kvctl(etcd.clientUrl, "gateway", "to-v3", "--prefix=old/")).rejects.toThrow(
      'nothing was copied: no gateway runs with the prefix "old/":',
    );
    expect(await allOf(etcd.clientUrl, "gateway", "to-v3", "--prefix=old")).not.toContain(warning);
  });

  test("not where the forgotten prefix can be seen, and never over the notes of other gateways", async () => {
    const etcd = await etcdWithV2();
    const old = etcd.clientUrl;
    await put(old, "/a", "1");
    await kvctl(old, "gateway", "to-v3", "--prefix=/old", "--no-gateway");

    for (const way of ["to-v3", "to-v2", "clear-v2"])
      await expect(kvctl(old, "gateway", way)).rejects.toThrow("name it with --prefix /old;");
    await expect(kvctl(old, "gateway", "to-v3", "--prefix=", "--delete", "--overwrite")).rejects.toThrow(
      "nothing was copied: it would change what gateways keep below /old.kvd/",
    );

    await kvctl(old, "gateway", "to-v3", "--prefix=");
    expect(await v3(etcd, "get", "--print-value-only", "/a", "/old0")).toMatch(/^1\n[^]*\n1\n$/);
  });

  test("out of the sight of a gateway whose prefix is forgotten, unless some have worked without one", async () => {
    const etcd = await etcdWithV2();
    await kvctl(etcd.clientUrl, "gateway", "to-v2", "--prefix=/old");
    const forgetful = used(await TestGateway.at([etcd.clientUrl]));

    await forgetful.spawn().logged(/gateways with the prefix \/old use this etcd.* --gateway-prefix=\/old;/);
    expect((await forgetful.process.exit()).code).toBe(1);

    const meant = await used(await TestGateway.at([etcd.clientUrl], ["--gateway-prefix="])).start();
    await put(meant.clientUrl, "/dir/a", "1");
    await meant.process.kill("SIGTERM");
    expect((await get((await forgetful.start()).clientUrl, "/dir/a")).value).toBe("1");
  });

  test("also where the mark of a directory is all that tells of the prefix", async () => {
    const etcd = await etcdWithV2();
    await v3(etcd, "put", "/old.kvd/d/app/", "");

    const forgetful = used(await TestGateway.at([etcd.clientUrl])).spawn();

    await forgetful.logged(/gateways with the prefix \/old use this etcd/);
    expect((await forgetful.exit()).code).toBe(1);
  });

  test("and what --delete removes is named", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/a", "1");
    await v3(etcd, "put", "/of-others", "1");

    expect(await allOf(etcd.clientUrl, "gateway", "to-v3", "--delete")).toMatch(
      /^Warning: {2}v3 loses \/of-others, which v2 does not have: 'etcdctl get --rev=\d+ KEY'/,
    );
  });

  test("with directories, hidden keys, TTLs, users and indexes; and back with what came since", async () => {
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
      "v3 has the 10 keys and 4 directories of v2, and gateways serve them from there\n",
    );

    const gateway = await newGateway(etcd);
    const url = gateway.clientUrl;
    expect(await exported(url)).toBe(await exported(old));
    expect((await get(url, "/app/_hidden/key")).value).toBe("secret");
    expect(await kvctl(url, "role", "list")).toContain("reader");
    // Who has seen the old server up to here asks for what came then, and must not wait for ever.
    for (const index of [last.modifiedIndex - 5, last.modifiedIndex + 1]) {
      const missed = await keys("GET", url, `/last?wait=true&waitIndex=${index}`);
      expect(missed.body.errorCode).toBe(401);
    }
    expect((await put(url, "/last", "2")).modifiedIndex).toBeGreaterThan(last.modifiedIndex);
    await expect(kvctl(old, "gateway", "to-v3", ...dataDir)).rejects.toThrow(
      "gateways serve v3 already, and /last came since",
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

  test("with their users, or not at all", async () => {
    const etcd = await etcdWithV2();
    const old = etcd.clientUrl;
    await put(old, "/secret", "x");
    await kvctl(old, "user", "add", "root:pw");
    await kvctl(old, "role", "add", "guest");
    await kvctl(old, "auth", "enable");
    const move = ["-u", "root:pw", "gateway", "to-v3", "--open-v3"];

    await expect(kvctl(old, ...move)).rejects.toThrow("nothing was copied: v2 asks for users");
    expect(await v3(etcd, "get", "/secret")).toBe("");
    await kvctl(old, ...move, "--data-dir", etcd.dataDir);

    const gateway = await newGateway(etcd);
    expect((await keys("GET", gateway.clientUrl, "/secret")).status).toBe(401);
    expect(await kvctl(gateway.clientUrl, "-u", "root:pw", "get", "/secret")).toBe("x\n");

    // Who may do what may change in v2 until the next move.
    await kvctl(old, "-u", "root:pw", "gateway", "to-v2");
    await expect(kvctl(old, ...move)).rejects.toThrow("nothing was copied: v2 asks for users");
  });

  test("and back, but not from gateways that ask for users to a v2 that lets everybody in", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/secret", "x");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    const gateway = await newGateway(etcd);
    await switchOn(gateway.clientUrl);

    await expect(kvctl(etcd.clientUrl, "gateway", "to-v2")).rejects.toThrow(
      "nothing was switched: gateways ask for users, and v2 does not",
    );

    await switchOn(etcd.clientUrl);
    expect(await allOf(etcd.clientUrl, "-u", "root:pw", "gateway", "to-v2", "--other-users")).toMatch(
      /^Warning: {2}users, passwords and roles are from now on those that v2 has: /,
    );
    expect(await kvctl(gateway.clientUrl, "-u", "root:pw", "get", "/secret")).toBe("x\n");
  });

  test("and back, with a word about those that ended with a lease of v3 software", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/a", "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    const [, lease = ""] = /^lease (\w+)/.exec(await v3(etcd, "lease", "grant", "600")) ?? [];
    await v3(etcd, "put", `--lease=${lease}`, "/services/web", "10.0.0.1");

    expect(await allOf(etcd.clientUrl, "gateway", "to-v2")).toContain(
      "Warning:  in v2 nothing ends /services/web: v3 software has given them leases",
    );
  });

  test("in place of those of another cluster that were moved before, which can still be read", async () => {
    const [etcd, other] = [await etcdWithV2(), await etcdWithV2()];
    await put(etcd.clientUrl, "/port", "first");
    await put(other.clientUrl, "/port", "second");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");

    const printed = await allOf(etcd.clientUrl, "gateway", "to-v3", "--from", other.clientUrl);

    const [, revision = ""] = /Warning: .* other values of \/port, .* --rev=(\d+)/.exec(printed) ?? [];
    expect(await v3(etcd, "get", "--print-value-only", `--rev=${revision}`, "/port")).toBe("first\n");
  });

  test("and back, and v2 keeps what a listing has not shown, until a data directory takes it along", async () => {
    const etcd = await etcdWithV2();
    const dataDir = ["--data-dir", etcd.dataDir];
    await put(etcd.clientUrl, "/app/_hidden", "1");
    const headers = { "Content-Type": "application/x-www-form-urlencoded" };
    await fetch(`${etcd.clientUrl}/v2/keys/bytes`, { method: "PUT", headers, body: "value=%ff%00x" });
    await kvctl(etcd.clientUrl, "gateway", "to-v3");

    for (const way of ["to-v2", "to-v3"]) await kvctl(etcd.clientUrl, "gateway", way, ...dataDir);

    expect(await v3(etcd, "get", "--print-value-only", "/app/_hidden")).toBe("1\n");
    expect(await v3(etcd, "get", "/bytes", "--write-out=json")).toContain('"value":"/wB4"');
  });

  test("and back, twice without a data directory, and v2 keeps hidden keys that it has changed in between", async () => {
    const etcd = await etcdWithV2();
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    const gateway = await newGateway(etcd);
    for (const key of ["/_old", "/_new"]) await put(gateway.clientUrl, key, "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v2");
    expect((await get(etcd.clientUrl, "/_old")).value).toBe("1");
    await put(etcd.clientUrl, "/_old", "2");

    expect(await allOf(etcd.clientUrl, "gateway", "to-v3")).toMatch(/\/_old.*: gateways serve hidden keys/);
    await put(gateway.clientUrl, "/_new", "3");
    await kvctl(etcd.clientUrl, "gateway", "to-v2");

    const values = await Promise.all(["/_old", "/_new"].map((key) => get(etcd.clientUrl, key)));
    expect(values.map(({ value }) => value)).toStrictEqual(["2", "3"]);
  });

  test("and back by a listing, and hidden keys of an earlier move do not take the place of newer ones", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/_hidden", "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v3", "--data-dir", etcd.dataDir);
    await kvctl(etcd.clientUrl, "gateway", "to-v2");
    await put(etcd.clientUrl, "/_hidden", "2");

    for (const way of ["to-v3", "to-v2"]) await kvctl(etcd.clientUrl, "gateway", way);

    expect((await get(etcd.clientUrl, "/_hidden")).value).toBe("2");
  });

  test("and back, and there again, with bytes that are no text and have come to v3 since", async () => {
    const etcd = await etcdWithV2();
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    const { clientUrl: url } = await newGateway(etcd);
    const headers = { "Content-Type": "application/x-www-form-urlencoded" };
    await fetch(`${url}/v2/keys/bytes`, { method: "PUT", headers, body: "value=%ff%00x" });

    for (const way of ["to-v2", "to-v3"]) await kvctl(etcd.clientUrl, "gateway", way);

    expect(await v3(etcd, "get", "/bytes", "--write-out=json")).toContain('"value":"/wB4"');
  });

  test("and back, and who waits for a change hears that it has to ask again", async () => {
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

  test("and back, and who has not seen the last changes finds them behind what was seen", async () => {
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

  test("and back, and who has missed that a key is as before again hears of it", async () => {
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

  test.runIf(isFull)("and back, while clients write through gateways and none of them fails", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/load/before", "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v2");
    const gateways = [await newGateway(etcd), await newGateway(etcd)];
    const urls = gateways.map(({ clientUrl }) => clientUrl);
    const [url = ""] = urls;
    const writers = new Writers([...urls, ...urls]);
    await writers.more();
    expect((await get(etcd.clientUrl, "/last/0")).value).toBeDefined();
    // It has to ask again, and is told by the new API.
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
    // While v3 had them nothing came to v2.
    expect(between.size).toBeLessThan(after.size);
    for (const one of urls) expect(await filesBelow(one, "/load")).toStrictEqual(after);
  });

  test.runIf(isFull)("not while somebody writes past the gateways, which then go on with v2", async () => {
    const etcd = await etcdWithV2();
    await kvctl(etcd.clientUrl, "gateway", "to-v2");
    const gateway = await newGateway(etcd);
    let count = 0;
    // Whoever reads v2 here finds another value each time.
    const url = await inFrontOf(etcd, () => put(etcd.clientUrl, "/late", `${count++}`));

    await expect(kvctl(etcd.clientUrl, "gateway", "to-v3", "--from", url)).rejects.toThrow(
      "nothing was switched: keys are still written to v2 itself (/late)",
    );

    await put(gateway.clientUrl, "/late", "last");
    expect((await get(etcd.clientUrl, "/late")).value).toBe("last");
  });

  test.runIf(isFull)("not when it is killed while requests are held, and none of them fails", async () => {
    const etcd = await etcdWithV2();
    await kvctl(etcd.clientUrl, "gateway", "to-v2");
    const gateway = await newGateway(etcd);
    const held = Promise.withResolvers<void>();
    const never = Promise.withResolvers<void>();
    let readCount = 0;
    const url = await inFrontOf(etcd, async () => {
      // Each time the index is asked for before the tree: the second time under the hold.
      if (++readCount < 3) return;
      held.resolve();
      await never.promise;
    });
    const words = [KVCTL, ...PATIENCE, "--endpoints", etcd.clientUrl, "gateway", "to-v3", "--from", url];
    const move = spawn(process.execPath, words, { stdio: "ignore" });
    await held.promise;
    await expect(kvctl(etcd.clientUrl, "gateway", "to-v3")).rejects.toThrow("keys are being moved already");
    const write = put(gateway.clientUrl, "/a", "1", { timeoutMs: 20_000 });
    move.kill("SIGKILL");

    expect((await write).value).toBe("1");
    expect((await get(etcd.clientUrl, "/a")).value).toBe("1");
  });

  test("not to a v2 API that is off, with or without a data directory", async () => {
    const etcd = used(await newMember("without-v2", ["etcd"]));
    await etcd.start(initialCluster([etcd]));
    const gateway = await newGateway(etcd);
    await put(gateway.clientUrl, "/a", "1");

    for (const words of [["to-v2"], ["clear-v2", "--yes"]])
      for (const more of [[], ["--data-dir", etcd.dataDir]])
        await expect(kvctl(etcd.clientUrl, "gateway", ...words, ...more)).rejects.toThrow(
          `there is no v2 API at ${etcd.clientUrl}: start etcd with --enable-v2, which 3.6 does not have`,
        );

    expect((await get(gateway.clientUrl, "/a")).value).toBe("1");
  });

  test.runIf(isFull)("not while a gateway runs that cannot hold requests", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/a", "1");
    const gateway = await newGateway(etcd);
    gateway.process.signal("SIGSTOP");

    await expect(kvctl(etcd.clientUrl, "gateway", "to-v3")).rejects.toThrow(
      /a gateway has ended|do not hold/,
    );

    gateway.process.signal("SIGCONT");
    expect((await put(gateway.clientUrl, "/a", "2")).value).toBe("2");
  });
});

describe.skipIf(!hasEtcd)("a gateway that runs", () => {
  test("does not say that keys are gone when the v2 API that it relies on is off", async () => {
    const etcd = await etcdWithV2();
    await kvctl(etcd.clientUrl, "gateway", "to-v2");
    const gateway = await newGateway(etcd);
    await put(gateway.clientUrl, "/a", "1");
    expect((await keys("GET", gateway.clientUrl, "/b")).status).toBe(404);
    await etcd.process.kill("SIGTERM");
    await etcd.start(["--enable-v2=false"]);

    for (const method of ["GET", "DELETE"])
      expect((await keys(method, gateway.clientUrl, "/a")).status).toBe(502);
    expect(gateway.process.log).toContain(`failed to direct request to ${etcd.clientUrl}: its v2 API is off`);

    await kvctl(etcd.clientUrl, "gateway", "to-v3", "--data-dir", etcd.dataDir);
    // A plain read may still ask v2 for a moment.
    expect((await get(gateway.clientUrl, "/a?quorum=true")).value).toBe("1");
  });

  test("takes over an offset that was set by hand", async () => {
    const etcd = await etcdWithV2();
    const gateway = await newGateway(etcd);
    const before = await put(gateway.clientUrl, "/a", "1");
    // What a watch would tell next has another index than its client expects.
    const watch = expect(keys("GET", gateway.clientUrl, "/b?wait=true")).rejects.toThrow("terminated");
    await v3(etcd, "put", ".kvd/offset", "5000");

    await until("the new indexes", async () =>
      (await get(gateway.clientUrl, "/a")).modifiedIndex === before.modifiedIndex + 5_000 ? true : null,
    );
    await watch;
    expect((await put(gateway.clientUrl, "/b", "1")).modifiedIndex).toBeGreaterThan(5_000);
  });
});
