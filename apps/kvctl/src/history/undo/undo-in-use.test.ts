// Runs `undo` on a member that other programs use: the list, the printed commands, leases and imports.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Txn } from "@kv/client";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { startRouter } from "../../../../../testing/support/request-router.mjs";
import { askOnTerminal } from "../../io/stdin.ts";
import { kvctl } from "../../../test/support/run-program.ts";
import { del, put, V3Member } from "../../../test/support/member.ts";

vi.mock("../../io/stdin.ts", { spy: true });

let member: V3Member;

beforeEach(async () => void (member = await new V3Member().start()));
afterEach(() => member[Symbol.asyncDispose]());

const names = (prefix: string, length: number): string[] => Array.from({ length }, (_, at) => prefix + at);
const undo = (...words: (string | number)[]) => member.run("undo", ...words, "--yes");

async function fill(keys: readonly string[], lease: string | null = null): Promise<void> {
  for (let at = 0; at < keys.length; at += 128)
    await member.commit(...keys.slice(at, at + 128).map((key) => put(key, "good", lease)));
}

/** Runs the command on the line that has `text`. */
async function follow(output: string, text: string, ...flags: string[]) {
  const line = output.split("\n").find((one) => one.includes(text));
  expect(line, output).toBeDefined();
  const result = await member.run(...line!.split("kvctl ")[1]!.split(" "), ...flags);
  expect(result.exitCode, result.stderr).toBe(0);
  return result;
}

async function restrictGuests(read: string[], write: string[]): Promise<void> {
  const { auth } = member.client;
  await auth.setPassword("root", "secret");
  await auth.createRole("guest", { read, write });
  await auth.enable();
}

/** Calls `interfere` before each transaction that sets a key. */
function beforeEachWrite(interfere: () => Promise<unknown>): Disposable {
  const prototype: Txn = Object.getPrototypeOf(member.client.txn());
  const commit: Txn["commit"] = Reflect.get(prototype, "commit");
  const spies = new DisposableStack();
  const set = spies.use(vi.spyOn(prototype, "set"));
  spies.use(vi.spyOn(prototype, "commit")).mockImplementation(async function (this: Txn, ...args) {
    if (set.mock.contexts.includes(this)) await interfere();
    return commit.apply(this, args);
  });
  return spies;
}

async function importEntries(root: string, entries: readonly object[]): Promise<void> {
  const file = join(member.dataDir, "..", `${crypto.randomUUID()}.json`);
  writeFileSync(file, JSON.stringify(entries));
  expect((await member.run("import", root, "--file", file)).stderr).toMatch(/^imported \d+ of \d+ keys\n$/);
}

test("the list keeps a large change above the traffic, and its command restores every untouched key", async () => {
  const lease = await member.grant();
  await fill(names("/registry/pods/", 140));
  await fill(["/registry/event", `/registry/lock/${lease.replace(/^0+/, "")}`], lease);
  await member.commit(del("/registry/", "/registry0"));
  for (const key of names("/node-", 25)) await member.commit(put(`${key}/state`, ""));
  for (const value of "123") await member.commit(put("/registry/pods/0", value));
  const index = await member.index();

  const { stdout, stderr, exitCode } = await member.run("undo");

  expect([exitCode, (await undo()).exitCode, await member.index()]).toEqual([0, 1, index]);
  expect(stdout.match(/changed \S+0.*\)/g)).toEqual(["changed /registry/pods/0 (last of 3 writes)"]);
  expect(stderr).toBe("9 smaller changes omitted; to see more, raise --limit\n");
  const result = await follow(stdout, "deleted 142 keys under /registry", "--yes");
  expect(result.stderr).toMatch(/1 key of a lock/);
  expect(result.stderr).toMatch(/pods\/0 is left alone/);
  expect(await member.keys()).toHaveLength(140 + 1 + 25);
  expect((await member.keys()).filter((kv) => kv.lease === lease)).toMatchObject([
    { key: "/registry/event" },
  ]);
  expect((await member.values())["/registry/pods/0"]).toBe("3");
});

test("on a terminal, the user picks a change", async () => {
  for (const key of ["/a", "/b\u001b"]) await fill([key]);
  member.confirm = () => Promise.resolve(true);

  for (const [answer, exitCode, count] of [
    ["", 0, 2],
    ["99", 1, 2],
    ["2", 0, 1],
  ] as const) {
    vi.mocked(askOnTerminal).mockResolvedValueOnce(answer);
    expect(await member.run("undo")).toMatchObject({
      exitCode,
      stdout: expect.stringContaining(String.raw`/b\u001b`),
    });
    expect(await member.keys()).toHaveLength(count);
  }
  expect(await member.values()).toEqual({ "/b\u001b": "good" });
});

