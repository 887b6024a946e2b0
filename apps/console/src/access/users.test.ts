import { afterEach, expect, test, vi } from "vitest";
import { createUser, grantPattern, lossWith } from "./users.ts";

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
  expect(lossWith("guest", { ...known, isEnabled: false })).toContain("full permissions");
  expect(lossWith("guest", { ...known, isEnabled: false, hasNoDefaultGuest: true })).not.toContain("full");
  expect(lossWith("reader", known)).toBe(
    "bob will lose its permissions. A new role with this name would apply to them again.",
  );
  expect(lossWith("writer", known)).toBe("No user has this role.");
});
