// Reads and writes a key that a v3 lock has moved to `~value`, through /kv/raw and kvctl.

import { writeFileSync } from "node:fs";
import { boundsOf } from "@kv/store/internal";
import type { RequestOp } from "@kv/store/internal";
import { describe, expect, test, vi } from "vitest";
import { TestMember } from "../../test/support/member.ts";
import { runAsChild } from "../exec/child.ts";

vi.mock("../exec/child.ts", () => ({ runAsChild: vi.fn<typeof runAsChild>(async () => 0) }));
vi.mock("../process/launcher.ts", () => ({ maybeReplaceProcess: () => {} }));

const KEY = "/config/db";

class Member extends TestMember {
  override async start(): Promise<this> {
    await super.start();
    await this.client.keys.set(KEY, "old");
    return this;
  }

  async grant(): Promise<string> {
    return (await this.server.v3.grant({ id: null, ttl: 600, keptDepth: 0 }, null)).lease.id;
  }

  /** Returns a function that unlocks, and checks that the lock's key has survived. */
  async lock(name = KEY, value = ""): Promise<() => Promise<void>> {
    const commit = (op: RequestOp) =>
      this.server.v3.commit({ compare: [], success: [op], failure: [] }, null);
    const lease = await this.grant();
    const key = `${name}/${lease.replace(/^0+/, "")}`;
    await commit({
      requestPut: { key, value, lease, prevKv: false, ignoreValue: false, ignoreLease: false },
    });
    return async () => {
      const { responses } = await commit({ requestDeleteRange: { key, rangeEnd: "", prevKv: false } });
      expect(responses[0]?.responseDeleteRange?.deleted).toBe(1);
    };
  }

  raw(method: string, body: string | null = null, headers = {}, query = ""): Promise<Response> {
    return fetch(`${this.client.endpoints[0]}/kv/raw${KEY}${query}`, { method, body, headers });
  }

  async succeeds(...argv: (string | number)[]): Promise<boolean> {
    return (await this.run(...argv)).exitCode === 0;
  }

  file(text: string): string {
    writeFileSync(`${this.dataDir}.yaml`, text);
    return `--file=${this.dataDir}.yaml`;
  }

  /** Returns what a v3 watcher of the key sees. */
  events(): string[] {
    return [...this.server.v3.keys.groupsFrom(this.server.v3.keys.get(KEY)!.createRevision)]
      .flatMap((group) => [...group.changes(boundsOf({ key: KEY, rangeEnd: "" }))])
      .flatMap((change) => (change === null ? [] : change.isDelete ? "DELETE" : String(change.kv.value)));
  }
}

const WRITERS: Record<string, (member: Member, value: string) => Promise<boolean>> = {
  PUT: async (member, value) => (await member.raw("PUT", value)).ok,
  "PUT with If-Match": async (member, value) => (await member.raw("PUT", value, { "if-match": "*" })).ok,
  "PUT with a lease": async (member, value) =>
    (await member.raw("PUT", value, {}, `?lease=${await member.grant()}`)).ok,
  set: (member, value) => member.succeeds("set", KEY, value),
  "set --lease": async (member, value) => member.succeeds("set", "--lease", await member.grant(), KEY, value),
  update: (member, value) => member.succeeds("update", "--ttl", 0, KEY, value),
  apply: (member, value) => member.succeeds("apply", "/config", "--prune", member.file(`db: "${value}"`)),
};

test.each(Object.entries(WRITERS))(
  "%s writes a locked key, and moves an unlocked one back",
  async (_, write) => {
    await using member = await new Member().start();
    const unlock = await member.lock();
    for (const value of ["", "locked"]) expect(await write(member, value)).toBe(true);
    expect(await (await member.raw("GET")).text()).toBe("locked");
    for (const path of [KEY, `${KEY}/~value`])
      expect((await member.run("get", path)).stdout).toBe("locked\n");
    await unlock();
    expect(await write(member, "new")).toBe(true);
    expect(member.server.peek(`/1${KEY}`)).toBe("new");
    expect(member.events()).toEqual(["old", "", "locked", "new"]);
  },
);