test("root's list continues in the files if the change log is short", async () => {
  await member.start({ watchHistoryBytes: 0 });
  await fill(names("/app/", 200));
  await member.commit(del("/app/", "/app0"));
  await fill(names("/other/", 1_100));
  await restrictGuests(["/*"], ["/*"]);

  const { stdout, stderr } = await member.run("undo");

  expect(stdout).not.toContain("/app");
  expect((await follow(stderr, "as root", "-u", "root:secret")).stdout).toContain("deleted 200 keys");
  await follow(
    (await member.run("undo", "-u", "root:secret")).stdout,
    "deleted 200",
    "--yes",
    "-u",
    "root:secret",
  );
  expect(await member.keys()).toHaveLength(1_300);
});

test.each([1, 130])(
  "a user sees and reverts only its own part of a deletion with %i other keys",
  async (count) => {
    const own = ["/x/a/1", "/x/exact", "/x/team-1/k", "/x/team-2/k"];
    await fill([...own, "/x/read/only", "/x/exact/secret", ...names("/x/secret/", count)]);
    await importEntries("/secret", [
      { key: "/d", dir: true },
      { key: "/_h", value: "" },
    ]);
    await undo("/secret");
    await member.commit(del("/x/", "/x0"));
    const patterns = ["/x/a/*", "/x/exact", "/x/team-*"];
    await restrictGuests([...patterns, "/x/read/*"], [...patterns, "/x/secret/*"]);

    const response = await fetch(
      `${member.client.endpoints[0]}/kv/history/?recursive=true&readable=true&hidden=true`,
    );
    const { stderr } = await follow((await member.run("undo")).stdout, "deleted 5 keys under /x", "--yes");

    expect(await response.text()).not.toMatch(/secret|"type":"hidden"/);
    expect(stderr).toContain("for lack of write permission: /x/read/only");
    expect(Object.keys(await member.values())).toEqual(own);
    await follow(stderr, "covers more", "--yes", "-u", "root:secret");
    expect(await member.keys()).toHaveLength(6 + count);
  },
);

test.each([
  ["/config/app", ["/config/app/a", "/config/app-dev/a"], "covers more"],
  ["traefik/", ["traefik/a", "traefik/b"], "v3 prefix traefik/ deleted 2"],
  ["/users/ab", ["/users/abe", "/users/abby"], "v3 prefix /users/ab deleted 2"],
  ["cfg/", ["cfg/a"], "v3 prefix cfg/ deleted"],
])("for the deleted prefix %s, undo prints the command that restores it", async (prefix, keys, text) => {
  await fill(["/cfg/a", ...keys]);
  const before = await member.values();
  await member.commit(del(prefix, `${prefix}~`));

  await follow((await undo(prefix)).stderr, text, "--yes");

  expect(await member.values()).toEqual(before);
});

test.each([
  ["/~relative/app:", "app:"],
  ["/~relative/~_app:", "_app:"],
  ["/~relative/a/~/b:", "a//b:"],
])("for the path %s of the prefix %s, undo prints the command that restores it", async (path, prefix) => {
  await fill([`${prefix}a`, `${prefix}b`]);
  await member.commit(del(prefix, `${prefix}~`));

  const { stderr } = await undo(path);
  await follow(stderr, "deleted 2 keys", "--yes");

  expect(stderr).not.toContain("~~");
  expect(await member.keys()).toHaveLength(2);
});

test.each([
  { count: 5, last: "/app/old", isNamed: true },
  { count: 4, last: "/app/old", isNamed: false },
  { count: 2, last: "/app/new", isNamed: true },
  { count: 1, last: "/app/new", isNamed: false },
])("names a deletion of $count keys before a write of $last: $isNamed", async ({ count, last, isNamed }) => {
  for (const key of ["/app/old", ...names("/app/", count)]) await fill([key]);
  const before = await member.values();
  await member.commit(del("/app/0", "/app/9"));
  await member.commit(put(last, "later"));

  const { stderr } = await undo("/app");
  if (isNamed) await follow(stderr, `deleted ${count} keys under /app`, "--yes");

  expect(stderr.includes("larger change")).toBe(isNamed);
  expect(await member.values()).toEqual(isNamed ? before : { "/app/old": "good" });
});

test.for([[], ["/app"]])("undo %s tells a denied user that key ranges do not count", async (words) => {
  await fill(["/app/a"]);
  await restrictGuests([], []);

  expect(await member.run("undo", ...words)).toMatchObject({
    exitCode: 4,
    stderr: expect.stringMatching(/^Error: +110: .*\n.*only to the v3 API\n$/),
  });
});

