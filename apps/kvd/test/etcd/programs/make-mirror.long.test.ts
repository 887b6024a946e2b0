// Copies keys from etcd to kvd and back with `etcdctl make-mirror`, as docs/migrate/replace-etcd-3.md describes.
// Uses the etcd in KV_NEWER_ETCD and the etcdctl next to it, or else those in PATH.

import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { dirname, join } from "node:path";
import process from "node:process";
import { promisify } from "node:util";
import { describe, expect, test } from "vitest";
import { keys, put } from "../../../../../testing/harness/keys.ts";
import { initialCluster, newMember, type Member } from "../../../../../testing/harness/member.ts";
import { isInstalled } from "../../../../../testing/harness/programs.ts";
import { ServerProcess } from "../../../../../testing/harness/server-process.ts";
import { until } from "../../../../../testing/harness/until.ts";
import { SMALL_LOG, wrapLog } from "../../../../../testing/harness/wrap-log.ts";
import { Client } from "../v3/client.ts";
import type { Message, Method } from "../v3/messages.ts";

const [ETCD = "etcd"] = (process.env["KV_NEWER_ETCD"] ?? "").split(":").filter((path) => path !== "");
const ETCDCTL = join(dirname(ETCD), "etcdctl");
const ETCDCTL_FLAGS = ["--dial-timeout=60s", "--command-timeout=60s", "--keepalive-timeout=60s"];
const WAIT = { timeoutMs: 90_000 };

const TXN_OPERATIONS_MAX = 128;

const UNUSUAL_KEYS = [
  "/app",
  "/app/db",
  "app",
  "app/db",
  "/",
  "/a/",
  "/a/../b",
  "/a/_x",
  "/a/~value",
  "\xff\x01",
];
const BINARY = "\xff\x00\xc3\n";

describe.skipIf(!isInstalled(ETCD) || !isInstalled(ETCDCTL, ["--help"]))("etcdctl make-mirror", () => {
  // make-mirror reads 1,000 keys at a time, so it requests a second page from kvd, at a fixed revision.
  test.for([
    ["etcd", "kvd", 100],
    ["kvd", "etcd", 1_100],
  ] as const)("copies keys and concurrent changes from %s to %s", async ([from, to, count]) => {
    await using source = await startSide(from);
    await using target = await startSide(to);
    const { ID: lease } = await source.call("LeaseGrant", { TTL: 3_600 });
    const { ID: revoked } = await source.call("LeaseGrant", { TTL: 3_600 });
    for (const key of UNUSUAL_KEYS) await source.call("Put", { key, value: BINARY + key });
    await source.call("Put", { key: "/leased", value: "first" });
    await source.call("Put", { key: "/leased", value: "second", lease });
    await source.call("Put", { key: "/revoked", lease: revoked });
    await source.fill("/paged/", count);

    await using mirror = startMirror(source, target);
    await until("the first key", async () => (await target.call("Range", { key: "/" })).kvs ?? null, WAIT);
    await source.call("Put", { key: "/leased/child", value: "x".repeat(1_000_000) });
    await source.call("DeleteRange", { key: "/app" });
    await source.call("DeleteRange", { key: "/paged/99" });
    await source.call("LeaseRevoke", { ID: revoked });
    await source.fill("/txn/", TXN_OPERATIONS_MAX);
    await source.call("DeleteRange", { key: "/txn/", range_end: "/txn0" });
    await awaitMarker(source, target, mirror);

    expect((await target.dump()).split("\n")).toStrictEqual((await source.dump()).split("\n"));
    const { kvs } = await target.call("Range", { key: "/leased" });
    expect(kvs).toMatchObject([{ value: "second", version: 1 }]);
    expect(kvs[0].lease).toBeUndefined();
  });

  test("exits at a delete of too many keys, and needs an empty target to start again", async () => {
    await using source = await startSide("etcd");
    await using target = await startSide("kvd");
    await source.fill("/many/", TXN_OPERATIONS_MAX + 1);
    await using first = startMirror(source, target);
    await awaitMarker(source, target, first);

    await source.call("DeleteRange", { key: "/many/", range_end: "/many0" });
    expect((await first.exit()).code).not.toBe(0);
    expect(first.log).toContain("too many operations in txn request");

    await target.etcdctl("del", "--prefix", "");
    await using second = startMirror(source, target);
    await awaitMarker(source, target, second);
    expect(await target.dump()).toBe(await source.dump());
  });

  test("copies a prefix of v2 keys without TTLs, hidden keys and directories", async () => {
    await using source = await startSide("kvd");
    await using target = await startSide("etcd");
    const { clientUrl } = source.member;
    await keys("PUT", clientUrl, "/v2/ttl", { form: { value: "1", ttl: "3600" } });
    await keys("PUT", clientUrl, "/v2/empty", { form: { dir: "true" } });
    for (const key of ["/v2/_hidden", "/v2/deleted/a", "/other"]) await put(clientUrl, key, "1");

    await using mirror = startMirror(source, target, "--prefix=/v2/");
    await awaitMarker(source, target, mirror, "/v2/marker");
    await keys("DELETE", clientUrl, "/v2/deleted?recursive=true");
    await awaitMarker(source, target, mirror, "/v2/marker");

    const { kvs } = await target.call("Range", { key: "\0", range_end: "\0" });
    expect(kvs.map(({ key, lease }: Message) => [key, lease])).toStrictEqual([
      ["/v2/marker", undefined],
      ["/v2/ttl", undefined],
    ]);
  });
});

