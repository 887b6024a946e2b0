import { afterEach, expect, onTestFinished, test, vi } from "vitest";
import { me, mayWrite, readableForm } from "../session/me.ts";
import { createRole, createUser, enableAccess, fullGuestAccess, grantPattern, lossWith } from "./users.ts";

afterEach(() => void vi.unstubAllGlobals());

test("creating a user does not overwrite the password of a concurrently created user", async () => {
  const methods: string[] = [];
  vi.stubGlobal("location", { href: "http://127.0.0.1:1/ui/" });
  vi.stubGlobal("fetch", async (_: string, { method }: { method: string }) => {
    methods.push(method);
    return Response.json({ enabled: true, users: [{ user: "web" }], roles: null });
  });

  await expect(createUser("web", "pw")).rejects.toThrow("A user with this name already exists.");
  expect(new Set(methods)).toEqual(new Set(["GET"]));
});

/** Serves a user that has the role ops, and returns the changes that are sent. */
function recordChanges(): string[] {
  const changes: string[] = [];
  vi.stubGlobal("location", { href: "http://127.0.0.1:1/ui/" });
  vi.stubGlobal("fetch", async (url: string, { method }: { method: string }) => {
    if (method !== "GET") changes.push(url.replace(/.*\/v2\/auth\//, ""));
    if (url.endsWith("/guest"))
      return Response.json({ role: "guest", permissions: { kv: { read: [], write: [] } } });
    return Response.json({ enabled: false, users: [{ user: "ann", roles: [{ role: "ops" }] }], roles: null });
  });
  return changes;
}

test.each(["", "a:b"])("rejects the user name %j, which could never log in", async (name) => {
  const changes = recordChanges();

  await expect(createUser(name, "pw")).rejects.toThrow("must not be empty or contain a colon");
  expect(changes).toEqual([]);
});

test("creates an empty guest role before it enables auth", async () => {
  const changes = recordChanges();

  await enableAccess(true);

  expect(changes).toEqual(["roles/guest", "enable"]);
});

test("revokes a new role from the users of a removed role with that name", async () => {
  const changes = recordChanges();

  await createRole("ops");

  expect(changes).toEqual(["roles/ops", "users/ann"]);
});

test.each([
  ["read", ["/config", "/config/*"]],
  ["write", ["/config/*"]],
] as const)("a %s permission for /config/* grants %j", async (permission, patterns) => {
  const grants: unknown[] = [];
  vi.stubGlobal("location", { href: "http://127.0.0.1:1/ui/" });
  vi.stubGlobal("fetch", async (_: string, { method, body }: { method: string; body: string }) => {
    if (method === "PUT") grants.push(JSON.parse(body).grant.kv);
    return Response.json({ enabled: true, users: null, roles: null });
  });

  await grantPattern({ name: "web", read: [], write: [] }, permission, "/config/*");

  expect(grants).toEqual([{ [permission]: patterns }]);
});

test("warns that deleting the guest role denies clients without credentials", () => {
  const known = { isEnabled: true, users: [{ name: "bob", roles: ["reader"] }], roles: [] };

  expect(lossWith("guest", known)).toContain("denied immediately");
  expect(lossWith("guest", { ...known, isEnabled: false })).toBe("This role is not in use.");
  expect(lossWith("reader", known)).toBe("bob will lose its permissions.");
  expect(lossWith("writer", known)).toBe("No user has this role.");
});

test("warns exactly if guests may list the root directory or write any key", () => {
  const patterns = ["*", "/*", "/", "/a", "/a*", "/a/*"];
  const guest = { kind: "guest", name: null, isRoot: false, isReadOnly: false, isGateway: false } as const;
  onTestFinished(() => void (me.value = null));
  for (const read of patterns)
    for (const write of patterns) {
      const role = { name: "guest", read: [read], write: [write] };
      me.value = { ...guest, read: role.read, write: role.write, index: 1 };
      const allowed = [readableForm("") !== null && "read", mayWrite("/other") && "write"];

      expect(fullGuestAccess({ isEnabled: true, users: [], roles: [role] })).toBe(
        allowed.filter(Boolean).join(" and "),
      );
    }
});
