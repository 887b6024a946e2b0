import { setImmediate } from "node:timers/promises";
import { describe, expect, test } from "vitest";
import { EtcdError } from "@kv/store";
import { MemoryServer } from "../../../test/support/http/memory-server.ts";
import type { Request } from "../../entries/v2/request.ts";
import type { Result } from "../../entries/v2/result.ts";
import { AuthStore } from "./auth-store.ts";
import { Passwords } from "../login/passwords.ts";
import { roleSchema, userChangeSchema } from "../accounts/record-schemas.ts";
import type { Role } from "../accounts/role.ts";
import type { UserChange } from "../accounts/user.ts";

/** A member that records its write requests. */
class RecordingServer extends MemoryServer {
  readonly log: string[] = [];

  override do(request: Request): Result | Promise<Result> {
    const { method, path, val, dir, prevExist } = request;
    if (method !== "GET") this.log.push(`${method} ${path} ${val} dir=${dir} prevExist=${prevExist}`);
    return super.do(request);
  }
}

/** A lagging member that catches up on its next write or quorum read. */
class LaggingMember extends MemoryServer {
  readonly missed: (() => void)[] = [];

  override do(request: Request): Result | Promise<Result> {
    if (request.method !== "GET" || request.quorum) for (const change of this.missed.splice(0)) change();
    return super.do(request);
  }
}

const passwords = new Passwords({
  hash: async (password) => `hash(${password})`,
  verify: async (password, hash) => hash === `hash(${password})`,
});

function setUp() {
  const server = new RecordingServer(() => 0n);
  return { server, store: new AuthStore(server, passwords) };
}

const user = (change: object): UserChange => userChangeSchema.parse(change);
const role = (change: object): Role => roleSchema.parse(change);

// The entries of fixture v238-auth, in etcd's order; `/2/users/` and `/2/roles/` do end with a slash there.
const DIRECTORIES = [
  "PUT /2  dir=true prevExist=false",
  "PUT /2/users/  dir=true prevExist=false",
  "PUT /2/roles/  dir=true prevExist=false",
  "PUT /2/enabled false dir=false prevExist=false",
];

test("proposes the same writes as etcd 2.3.8, in order", async () => {
  const { server, store } = setUp();

  await store.createUser(user({ user: "root", password: "rootpw" }));
  await store.createRole(role({ role: "reader", permissions: { kv: { read: ["/pub/*"], write: [] } } }));
  await store.createUser(user({ user: "alice", password: "alicepw", roles: ["reader"] }));
  await store.enable();
  await store.updateRole(role({ role: "guest", revoke: { kv: { read: ["/*"], write: ["/*"] } } }));

  expect(server.log).toEqual([
    ...DIRECTORIES,
    'PUT /2/users/root {"user":"root","password":"hash(rootpw)","roles":["root"]} dir=false prevExist=false',
    'PUT /2/roles/reader {"role":"reader","permissions":{"kv":{"read":["/pub/*"],"write":[]}}} dir=false prevExist=false',
    'PUT /2/users/alice {"user":"alice","password":"hash(alicepw)","roles":["reader"]} dir=false prevExist=false',
    'PUT /2/roles/guest {"role":"guest","permissions":{"kv":{"read":["/*"],"write":["/*"]}}} dir=false prevExist=false',
    "PUT /2/enabled true dir=false prevExist=true",
    'PUT /2/roles/guest {"role":"guest","permissions":{"kv":{"read":[],"write":[]}}} dir=false prevExist=true',
  ]);
});

// Observed in the raft log of etcd 3.4.23.
test("a delete sets prevExist and creates the directories even if the user is missing", async () => {
  const { server, store } = setUp();

  await expect(store.deleteUser("nobody")).rejects.toThrow("auth: User nobody does not exist");

  expect(server.log).toEqual([...DIRECTORIES, "DELETE /2/users/nobody  dir=false prevExist=true"]);
  expect(server.etcdIndex).toBe(4);
});