test("update keeps the lease of a locked key only if it is told to", async () => {
  await using member = await new Member().start();
  const lease = await member.grant();
  await member.run("set", "--lease", lease, KEY, "leased");
  await member.lock();

  expect(await member.succeeds("update", KEY, "lost")).toBe(false);
  expect(await member.succeeds("update", "--keep-ttl", KEY, "new")).toBe(true);

  expect(await member.client.keys.getMany([`${KEY}/~value`])).toMatchObject([{ value: "new", lease }]);
});

test("concurrent lockers neither fail nor lose a write", async () => {
  await using member = await new Member().start();
  const done = new AbortController();
  const locker = (async () => {
    while (!done.signal.aborted) {
      await (
        await member.lock()
      )();
      await member.index();
    }
  })();
  const written = ["old"];
  const writers = Object.entries(WRITERS).filter(([name]) => name !== "apply");
  await Promise.all(
    writers.map(async ([name, write]) => {
      for (let at = 0; at < 12; at++) {
        expect(await write(member, name + at), name).toBe(true);
        written.push(name + at);
      }
    }),
  ).finally(() => done.abort());
  await locker;
  expect(member.events().toSorted()).toEqual(written.toSorted());
});

describe.each([true, false])("with the lock held: %s", (isHeld) => {
  const move = async (member: Member): Promise<void> => {
    const unlock = await member.lock();
    if (!isHeld) await unlock();
  };

  test("/kv/raw checks its conditions on the value", async () => {
    await using member = await new Member().start();
    const old = (await member.raw("HEAD")).headers.get("etag");
    await move(member);
    const moved = (await member.raw("HEAD")).headers.get("etag");
    expect((await member.raw("GET", null, { "if-none-match": moved })).status).toBe(304);
    for (const tag of ["*", old, moved])
      expect((await member.raw("PUT", "x", { "if-none-match": tag })).status).toBe(412);
    const swaps = await Promise.all([1, 2, 3].map(() => member.raw("PUT", "old", { "if-match": old })));
    expect(swaps.map(({ status }) => status).toSorted((a, b) => a - b)).toEqual([204, 412, 412]);
    await move(member);
    expect((await member.raw("DELETE", null, { "if-match": moved })).status).toBe(412);
    const current = swaps.find(({ ok }) => ok)?.headers.get("etag");
    expect((await member.raw("DELETE", null, { "if-match": current })).status).toBe(204);
    expect(member.server.names("/1/config")).toEqual(isHeld ? ["db"] : []);
    for (const method of ["GET", "DELETE"]) expect((await member.raw(method)).status).toBe(404);
    expect((await member.raw("PUT", "x", { "if-none-match": "*" })).status).toBe(201);
  });

  test("set checks its conditions on the value", async () => {
    await using member = await new Member().start();
    for (const lease of [[], ["--lease", await member.grant()]]) {
      await move(member);
      const { modifiedIndex } = JSON.parse((await member.run("-o", "json", "get", KEY)).stdout).node;
      expect(await member.succeeds("set", ...lease, "--swap-with-value", "other", KEY, "x")).toBe(false);
      for (const isCurrent of [true, false])
        expect(await member.succeeds("set", ...lease, "--swap-with-index", modifiedIndex, KEY, "y")).toBe(
          isCurrent,
        );
    }
  });

  test("a quota holds, and a value may exceed a transaction", async () => {
    await using member = await new Member().start();
    for (const letter of "ab") {
      await move(member);
      expect((await member.raw("PUT", letter.repeat(2e6))).status).toBe(204);
    }
    await member.raw("PUT", "small");
    expect(await member.succeeds("quota", "set", "/config", "1KiB")).toBe(true);
    for (const write of Object.values(WRITERS)) expect(await write(member, "x".repeat(5_000))).toBe(false);
    expect((await member.raw("PUT", "tiny")).status).toBe(204);
  });
});

