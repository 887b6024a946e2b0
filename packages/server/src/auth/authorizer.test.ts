import { expect, test, vi } from "vitest";
import { MemoryServer } from "../../test/support/http/memory-server.ts";
import { fakeRequest } from "../../test/support/http/fake-request.ts";
import { clientIdentity, hasUnverifiedLogin } from "../../../http/src/runtime/client-identity.ts";
import { rememberingLogger } from "../../test/support/server.ts";
import { AuthStore } from "./management/auth-store.ts";
import { AuthFailureLog } from "./login/failure-log.ts";
import { Authorizer } from "./authorizer.ts";
import { Passwords } from "./login/passwords.ts";
import { roleSchema, userChangeSchema } from "./accounts/record-schemas.ts";

const READ_P = { key: "/p", isWrite: false, recursive: false };

async function setUp() {
  const server = new MemoryServer(() => 0n);
  const verify = vi.fn(async (password: string, hash: string) => hash.startsWith(`hash(${password})`));
  let salt = 0;
  const passwords = new Passwords({ hash: async (password) => `hash(${password})${salt++}`, verify });
  const store = new AuthStore(server, passwords);
  const addUser = (name: string, roles: readonly string[]) =>
    store.createUser(userChangeSchema.parse({ user: name, password: "pw", roles }));
  const addRole = (name: string, kv: object) =>
    store.createRole(roleSchema.parse({ role: name, permissions: { kv } }));
  await addUser("root", []);
  return { server, store, verify, addUser, addRole, authorizer: new Authorizer(store, passwords) };
}

const as = (name: string, password = "pw"): string => `Basic ${btoa(`${name}:${password}`)}`;

test("allows everything while auth is disabled", async () => {
  const { authorizer, verify } = await setUp();

  expect(authorizer.isEnabled).toBe(false);
  expect(authorizer.mayAccess("rubbish", READ_P)).toBe(true);
  expect(authorizer.isRoot(undefined)).toBe(true);
  expect(verify).not.toHaveBeenCalled();
});

test("decides synchronously for guests and cached credentials", async () => {
  const { authorizer, store, verify } = await setUp();
  await store.enable();

  expect(authorizer.mayAccess(undefined, READ_P)).toBe(true);
  expect(authorizer.mayAccess("", READ_P)).toBe(true);
  expect(authorizer.mayAccess(as("nobody"), READ_P)).toBe(false);
  expect(authorizer.mayAccess("Basic !!!", READ_P)).toBe(false);
  expect(authorizer.isRoot(undefined)).toBe(false);
  expect(await authorizer.isRoot(as("root"))).toBe(true);
  expect(authorizer.isRoot(as("root"))).toBe(true);
  expect(authorizer.mayAccess(as("root"), READ_P)).toBe(true);
  expect(verify).toHaveBeenCalledTimes(1);
});

// As in etcd 2.3.8, recursive=true is ignored for guests but not for users.
test.each([
  ["guest", "/p", READ_P, true],
  ["guest", "/p", { ...READ_P, recursive: true }, true],
  ["guest", "/p", { ...READ_P, isWrite: true }, false],
  ["bob", "/p", READ_P, true],
  ["bob", "/p", { ...READ_P, recursive: true }, false],
  ["bob", "/p*", { ...READ_P, recursive: true }, true],
  ["bob", "/p*", { ...READ_P, key: "/q" }, false],
  ["bob", "", { ...READ_P, key: "" }, false],
])("%s with read %j requests %j: %s", async (who, pattern, access, isAllowed) => {
  const { authorizer, server, store, addUser, addRole } = await setUp();
  await addRole("r", { read: ["/unused"] });
  await addRole("guest", {});
  await addUser("bob", ["missing", "r"]);
  await store.enable();
  server.store.update(who === "guest" ? "/2/roles/guest" : "/2/roles/r", {
    value: `{"role":"r","permissions":{"kv":{"read":["${pattern}"]}}}`,
    expiration: null,
    refresh: false,
  });

  expect(await authorizer.mayAccess(who === "guest" ? undefined : as(who), access)).toBe(isAllowed);
});

test("users do not inherit guest permissions, and guests have none without their role", async () => {
  const { authorizer, store, addUser } = await setUp();
  await addUser("bob", []);
  await store.enable();

  expect(await authorizer.mayAccess(as("bob"), READ_P)).toBe(false);
  await store.deleteRole("guest");
  expect(authorizer.mayAccess(undefined, READ_P)).toBe(false);
});

test.each([
  ["has another password now", { user: "bob", password: "new" }],
  ["is no longer root", { user: "bob", revoke: ["root"] }],
])("denies a user who %s during the password check", async (_, change) => {
  const { authorizer, store, addUser, verify } = await setUp();
  await addUser("bob", ["root"]);
  await store.enable();
  const finish = Promise.withResolvers<boolean>();
  verify.mockReturnValueOnce(finish.promise);

  const response = authorizer.isRoot(as("bob"));
  await store.updateUser(userChangeSchema.parse(change));
  finish.resolve(true);

  expect(await response).toBe(false);
});

