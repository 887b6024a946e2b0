// Runs `auth init`, and `user add` with permissions, against an in-process server.

import { Client, lock, Queue } from "@kv/client";
import { startTestServer } from "@kv/client/testing";
import type { TestServer } from "@kv/client/testing";
import { afterEach, beforeEach, expect, test } from "vitest";
import { kvctl } from "../../test/support/run-program.ts";

let server: TestServer;

beforeEach(async () => void (server = await startTestServer()));
afterEach(() => server.close());

const run = (line: string, environment = {}) =>
  kvctl(line.split(" "), { ETCDCTL_ENDPOINTS: server.url, ...environment });
const failure = (message: string) => ({ exitCode: 1, stderr: expect.stringContaining(message) });

test("auth init completes an interrupted run, denies guests and can be repeated", async () => {
  await server.client.auth.createRole("guest", { read: [], write: [] });
  await server.client.auth.setPassword("root", "earlier");

  const result = await run("auth init", { ETCDCTL_PASSWORD: "pw" });

  const stderr = expect.stringContaining("its password was replaced");
  expect(result).toEqual({ exitCode: 0, stdout: "Authentication Enabled\n", stderr });
  await expect(server.client.keys.get("/")).rejects.toMatchObject({ errorCode: 110 });
  expect(await run("-u root:pw auth init")).toMatchObject({ stdout: "Authentication is already enabled\n" });
  expect(await run("-u root:earlier auth init")).toMatchObject(failure("Insufficient credentials"));
});

test("auth init changes nothing if guests would keep access, or for another user", async () => {
  await server.client.auth.createRole("guest", { read: ["/*"], write: [] });

  expect(await run("-u root:pw auth init")).toMatchObject(failure("already has permissions for /*"));
  expect(await run("-u ann:pw auth init")).toMatchObject(failure("runs as root"));
  expect([await server.client.auth.isEnabled(), await server.client.auth.users()]).toEqual([false, []]);
});

test("user add gives an application its directory and nothing else", async () => {
  await server.client.keys.set("/shared/a", "1");
  await run("user add web:pw --readwrite /web --read shared/");
  expect(await run("-u root:pw auth init")).toMatchObject({ exitCode: 0, stderr: "" });
  await using web = new Client({ endpoints: [server.url], credentials: { username: "web", password: "pw" } });

  {
    await using lease = await web.lease({ ttl: 60 });
    await using held = await lock(web, "/web/lock", { lease });
    expect(await web.txn().check(held.check).set("/web/a", "1").commit()).toMatchObject({ ok: true });
  }
  const queue = new Queue(web, "/web/jobs", { ttl: 60 });
  await queue.put("job");
  const item = await queue.take();
  expect(item.value).toBe("job");
  await item.done();
  const { etcdIndex } = await web.keys.set("/web/b", "2");
  const watch = web.watch("/web", { recursive: true, from: etcdIndex });
  expect((await watch.next()).value).toMatchObject({ node: { key: "/web/b" } });
  await watch.return();

  for (const line of ["ls --recursive /web", "ls --recursive /shared", "rm --recursive /web"])
    expect(await run(`-u web:pw ${line}`)).toMatchObject({ exitCode: 0 });
  for (const line of ["set /website 1", "set /shared/a 2", "rm --recursive /shared", "ls --recursive /"])
    expect((await run(`-u web:pw ${line}`)).stderr).toContain("Insufficient credentials");
});

test("user add reuses the role of an interrupted run, but no role with other permissions", async () => {
  await server.client.auth.createRole("web", { read: ["/web/*", "/web"], write: [] });

  expect(await run("user add web:pw --readwrite /web")).toMatchObject(failure("with other permissions"));
  expect(await run("user add web --no-password --read /web/*")).toMatchObject({ exitCode: 0 });
  expect(await server.client.auth.users()).toEqual([{ name: "web", roles: ["web"] }]);
});

test("user add names the other users that hold a role of that name", async () => {
  await run("user add web:pw --read /old");
  await run("user add ann:pw");
  await run("user grant ann --roles web");
  await run("user remove web");

  expect(await run("user add web:pw --read /old")).toMatchObject({
    exitCode: 0,
    stderr: expect.stringContaining("also granted to ann"),
  });
});

test.each(["role add web", "user add web:pw --read /new"])(
  "%s does not revive the grant of a removed role",
  async (line) => {
    await server.client.auth.createUser("ann", { password: "pw", roles: ["web"] });

    expect(await run(line)).toMatchObject({ exitCode: 0, stderr: "" });
    expect(await server.client.auth.user("ann")).toEqual({ name: "ann", roles: [] });
  },
);

test("user add completes an empty role, unless another user has it", async () => {
  for (const line of ["role add web", "role add db", "user add ann:pw", "user grant ann --roles db"])
    await run(line);

  expect(await run("user add web:pw --read /web")).toMatchObject({ exitCode: 0 });
  expect(await run("user add db:pw --read /db")).toMatchObject(failure("with other permissions"));
});

test.each([
  [":pw", "user name"],
  ["..:pw", "user name"],
  ["web/:pw", "user name"],
  ["web: --read /web", "no password"],
  [":pw --read /web", "user name"],
  ["a/b:pw --read /web", "user name"],
  ["guest:pw --read /web", "built-in role"],
  ["web:pw --read=", "Invalid directory"],
  ["web:pw --read /web/..", "Invalid directory"],
  ["web:pw --read //", "Invalid directory"],
  ["web:pw --read /web*", "Invalid directory"],
  ["web:pw --no-password", "cannot be used with a password"],
])("user add rejects %s", async (line, message) => {
  expect(await run(`user add ${line}`)).toMatchObject(failure(message));
  expect((await server.client.auth.roles()).map(({ name }) => name)).toEqual(["root"]);
});