test.each(["PUT", "set", "apply"])(
  "%s creates a locked key, but gives no other directory a value",
  async (name) => {
    await using member = await new Member().start();
    await member.raw("DELETE");
    const unregister = await member.lock(KEY, "an address");
    await member.lock();
    expect(await WRITERS[name]!(member, "x")).toBe(false);
    await unregister();
    expect(await WRITERS[name]!(member, "new")).toBe(true);
    expect(member.events()).toEqual(["new"]);
  },
);

test("exec, diff and apply accept both names", async () => {
  await using member = await new Member().start();
  await member.client.txn().set("/config/PATH", "p").set("/config/a-b", "1").set("/config/a_b", "2").commit();
  for (const name of ["db", "PATH", "a-b"]) await (await member.lock(`/config/${name}`))();
  await member.run("exec", "/config", "--", "true");
  expect(vi.mocked(runAsChild).mock.lastCall?.[1]).toEqual({
    db: "old",
    db__value: "old",
    PATH__value: "p",
    a_b: "2",
    a_b__value: "1",
  });
  for (const db of ["{~value: old}", "old"])
    for (const command of ["diff", "apply"])
      expect(
        await member.succeeds(command, "/config", member.file(`{db: ${db}, PATH: p, a-b: 1, a_b: 2}`)),
      ).toBe(true);
});

test("a permission to write only the key is sufficient and necessary", async () => {
  await using member = await new Member().start();
  await (
    await member.lock()
  )();
  await member.client.keys.mkdir("/plain");
  for (const line of ["user add root:secret", "auth enable"])
    expect(await member.succeeds(...line.split(" ")), line).toBe(true);
  for (const name of ["set", "PUT"]) expect(await WRITERS[name]!(member, "x")).toBe(false);
  for (const path of [KEY, "/plain"])
    await member.run("-u", "root:secret", "role", "grant", "guest", "--path", path, "--write");
  expect((await member.raw("GET")).status).toBe(401);
  for (const name of ["set", "PUT"]) expect(await WRITERS[name]!(member, name)).toBe(true);
  expect(member.events()).toEqual(["old", "set", "PUT"]);
  expect((await member.run("set", "/plain", "x")).stderr).toContain("102");
});

test("at level 0, ~value is an ordinary name", async () => {
  await using member = await new TestMember().start({ featureLevel: 0 });
  await member.client.keys.set("/a/~value", "1");
  for (const argv of [
    ["get", "/a"],
    ["set", "/a", "2"],
  ])
    expect((await member.run(...argv)).exitCode).not.toBe(0);
  expect((await fetch(`${member.client.endpoints[0]}/kv/raw/a`)).status).toBe(403);
});

/** Runs `interfere` between the member's decision and its next proposal through a service. */
function beforeCommit(
  service: { commit?: (...args: never[]) => Promise<unknown> },
  interfere: () => Promise<unknown>,
): void {
  const commit = service.commit!.bind(service);
  service.commit = async (...args) => {
    service.commit = commit;
    await interfere();
    return commit(...args);
  };
}

test.each([
  ["PUT", "txn", "child", 204],
  ["PUT", "txn", "~value", 412],
  ["DELETE", "v3", "~value", 412],
] as const)(
  "a conditional %s keeps a write that precedes its %s entry: %s",
  async (method, service, name, status) => {
    await using member = await new Member().start();
    const unlock = await member.lock();
    await unlock();
    const tag = (await member.raw("HEAD")).headers.get("etag");
    beforeCommit(member.server[service], () => member.client.keys.set(`${KEY}/${name}`, "theirs"));

    expect((await member.raw(method, null, { "if-match": tag })).status).toBe(status);
    expect(member.server.peek(`/1${KEY}/${name}`)).toBe("theirs");
  },
);

test("recognizes a lock whose lease has a negative ID", async () => {
  await using member = await new Member().start();
  const lease = "ffffffffffffffff";
  await member.server.v3.grant({ id: lease, ttl: 600, keptDepth: 0 }, null);
  await member.client.keys.delete(KEY);
  await member.client.txn().set(`${KEY}/-1`, "", { lease }).commit();

  expect((await member.raw("PUT", "new")).status).toBe(201);
  expect(await (await member.raw("GET")).text()).toBe("new");
});
