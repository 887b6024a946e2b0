// Tests authentication and permissions in the console.

import { createServer, request as requestTo } from "node:http";
import type { AddressInfo } from "node:net";
import type { Page } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { kvctl } from "../../../../testing/harness/kvctl.ts";
import { initialCluster, newMember, startSingle, type Member } from "../../../../testing/harness/member.ts";
import { Browser, findBrowser } from "../harness/browser.ts";
import { Keys } from "../harness/keys.ts";

const path = findBrowser();
const ROOT_PASSWORD = "päss:word";
const authorization = `Basic ${Buffer.from(`root:${ROOT_PASSWORD}`).toString("base64")}`;

/** Submits the login form. */
async function logIn(page: Page, name: string, password: string): Promise<void> {
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("Name").fill(name);
  await dialog.getByLabel("Password").fill(password);
  await dialog.getByRole("button", { name: "Log in" }).click();
}

describe.skipIf(path === null)("console access control", () => {
  let server: Member;
  let browser: Browser;

  beforeAll(async () => {
    server = await startSingle();
    browser = await Browser.start(path ?? "");
  });
  afterAll(async () => {
    await browser?.[Symbol.asyncDispose]();
    await server?.[Symbol.asyncDispose]();
  });

  test("enables auth, denies guests, and limits a user to permitted keys", async () => {
    await new Keys(server.clientUrl).put("/config/web", "1");
    await new Keys(server.clientUrl).put("/secret/web", "1");
    const page = await browser.open(server.clientUrl, "#/access");
    const button = (name: string) => page.getByRole("button", { name, exact: true });
    const submit = (name: string) =>
      page.getByRole("dialog").getByRole("button", { name, exact: true }).click();
    await button("Enable").click();
    await page.getByRole("dialog").getByLabel("Password").fill(ROOT_PASSWORD);
    await page.getByRole("dialog").getByLabel("Confirm").fill("a slip");
    await submit("Enable");
    await page.getByText("The passwords do not match.").waitFor();
    await page.getByRole("dialog").getByLabel("Confirm").fill(ROOT_PASSWORD);
    await submit("Enable");
    await page.getByText("Authentication is enabled").waitFor();

    await button("New role").click();
    await page.getByRole("dialog").getByLabel("Name").fill("reader");
    await submit("Create");
    await button("add read permission for reader").click();
    await page
      .getByRole("dialog")
      .getByLabel("Keys")
      .fill((await page.getByRole("dialog").getByLabel("Keys").getAttribute("placeholder")) ?? "");
    await submit("Add");
    // This must not also grant /s*, which would cover /secret.
    await button("add read permission for reader").click();
    await page.getByRole("dialog").getByLabel("Keys").fill("/s*/*");
    await submit("Add");
    await button("New user").click();
    await page.getByRole("dialog").getByLabel("Name").fill("bob");
    for (const label of ["Password", "Confirm"]) await page.getByRole("dialog").getByLabel(label).fill("pw");
    await submit("Create");
    for (const key of ["End", "ArrowUp"]) await page.getByLabel("Grant a role to bob").press(key); // root, then reader
    await button("Grant").click();
    await button("Revoke role reader from bob").waitFor();
    expect(await button("Revoke role root from bob").count()).toBe(0);
    expect(await button("Revoke role root from root").count()).toBe(0);
    await page.getByText("Granted to bob.").waitFor();
    expect((await fetch(`${server.clientUrl}/v2/keys/secret`)).status).toBe(401);
    await page.getByText("Clients without credentials have the permissions of the guest role.").waitFor();

    const statusForBob = async (route: string) =>
      (await fetch(server.clientUrl + route, { headers: { authorization: `Basic ${btoa("bob:pw")}` } }))
        .status;
    await expect.poll(() => statusForBob("/v2/keys/secret")).toBe(401);
    for (const route of ["/v2/keys/config", "/kv/list/config"])
      for (const query of ["", "?recursive=true"]) expect(await statusForBob(route + query)).toBe(200);
    expect(await kvctl([server], "-u", "bob:pw", "ls", "/config")).toBe("/config/web\n");
    await button("Revoke read permission on /config/* from reader").click();
    const revoked = page.getByText("Revoked read permission on /config and /config/* from reader.");
    await revoked.waitFor();
    expect(await statusForBob("/v2/keys/config")).toBe(401);
    await button("Undo").last().click();
    await button("Revoke read permission on /config from reader").waitFor();

    await page.getByRole("link", { name: "Changes", exact: true }).click();
    await new Keys(server.clientUrl, authorization).put("/secret/seen", "by root");
    await page.getByText("secret/seen").waitFor();
    await button("Log out root").click();
    await page.getByRole("dialog").waitFor();
    await logIn(page, "bob", "wrong");
    await page.getByText("Incorrect name or password.").waitFor();
    await logIn(page, "bob", "pw");
    await button("Log out bob").waitFor();
    expect(await page.getByText("secret/seen").count()).toBe(0);
    await page.getByRole("link", { name: "Access", exact: true }).click();
    await page.getByText("Permissions of bob").waitFor();

    await page.getByRole("link", { name: "Keys", exact: true }).click();
    await page.getByRole("treeitem", { name: "config" }).click();
    await page.getByRole("treeitem", { name: "web" }).click();
    await page.getByRole("region", { name: "Value" }).getByText("1").waitFor();
    expect(await page.getByRole("treeitem", { name: "secret" }).count()).toBe(0);
    expect(await button("Edit").count()).toBe(0);

    await new Keys(server.clientUrl, authorization).put("/config/web", "seen live");
    await page.getByRole("region", { name: "Value" }).getByText("seen live").waitFor();

    const other = await browser.open(server.clientUrl, "#/keys/config/web");
    await other.getByRole("button", { name: "Log out bob" }).waitFor();
    await other.close();
    expect(await browser.context.cookies()).toEqual([]);
    expect(await page.evaluate("localStorage.length + sessionStorage.length")).toBe(0);
    expect((await (await page.request.get(`${server.clientUrl}/v2/keys/config/web`)).json()).errorCode).toBe(
      110,
    );
    for (let time = 0; time < 2; time++) {
      await page.reload();
      await button("Log out bob").waitFor();
    }
    expect(await page.evaluate("localStorage.length + sessionStorage.length")).toBe(0);
    await button("Log out bob").click();
    await page.getByRole("dialog").waitFor();
    await page.reload();
    await page.getByRole("dialog").getByLabel("Password").waitFor();
    await page.close();
    expect(browser.complaints).toEqual([]);
  });

  test("the Access page follows concurrent changes and closes an obsolete dialog", async () => {
    await using member = await startSingle();
    const auth = async (what: string, body: object): Promise<boolean> => {
      const url = `${member.clientUrl}/v2/auth/${what}`;
      return (await fetch(url, { method: "PUT", body: JSON.stringify(body) })).ok;
    };
    await auth("users/root", { user: "root", password: ROOT_PASSWORD });
    const page = await browser.open(member.clientUrl, "#/access");
    await page.getByText("root", { exact: true }).first().waitFor();
    await page.getByRole("button", { name: "Enable" }).click();
    expect(await auth("enable", {})).toBe(true);
    await page.getByText("Guest permissions").waitFor();
    await page.getByRole("button", { name: "Log in" }).click();
    await logIn(page, "root", ROOT_PASSWORD);
    await page.getByText("Authentication is enabled").waitFor();
    expect(await page.getByRole("dialog").count()).toBe(0);
    await page.close();
  });

  test("reports missing read permission instead of an empty store", async () => {
    await using member = await startSingle();
    const auth = async (what: string, body: object): Promise<void> => {
      const url = `${member.clientUrl}/v2/auth/${what}`;
      const response = await fetch(url, { method: "PUT", body: JSON.stringify(body) });
      if (!response.ok) throw new Error(await response.text());
    };
    await new Keys(member.clientUrl).put("/there", "1");
    await auth("users/root", { user: "root", password: ROOT_PASSWORD });
    await auth("roles/guest", { role: "guest", permissions: { kv: { read: [], write: ["/*"] } } });
    await auth("enable", {});
    const page = await browser.open(member.clientUrl);
    await page.getByRole("dialog").getByRole("button", { name: "Cancel" }).click();

    await page.getByText("You do not have permission to read any keys.").waitFor();
    expect(await page.getByText("There are no keys yet").count()).toBe(0);
    await page.getByRole("combobox", { name: "Search keys and values" }).fill("there");
    await page.getByText("You do not have permission to search any directory.").waitFor();
    await page.close();
  });

  test("does not prompt a logged-in user without read permission to log in again", async () => {
    await using member = await startSingle();
    const auth = (what: string, body: object): Promise<Response> =>
      fetch(`${member.clientUrl}/v2/auth/${what}`, { method: "PUT", body: JSON.stringify(body) });
    await auth("users/root", { user: "root", password: ROOT_PASSWORD });
    await auth("users/new", { user: "new", password: "secret" });
    await auth("roles/guest", { role: "guest", permissions: { kv: { read: [], write: [] } } });
    await auth("enable", {});
    const page = await browser.open(member.clientUrl);

    await logIn(page, "new", "secret");
    await page.getByRole("button", { name: "Log out new" }).waitFor();

    await page.getByText("You do not have permission to read any keys.").waitFor();
    expect(await page.getByRole("dialog").count()).toBe(0);
    await page.close();
  });

  test("warns that guests will be denied before enabling auth", async () => {
    await using member = await startSingle();
    const empty = { role: "guest", permissions: { kv: { read: [], write: [] } } };
    const made = await fetch(`${member.clientUrl}/v2/auth/roles/guest`, {
      method: "PUT",
      body: JSON.stringify(empty),
    });
    expect(made.ok).toBe(true);
    const page = await browser.open(member.clientUrl, "#/access");
    await page.getByRole("button", { name: "Enable" }).click();
    await page.getByText("clients without credentials are denied immediately").waitFor();
    await page.close();
  });

  test("shows a role's key ranges, and does not delete another role in its place", async () => {
    await using member = await newMember("a");
    await member.start([...initialCluster([member]), "--feature-level=3"]);
    const body = JSON.stringify({ name: "web/", perm: { key: btoa("<b>"), range_end: btoa("\xff") } });
    for (const action of ["add", "grant"])
      expect((await fetch(`${member.clientUrl}/v3/auth/role/${action}`, { method: "POST", body })).ok).toBe(
        true,
      );
    const page = await browser.open(member.clientUrl, "#/access");
    await page.getByText("read [<b>, \\xff)").waitFor();
    await page.getByRole("button", { name: "Delete", exact: true }).click();
    await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
    await page.getByText("Use etcdctl 3").waitFor();
    await page.close();
  });

  test("holding Enter does not confirm the dialog that it opened", async () => {
    await using member = await startSingle();
    const body = JSON.stringify({ user: "ann", password: "pw" });
    expect((await fetch(`${member.clientUrl}/v2/auth/users/ann`, { method: "PUT", body })).ok).toBe(true);
    const page = await browser.open(member.clientUrl, "#/access");
    const writes: string[] = [];
    page.on("request", (request) => void (request.method() === "DELETE" && writes.push(request.url())));
    await page.getByRole("button", { name: "Delete", exact: true }).first().focus();

    await page.keyboard.down("Enter");
    await page.getByRole("dialog").waitFor();
    await page.keyboard.down("Enter"); // auto-repeat
    await page.keyboard.up("Enter");
    await page.getByRole("dialog").getByRole("button", { name: "Cancel" }).click();

    expect(writes).toStrictEqual([]);
    await page.close();
  });

  test("root stays logged in after changing its own password", async () => {
    await using member = await startSingle();
    const auth = async (what: string, body: object): Promise<void> => {
      const response = await fetch(`${member.clientUrl}/v2/auth/${what}`, {
        method: "PUT",
        body: JSON.stringify(body),
      });
      if (!response.ok) throw new Error(await response.text());
    };
    await auth("users/root", { user: "root", password: ROOT_PASSWORD });
    await auth("enable", {});
    const page = await browser.open(member.clientUrl, "#/access");
    const button = (name: string) => page.getByRole("button", { name, exact: true });
    await button("Log in").click();
    await logIn(page, "root", ROOT_PASSWORD);
    await button("Set password").click();
    for (const label of ["Password", "Confirm"])
      await page.getByRole("dialog").getByLabel(label).fill("another");
    await page.getByRole("dialog").getByRole("button", { name: "Set", exact: true }).click();
    await page.getByRole("dialog").waitFor({ state: "detached" });

    await button("New role").click();
    await page.getByRole("dialog").getByLabel("Name").fill("reader");
    await page.getByRole("dialog").getByRole("button", { name: "Create", exact: true }).click();
    await button("add read permission for reader").waitFor();
    await page.close();
  });

  test("a draft survives a login or forced logout and is hidden from other users", async () => {
    await using member = await startSingle();
    const auth = async (what: string, body: object): Promise<void> => {
      const response = await fetch(`${member.clientUrl}/v2/auth/${what}`, {
        method: "PUT",
        headers: { authorization },
        body: JSON.stringify(body),
      });
      if (!response.ok) throw new Error(await response.text());
    };
    await new Keys(member.clientUrl).put("/text", "old");
    await auth("users/root", { user: "root", password: ROOT_PASSWORD });
    await auth("roles/all", { role: "all", permissions: { kv: { read: ["/*"], write: ["/*"] } } });
    for (const user of ["ann", "bob"]) {
      await auth(`users/${user}`, { user, password: "pw" });
      await auth(`users/${user}`, { user, grant: ["all"] });
    }
    await auth("enable", {});
    const page = await browser.open(member.clientUrl, "#/keys/text");
    const button = (name: string) => page.getByRole("button", { name, exact: true });
    const field = page.getByRole("textbox", { name: "Value of /text" });
    await button("Edit").click();
    await field.fill("long work");
    await auth("roles/guest", { role: "guest", revoke: { kv: { write: ["/*"] } } });
    await button("Save").click();
    await page.getByText("Permission denied.").waitFor();

    await button("Log in").click();
    await logIn(page, "ann", "pw");
    await button("Log out ann").waitFor();
    expect(await field.inputValue()).toBe("long work");
    await auth("users/ann", { user: "ann", password: "another" });
    await page.evaluate(() => document.dispatchEvent(new Event("visibilitychange")));
    await button("Log in").click();
    expect(await field.count()).toBe(0);
    await logIn(page, "ann", "another");
    await button("Log out ann").waitFor();
    expect(await field.inputValue()).toBe("long work");

    await button("Log out ann").click();
    await button("Log in").click();
    await logIn(page, "bob", "pw");
    await button("Log out bob").waitFor();
    await page.getByRole("region", { name: "Value" }).getByText("old").waitFor();
    await page.close();
  });

  test("works through a proxy that authenticates by cookie", async () => {
    await using member = await startSingle();
    await new Keys(member.clientUrl).put("/a", "behind");
    const proxy = createServer((request, response) => {
      if (request.headers.cookie !== "session=1") {
        response.writeHead(401, { "set-cookie": "session=1; Path=/" }).end("log in");
        return;
      }
      const { method = "GET", url = "/", headers } = request;
      const onward = requestTo(member.clientUrl + url, { method, headers }, (answer) => {
        response.writeHead(answer.statusCode ?? 502, answer.headers);
        answer.pipe(response);
      });
      response.on("close", () => onward.destroy());
      request.pipe(onward.on("error", () => response.destroy()));
    });
    await new Promise<void>((resolve) => proxy.listen(0, "127.0.0.1", resolve));
    const { port } = proxy.address() as AddressInfo;
    const page = await browser.open(`http://127.0.0.1:${port}`, "#/keys/a");
    await page.reload();

    await page.getByRole("region", { name: "Value" }).getByText("behind").waitFor();
    await page.getByRole("status").getByText("live", { exact: true }).waitFor();
    await page.close();
    await browser.context.clearCookies();
    proxy.closeAllConnections();
    proxy.close();
  });

  test("a read-only console hides write controls, works through a proxy, and cannot be framed", async () => {
    await using member = await startSingle(["--ui=read-only"]);
    await using proxy = await newMember("proxy");
    await proxy.spawn(["--proxy=on", ...initialCluster([member])]).logged(/listening for client requests/);
    await new Keys(member.clientUrl).put("/a", "1");
    const page = await browser.open(proxy.clientUrl, "#/keys/a");
    await page.getByRole("region", { name: "Value" }).getByText("1").waitFor();
    await page.getByRole("status").getByText("live").waitFor();
    await page.getByText("read-only").waitFor();
    for (const name of ["Edit", "Delete"]) expect(await page.getByRole("button", { name }).count()).toBe(0);

    await page.goto("about:blank");
    await page.setContent(`<iframe src="${member.clientUrl}/ui/"></iframe>`);
    await expect.poll(() => page.frames().at(1)?.url()).toMatch(/^chrome-error:/);
    await page.close();
  });

  test("a user whom a certificate or a proxy names can switch to another user and back", async () => {
    await using member = await startSingle();
    await kvctl([member], "user", "add", "bob:pw", "--read", "/config");
    await kvctl([member], "--username", `root:${ROOT_PASSWORD}`, "auth", "init");
    const page = await browser.context.newPage();
    await page.route("**", (route) =>
      route.continue({ headers: { authorization: `Basic ${btoa("bob:pw")}`, ...route.request().headers() } }),
    );
    await page.goto(`${member.clientUrl}/ui/`);

    await page.getByRole("button", { name: "Switch from bob" }).click();
    await logIn(page, "root", ROOT_PASSWORD);
    await page.getByRole("button", { name: "Log out root" }).click();

    await page.getByRole("button", { name: "Switch from bob" }).waitFor();
    await page.close();
    expect(browser.complaints).toEqual([]);
  });

  test("--ui=off returns 404", async () => {
    await using member = await startSingle(["--ui=off"]);

    for (const place of ["/ui", "/ui/", "/ui/api/me"]) {
      const response = await fetch(member.clientUrl + place, { redirect: "manual" });
      expect([response.status, await response.text()]).toEqual([404, "404 page not found\n"]);
    }
  });
});