/** The source or the target of a mirror. */
class Side implements AsyncDisposable {
  readonly member: Member;
  readonly #client: Client;

  constructor(member: Member) {
    this.member = member;
    this.#client = new Client(member.clientUrl);
  }

  async call(method: Method, request: Message): Promise<Message> {
    const response = await this.#client.call(method, request);
    if ("status" in response) throw new Error(`${method}: ${response["status"]} ${response["error"]}`);
    return response;
  }

  /** Writes `count` keys in transactions of the largest size. */
  async fill(prefix: string, count: number): Promise<void> {
    const puts = Array.from({ length: count }, (_, n) => ({
      request_put: { key: prefix + n, value: `${n}` },
    }));
    while (puts.length > 0) await this.call("Txn", { success: puts.splice(0, TXN_OPERATIONS_MAX) });
  }

  async etcdctl(...args: string[]): Promise<string> {
    const argv = [...ETCDCTL_FLAGS, `--endpoints=${this.member.clientUrl}`, ...args];
    return (await promisify(execFile)(ETCDCTL, argv, { maxBuffer: 2 ** 24 })).stdout;
  }

  dump(): Promise<string> {
    return this.etcdctl("get", "--prefix", "", "--hex");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#client.disconnect();
    await this.member[Symbol.asyncDispose]();
  }
}

async function startSide(name: "etcd" | "kvd"): Promise<Side> {
  await using stack = new AsyncDisposableStack();
  const side = stack.use(new Side(await newMember(name, name === "etcd" ? [ETCD] : undefined)));
  const settings = name === "etcd" ? { "unsafe-no-fsync": true } : { "feature-level": 3, ...SMALL_LOG };
  const flags = Object.entries(settings).map((pair) => `--${pair.join("=")}`);
  await side.member.start([...initialCluster([side.member]), ...flags]);
  await until("the v3 API", () => side.etcdctl("get", "/"), WAIT);
  if (name === "kvd") await wrapLog(side.member.clientUrl);
  stack.move();
  return side;
}

function startMirror(source: Side, target: Side, ...flags: string[]): ServerProcess {
  const args = [`--endpoints=${source.member.clientUrl}`, "make-mirror", ...flags, target.member.clientUrl];
  return new ServerProcess([...ETCDCTL_FLAGS, ...args], { command: [ETCDCTL] });
}

/**
 * Waits until the mirror has caught up. The first marker may arrive during the initial copy, which is in key order.
 * The second is written after that copy's revision, so it follows all earlier changes.
 */
async function awaitMarker(
  source: Side,
  target: Side,
  mirror: ServerProcess,
  key = "/marker",
): Promise<void> {
  for (const value of [randomUUID(), randomUUID()]) {
    await source.call("Put", { key, value });
    const hasArrived = async () => (await target.call("Range", { key })).kvs?.[0].value === value || null;
    await until("the marker", hasArrived, WAIT).catch((cause: unknown) => {
      throw new Error(`the mirror has not caught up:\n${mirror.log}`, { cause });
    });
  }
}