test("a rejected change writes nothing and creates no directories", async () => {
  const { server, store } = setUp();

  await expect(store.updateUser(user({ user: "a", password: "p" }))).rejects.toThrow(/does not exist/);
  await expect(store.updateRole(role({ role: "a", grant: {} }))).rejects.toThrow(/does not exist/);
  await expect(store.createUser(user({ user: "a" }))).rejects.toThrow(/empty password/);
  await expect(store.createRole(role({ role: "root" }))).rejects.toThrow(/is root role/);
  await expect(store.deleteRole("root")).rejects.toThrow(/is root role/);
  await expect(store.enable()).rejects.toThrow(/No root user/);
  await expect(store.disable()).rejects.toThrow(/already disabled/);

  expect(server.log).toEqual([]);
});

test("tries to create the directories once after a restart", async () => {
  const { server, store } = setUp();
  await store.createUser(user({ user: "a", password: "p" }));
  const restarted = new AuthStore(server, new Passwords({ hash: async () => "h", verify: async () => true }));
  server.log.length = 0;
  const before = server.etcdIndex;

  await restarted.deleteUser("a");
  await restarted.createRole(role({ role: "r" }));

  expect(server.log.slice(0, 4)).toEqual(DIRECTORIES);
  expect(server.log).toHaveLength(6);
  expect(server.etcdIndex).toBe(before + 2);
});

test("stores empty grant and revoke lists with a new role, as etcd does", async () => {
  const { server, store } = setUp();

  await store.createRole(role({ role: "r", grant: { kv: {} }, revoke: {} }));

  // Observed on 3.4.23.
  const nothing = '{"kv":{"read":null,"write":null}}';
  expect(server.peek("/2/roles/r")).toBe(
    `{"role":"r","permissions":${nothing},"grant":${nothing},"revoke":${nothing}}`,
  );
});

test.each([
  { role: "r", permissions: { kv: { read: ["/a", ""] } } },
  { role: "r", permissions: { kv: { write: [""] } } },
  { role: "r", grant: { kv: { write: [""] } } },
])("rejects an empty pattern: %j", async (change) => {
  const { server, store } = setUp();
  await store.createRole(role({ role: "there" }));
  server.log.length = 0;
  const attempt =
    "grant" in change ? store.updateRole(role({ ...change, role: "there" })) : store.createRole(role(change));

  await expect(attempt).rejects.toMatchObject({ code: "E_AUTH_INVALID", message: /empty pattern/ });
  expect(server.log).toEqual([]);
});

test("an empty pattern that etcd has stored can be revoked", async () => {
  const { server, store } = setUp();
  await store.createRole(role({ role: "r" }));
  server.store.update("/2/roles/r", {
    value: '{"role":"r","permissions":{"kv":{"read":["","/a"],"write":[]}}}',
    expiration: null,
    refresh: false,
  });

  const changed = await store.updateRole(role({ role: "r", revoke: { kv: { read: [""] } } }));

  expect(changed.permissions).toEqual({ read: ["/a"], write: [] });
});

test("does not overwrite a change made while the directories are created", async () => {
  const { server, store } = setUp();
  await store.createUser(user({ user: "a", password: "p" }));
  const other = new AuthStore(server, new Passwords({ hash: async () => "h", verify: async () => true }));

  const late = other.updateUser(user({ user: "a", grant: ["late"] }));
  await store.updateUser(user({ user: "a", grant: ["early"] }));

  expect((await late).roles).toEqual(["early", "late"]);
});