test.each([
  ["sets the same password anew", "pw"],
  ["gets the password that he has sent", "new"],
])("admits a user who %s during the password check", async (_, password) => {
  const { authorizer, store, addUser, verify } = await setUp();
  await addUser("bob", ["root"]);
  await store.enable();
  const finish = Promise.withResolvers<boolean>();
  verify.mockReturnValueOnce(finish.promise);

  const response = authorizer.isRoot(as("bob", password));
  await store.updateUser(userChangeSchema.parse({ user: "bob", password }));
  finish.resolve(password === "pw");

  expect(await response).toBe(true);
});

test.each([
  "bob/",
  "/bob",
  "x/../bob",
  "../users/bob",
  "../../1/own",
  "bob/x",
  "",
  ".",
  "..",
  "b%6fb",
  "bob\0",
])("treats the user name %j as unknown", async (name) => {
  const { authorizer, server, store, addUser } = await setUp();
  await addUser("bob", ["root"]);
  const own = '{"user":"root","password":"hash(pw)","roles":["root"]}';
  server.store.set("/1/own", { dir: false, value: own, expiration: null, refresh: false });
  await store.enable();

  expect(await authorizer.isRoot(as("bob"))).toBe(true);
  expect(await authorizer.isRoot(as(name))).toBe(false);
  expect(await authorizer.mayAccess(as(name), READ_P)).toBe(false);
});

test.each(["r/x", "r/", "../roles/r", "", "..", "\u0001", "x".repeat(1_000_000)])(
  "an invalid role %.20j grants nothing and does not affect other roles",
  async (role) => {
    const { authorizer, store, addUser, addRole } = await setUp();
    await addRole("r", { read: ["/p"] });
    await addUser("bob", [role]);
    await addUser("carol", [role, "r"]);
    await store.updateUser(userChangeSchema.parse({ user: "root", grant: [role] }));
    await store.enable();

    expect(await authorizer.mayAccess(as("bob"), READ_P)).toBe(false);
    expect(await authorizer.mayAccess(as("carol"), READ_P)).toBe(true);
    expect(await authorizer.isRoot(as("root"))).toBe(true);
    expect(await authorizer.mayAccess(as("root"), { ...READ_P, isWrite: true })).toBe(true);
  },
);

test("logs missing permissions and wrong passwords differently", async () => {
  const { store, verify, addUser, addRole } = await setUp();
  await addRole("guest", {});
  await addRole("web", { read: ["/web/*"] });
  await addUser("bob", ["web"]);
  await store.enable();
  const lines: string[] = [];
  const passwords = new Passwords({ hash: async () => "", verify });
  const authorizer = new Authorizer(store, passwords, new AuthFailureLog(rememberingLogger(lines), () => 0));

  expect(await authorizer.mayAccess(as("bob"), { key: "/web/a", isWrite: false, recursive: true })).toBe(
    true,
  );
  expect(lines).toStrictEqual([]);
  expect(await authorizer.mayAccess(as("bob"), { key: "/web", isWrite: false, recursive: true })).toBe(false);
  expect(await authorizer.mayAccess(as("bob", "old"), READ_P)).toBe(false);
  expect(authorizer.mayAccess(undefined, READ_P)).toBe(false);
  expect(lines).toStrictEqual([
    expect.stringContaining("code=permission-denied"),
    expect.stringContaining("code=login-failed"),
    expect.stringContaining("code=guest-permission-denied"),
  ]);
});

const from = (host: number) => ({ ...fakeRequest("GET", "/"), remote: { address: `10.0.0.${host}` } });

test.each([
  { user: "root", host: 0, hosts: 1, names: 300 },
  { user: "root", host: 0, hosts: 1, names: 1 },
  { user: "root", host: 0, hosts: 50, names: 300 },
  { user: "root", host: 0, hosts: 50, names: 1 },
  { user: "root", host: 0, hosts: 300, names: 300 },
  { user: "root", host: 99, hosts: 50, names: 0 },
  { user: "web", host: 0, hosts: 50, names: 1 },
  { user: "web", host: 99, hosts: 1, names: 300 },
  { user: "web", host: 99, hosts: 50, names: 300 },
])(
  "$user on host $host passes 300 logins as $names other users from $hosts hosts",
  async ({ user, host, hosts, names }) => {
    const { authorizer, store, verify, addUser } = await setUp();
    for (let i = 0; i < names; i++) await addUser(`u${i}`, []);
    await addUser("web", []);
    await store.enable();
    const flood = Array.from({ length: 300 }, (_, i) =>
      authorizer.identify(as(names === 0 ? user : `u${i % names}`, `guess ${i}`), from(i % hosts)),
    );

    const login = authorizer.identify(as(user), from(host));
    await Promise.allSettled([...flood, login]);

    expect(await login).toMatchObject({ name: user });
    expect(verify.mock.calls.findIndex(([password]) => password === "pw")).toBe(2);
  },
);

test("a connection belongs to the verified user of its latest request", async () => {
  const { authorizer, store } = await setUp();
  await store.enable();
  const socket = { remoteAddress: "10.0.0.1" };
  const seen = [];

  for (const authorization of [as("root"), undefined, as("root"), as("root", "wrong")]) {
    const request = { ...from(1), socket };
    await authorizer.identify(authorization, request);
    seen.push([clientIdentity(socket), hasUnverifiedLogin(socket)]);
  }

  expect(seen).toEqual([
    ["user:root", false],
    ["10.0.0.1", false],
    ["user:root", false],
    ["10.0.0.1", true],
  ]);
});