test.each<[string, (lease: string) => Promise<unknown>]>([
  ["a stray TTL", () => member.client.keys.set("/app/plain", "bad", { ttl: 600 })],
  ["a stray refresh", () => member.client.keys.refresh("/app/plain", 600)],
  ["a dropped TTL", () => member.client.keys.set("/app/ttl", "bad")],
  ["a stray lease", (lease) => member.commit(put("/app/plain", "good", lease))],
  ["a dropped lease", () => member.commit(put("/app/leased", "good"))],
  ["the deletion of a leased key", () => member.commit(del("/app/leased"))],
])("reverts %s, and passes over a lock and a revocation", async (_name, mistake) => {
  const [lease, other] = [await member.grant(), await member.grant()];
  await member.commit(put("/app/plain", "good"), put("/app/leased", "good", lease));
  await member.client.keys.set("/app/ttl", "good", { ttl: 600 });
  const state = async () => (await member.run("export", "/app")).stdout.replaceAll(/\d+/g, "");
  const before = await state();
  await mistake(lease);
  const lock = `/app/lock/${lease.replace(/^0+/, "")}`;
  await member.commit(put(lock, "", lease), put("/app/hosts/a", "", other));
  await member.commit(del(lock));
  await member.client.request("DELETE", `/kv/leases/${other}`);

  expect((await undo("/app")).stderr).toMatch(/passing over[^]*applied 1 change/);
  expect(await state()).toBe(before);
});

test.each<[string, () => Promise<unknown>]>([
  ["1 hidden key left alone", () => member.client.keys.set("/app/_secret", "bad")],
  ["1 item of the queue", () => member.client.txn().append("/app/jobs/items", "job").commit()],
  ["a directory's TTL", () => member.client.keys.updateDir("/app/dir", { ttl: 600 })],
  ["2 keys with a TTL or lease", () => member.commit(del("/app/ttl", "/app/ttm"))],
  [
    "1 key of a lock, election",
    async () => {
      const lease = await member.grant();
      const key = `/app/${lease.replace(/^0+/, "")}`;
      for (const operation of [put(key, "address", lease), del(key)]) await member.commit(operation);
    },
  ],
])("fails with '%s' instead of reverting an older change", async (reason, mistake) => {
  for (const key of names("/app/ttl", 2)) await member.client.keys.set(key, "", { ttl: 600 });
  await fill(["/app/dir/a", "/app/port"]);
  await mistake();
  await restrictGuests(["/app/*"], ["/app/*"]);

  expect(await undo("/app")).toMatchObject({
    exitCode: 4,
    stdout: "",
    stderr: expect.stringContaining(reason),
  });
});

const grantToOther = {
  v3: async () => (await member.server.v3.grant({ id: null, ttl: 600, keptDepth: 0 }, "other")).lease.id,
  kv: async () => (await member.server.leases.grant(600, "other")).id,
};

test.each([
  ["v3", ["-u", "team:secret"]],
  ["kv", ["-u", "team:secret"]],
  ["v3", []],
] as const)("stops at a deleted key until another user's %s lease ends, with %j", async (api, user) => {
  const lease = await grantToOther[api]();
  await fill(["/app/leased"], lease);
  await fill(["/app/port"]);
  await member.commit(del("/app/leased"));
  await member.client.auth.createRole("team", { read: ["/app/*"], write: ["/app/*"] });
  await member.client.auth.createUser("team", { password: "secret", roles: ["team"] });
  await restrictGuests(["/app/*"], ["/app/*"]);

  expect(await undo("/app", ...user)).toMatchObject({
    exitCode: 4,
    stderr: expect.stringContaining("belongs to another user"),
  });
  await member.server.leases.revoke(lease, null);
  expect((await undo("/app", ...user)).stderr).toMatch(/passing over[^]*applied 1 change/);
});

test("a restricted user passes over a revocation also if a proxy blocks the v3 API", async () => {
  const lease = await member.grant();
  await fill(["/app/leased"], lease);
  await fill(["/app/port"]);
  await member.server.leases.revoke(lease, null);
  await restrictGuests(["/app/*"], ["/app/*"]);
  await using proxy = await startRouter(({ url }) =>
    url.pathname.startsWith("/v3/") ? null : member.client.endpoints[0]!,
  );

  const { stderr } = await kvctl(["--no-sync", "--endpoints", proxy.url, "undo", "/app", "--yes"]);

  expect(stderr).toMatch(/passing over[^]*applied 1 change/);
});