describe("concurrent changes on two members", () => {
  /** Delays requests as raft would, so that all callers read a record before the first write is applied. */
  class LateServer extends MemoryServer {
    override async do(request: Request): Promise<Result> {
      await setImmediate();
      return super.do(request);
    }
  }

  function members() {
    const server = new LateServer(() => 0n);
    return [new AuthStore(server, passwords), new AuthStore(server, passwords)] as const;
  }

  test("to a user all take effect", async () => {
    const [a, b] = members();
    await a.createUser(user({ user: "ann", password: "old", roles: ["secret"] }));
    await b.createRole(role({ role: "web" }));

    await Promise.all([
      a.updateUser(user({ user: "ann", revoke: ["secret"] })),
      b.updateUser(user({ user: "ann", password: "new" })),
      b.updateUser(user({ user: "ann", grant: ["web"] })),
      a.updateUser(user({ user: "ann", grant: ["db"] })),
    ]);

    expect(a.user("ann")).toEqual({ name: "ann", password: "hash(new)", roles: ["db", "web"] });
  });

  test.each([0, 1, 2, 3, 4, 5, 6])(
    "leave no holder of a removed role if a grant returns first: %i",
    async (delay) => {
      const [a, b] = members();
      await a.createRole(role({ role: "ops" }));
      for (const name of ["ann", "bob", "cy", "di"])
        await b.createUser(user({ user: name, password: "p", roles: name === "ann" ? [] : ["ops"] }));
      const removal = a.deleteRole("ops");
      for (let i = 0; i < delay; i++) await setImmediate();

      await Promise.all([
        b.updateUser(user({ user: "ann", grant: ["ops"] })),
        b.updateUser(user({ user: "bob", grant: ["web"] })),
      ]);
      const wasGrantFirst = a.role("ops") !== null;
      await removal;

      expect(["bob", "cy", "di"].map((name) => a.user(name)?.roles)).toEqual([["web"], [], []]);
      expect(wasGrantFirst && a.user("ann")?.roles?.includes("ops")).toBe(false);
    },
  );

  test("to a role all take effect", async () => {
    const [a, b] = members();
    await a.createRole(role({ role: "web", permissions: { kv: { read: ["/secret/*"] } } }));
    await b.createRole(role({ role: "other" }));
    const paths = Array.from({ length: 20 }, (_, i) => `/web/${10 + i}`);

    await Promise.all([
      a.updateRole(role({ role: "web", revoke: { kv: { read: ["/secret/*"] } } })),
      ...paths.map((path, i) =>
        (i % 2 === 0 ? a : b).updateRole(role({ role: "web", grant: { kv: { read: [path] } } })),
      ),
    ]);

    expect(a.role("web")?.permissions.read).toEqual(paths);
  });
});

describe("a lagging member", () => {
  const server = new LaggingMember(() => 0n);
  const store = new AuthStore(server, passwords);
  const changeElsewhere = (path: string, value: string): void => {
    server.missed.push(() => void server.store.update(path, { value, expiration: null, refresh: false }));
  };

  test("does not restore an old password or a revoked role", async () => {
    await store.createUser(user({ user: "ann", password: "old", roles: ["secret"] }));
    changeElsewhere("/2/users/ann", '{"user":"ann","password":"hash(new)","roles":[]}');

    await store.updateUser(user({ user: "ann", grant: ["web"] }));

    expect(store.user("ann")).toEqual({ name: "ann", password: "hash(new)", roles: ["web"] });
  });

  test("does not restore a revoked permission", async () => {
    await store.createRole(role({ role: "web", permissions: { kv: { read: ["/secret/*"] } } }));
    changeElsewhere("/2/roles/web", '{"role":"web","permissions":{"kv":{"read":[],"write":[]}}}');

    await store.updateRole(role({ role: "web", grant: { kv: { read: ["/web/*"] } } }));

    expect(store.role("web")?.permissions.read).toEqual(["/web/*"]);
  });

  test("sees users and auth changes from other members", async () => {
    await store.createUser(user({ user: "root", password: "p" }));
    const value = '{"user":"new","password":"hash(p)","roles":[]}';
    const options = { dir: false, value, unique: false, expiration: null };
    server.missed.push(() => void server.store.create("/2/users/new", options));

    expect(await store.hasUser("new")).toBe(true);
    changeElsewhere("/2/enabled", "true");
    await expect(store.enable()).rejects.toThrow("auth: already enabled");
    changeElsewhere("/2/enabled", "false");
    await expect(store.disable()).rejects.toThrow("auth: already disabled");
    changeElsewhere("/2/enabled", "true");
    await expect(store.deleteUser("root")).rejects.toThrow("Cannot delete root user while auth is enabled.");
  });
});

test("reports not found if a user is deleted during an update", async () => {
  const { server, store } = setUp();
  await store.createUser(user({ user: "ann", password: "p" }));
  const execute = server.do.bind(server);
  server.do = (request) => {
    const isThere = server.peek("/2/users/ann") !== null;
    if (request.method === "PUT" && isThere)
      server.store.delete("/2/users/ann", { dir: false, recursive: false });
    return execute(request);
  };

  await expect(store.updateUser(user({ user: "ann", grant: ["web"] }))).rejects.toThrow(
    "auth: User ann does not exist.",
  );
});

// A gateway keeps running when its etcd is restored from a snapshot.
test("enables auth even if the auth directories have disappeared", async () => {
  const { server, store } = setUp();
  await store.createUser(user({ user: "root", password: "p" }));
  server.store.delete("/2", { dir: true, recursive: true });
  await store.createUser(user({ user: "root", password: "p" }));

  await store.enable();

  expect(store.isEnabled).toBe(true);
});

test.each([0, 1, 2])("a role's removal that fails after %i writes can be repeated", async (writeCount) => {
  const { server, store } = setUp();
  await store.createRole(role({ role: "ops" }));
  for (const name of ["_ann", "bob"])
    await store.createUser(user({ user: name, password: "p", roles: ["ops", "web"] }));
  const execute = server.do.bind(server);
  server.log.length = 0;
  server.do = (request) =>
    server.log.length === writeCount && request.method !== "GET"
      ? Promise.reject(new EtcdError(300, "", 0))
      : execute(request);

  await expect(store.deleteRole("ops")).rejects.toMatchObject({ errorCode: 300 });
  server.do = execute;
  await store.deleteRole("ops");

  expect((await store.users()).map(({ roles }) => roles)).toEqual([["web"], ["web"]]);
});

test("removing a missing role revokes its name", async () => {
  const { store } = setUp();
  await store.createUser(user({ user: "ann", password: "p", roles: ["gone"] }));

  await expect(store.deleteRole("gone")).rejects.toMatchObject({ code: "E_AUTH_NOT_FOUND" });

  expect(store.user("ann")?.roles).toEqual([]);
});

test("removes duplicate roles on the first update", async () => {
  const { store } = setUp();
  await store.createUser(user({ user: "e", password: "p", roles: ["b", "a", "b"] }));

  const changed = await store.updateUser(user({ user: "e", grant: ["c"] }));

  expect(changed).toEqual({ name: "e", password: "hash(p)", roles: ["a", "b", "c"] });
});

test("lists users and roles whose names start with an underscore, and treats unparsable records as missing", async () => {
  const { server, store } = setUp();
  await store.createUser(user({ user: "_h", password: "p" }));
  await store.createUser(user({ user: "bad", password: "p" }));
  server.store.update("/2/users/bad", { value: "{", expiration: null, refresh: false });

  await store.createRole(role({ role: "_r" }));

  expect((await store.users()).map(({ name }) => name)).toEqual(["_h"]);
  expect((await store.roles()).map(({ name }) => name)).toEqual(["_r", "root"]);
  expect(store.user("bad")).toBeNull();
});

test("checking whether auth is enabled does not count as a client read", async () => {
  const { server, store } = setUp();

  expect(store.isEnabled).toBe(false);
  await store.createRole(role({ role: "r" }));
  expect(store.isEnabled).toBe(false);

  expect(server.storeStats()).toMatchObject({ getsSuccess: 0, getsFail: 0 });
});

test("rechecks whether auth is enabled after a rollback to the same index", () => {
  const { server, store } = setUp();
  const written = { dir: false, expiration: null, refresh: false };
  server.store.set("/2/enabled", { ...written, value: "false" });
  expect(store.isEnabled).toBe(false);

  server.rollBack();
  server.store.set("/2/enabled", { ...written, value: "true" });

  expect(store.isEnabled).toBe(true);
});

test("propagates a timeout and retries creating the directories", async () => {
  const { server, store } = setUp();
  const response = server.do.bind(server);
  server.do = () => Promise.reject(new EtcdError(300, "etcdserver: request timed out", 0));

  await expect(store.createRole(role({ role: "r" }))).rejects.toMatchObject({ errorCode: 300 });
  server.do = response;
  await store.createRole(role({ role: "r" }));

  expect(server.log.slice(0, 4)).toEqual(DIRECTORIES);
});