test("finishes although a client writes before each batch, and a lease ends", async () => {
  const [keys, lease] = [names("/app/", 200).toSorted(), await member.grant()];
  await fill(keys);
  await fill(["/app/leased"], lease);
  await member.commit(del("/app/", "/app0"));
  const theirs = keys.slice(-15);
  let count = 0;
  using _ = beforeEachWrite(async () => {
    if (++count === 1) return;
    if (theirs.length === 1) await member.client.request("DELETE", `/kv/leases/${lease}`);
    if (theirs.length > 0) await member.commit(put(theirs.pop()!, "theirs"));
  });

  const { stderr } = await undo("/app");

  expect(stderr).toMatch(/(.*another client.*\n){15}.*the lease has ended.*\napplied 185 changes/);
  expect(Object.values(await member.values())).toEqual(
    keys.map((_key, at) => (at < 185 ? "good" : "theirs")),
  );
});

test.each([
  ["a few keys", 3, []],
  [
    "batches",
    300,
    [
      { key: "/empty", dir: true },
      { key: "/ttl", value: "", ttl: 600 },
    ],
  ],
  ["a value that no transaction holds", 3, [{ key: "/large", value: "x".repeat(1_100_000) }]],
])("an import of %s is one change, apart from a concurrent one", async (_name, count, more) => {
  await fill(["/app/k0"]);
  await restrictGuests(["/app/*"], ["/app/*"]);
  const entries = (prefix: string) => names(prefix, count).map((key) => ({ key, value: "bad" }));
  await Promise.all([
    importEntries("/app", [...entries("/k"), ...more]),
    importEntries("/app", entries("/other")),
  ]);
  expect(await member.client.keys.find("/app/_kvctl-import")).toBeNull();

  const { stdout } = await member.run("undo");

  await follow(stdout, "changed", "--yes");
  expect(await member.keys()).toHaveLength(count + 1);
  await follow(stdout, `created ${count} keys`, "--yes");
  expect([await member.values(), (await member.run("ls", "/app/")).stdout]).toEqual([
    { "/app/k0": "good" },
    "/app/k0\n",
  ]);
});

test("a mark joins no write outside its directory", async () => {
  const index = await member.commit(put("/theirs", "good"));
  const own = await member.commit(put("/app/a", "bad"));
  await member.client.keys.set("/app/_kvctl-import", `${own} ${index}`, { ttl: 60 });

  await undo("/");

  expect(await member.values()).toEqual({ "/theirs": "good" });
});

test("heartbeats of many keys do not bury the change of one", async () => {
  for (const key of names("/old/", 3)) await fill(names(key, 5));
  await fill(["/db"]);
  for (const value of "12345")
    await Promise.all(names("/nodes/", 6).map((key) => member.commit(put(key, value))));

  expect((await member.run("undo", "--limit", 7)).stdout).toContain("created /db");
});

test("restores values that grow in base64, also with a lease", async () => {
  const lease = await member.grant();
  for (const key of names("/app/", 3)) await member.commit(put(key, "\udcff".padEnd(400_000)));
  await member.commit(put("/app/leased", "\udcff".padEnd(1_100_000), lease));
  const state = async () =>
    (await member.keys()).map((kv) => [kv.key, String(kv.value)[0], kv.value.length, kv.lease]);
  const before = await state();
  await member.commit(del("/app/", "/app0"));

  expect((await undo("/app")).stderr).toContain("applied 4 changes");
  expect(await state()).toEqual(before);
  expect(await member.client.keys.find("/app/_kvctl-import")).toBeNull();
  await undo("/app");
  expect(await state()).toEqual([]);
});

test("names the command that restores a directory after a stray TTL", async () => {
  await fill(["/app/a"]);
  await member.client.keys.updateDir("/app", { ttl: 1 });
  await vi.waitUntil(async () => (await member.keys()).length === 0, { timeout: 20_000 });

  await follow((await undo("/app")).stderr, "if it has expired", "--yes");

  expect(await member.values()).toEqual({ "/app/a": "good" });
});

test.each([4, 40])("of %i leased keys, exactly those with a live lease return", async (count) => {
  const leases = await Promise.all(names("", count).map(() => member.grant()));
  await member.commit(...leases.map((lease, at) => put(`/app/${100 + at}`, "", lease)));
  await member.commit(del("/app/", "/app0"));
  await member.client.request("DELETE", `/kv/leases/${leases.pop()}`);

  await undo("/app");

  expect((await member.keys()).map(({ lease }) => lease)).toEqual(leases);
});

test("a caller that may read nothing gets no list", async () => {
  await restrictGuests([], ["/*"]);

  expect(await member.run("undo")).toMatchObject({ exitCode: 4, stdout: "" });
});
