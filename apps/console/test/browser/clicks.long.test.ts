// Tests that one click does one thing, and that an undo does what the page has promised.

import type { Locator, Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { kvctl } from "../../../../testing/harness/kvctl.ts";
import { startSingle, type Member } from "../../../../testing/harness/member.ts";
import { Browser, findBrowser } from "../harness/browser.ts";
import { Keys } from "../harness/keys.ts";

const path = findBrowser();

describe.skipIf(path === null)("clicks and undo in the console", () => {
  let server: Member;
  let browser: Browser;
  let keys: Keys;
  let page: Page;

  beforeAll(async () => {
    server = await startSingle(["--feature-level=3"]);
    keys = new Keys(server.clientUrl);
    browser = await Browser.start(path ?? "");
  });
  afterAll(async () => {
    await browser?.[Symbol.asyncDispose]();
    await server?.[Symbol.asyncDispose]();
  });
  afterEach(async () => {
    await page.close();
    expect(browser.complaints.splice(0)).toEqual([]);
  });
  const open = async (place: string): Promise<void> =>
    void (page = await browser.open(server.clientUrl, place));
  const button = (name: string): Locator => page.getByRole("button", { name, exact: true });
  const dialog = (): Locator => page.getByRole("dialog");
  const confirm = (name: string) => dialog().getByRole("button", { name, exact: true }).click();
  const post = async (route: string, body: object): Promise<Record<string, unknown>> =>
    (await fetch(server.clientUrl + route, { method: "POST", body: JSON.stringify(body) })).json();
  const exists = async (key: string) => (await fetch(`${server.clientUrl}/v2/keys${key}`)).ok;
  const expireIn = (key: string, ttl: number) =>
    keys.put(key, "", { dir: "true", prevExist: "true", ttl: String(ttl) });
  const newLease = async (): Promise<unknown> => {
    await expect.poll(async () => (await post("/kv/leases", { ttl: 600 }))["id"]).toBeDefined();
    return (await post("/kv/leases", { ttl: 600 }))["id"];
  };

  async function save(key: string, text: string, expiry?: string): Promise<void> {
    await page.goto(`${server.clientUrl}/ui/#/keys${key}`);
    await page.getByText(`kvctl get ${key}`).waitFor();
    await button("Edit").click();
    await page.getByRole("textbox", { name: `Value of ${key}` }).fill(text);
    if (expiry !== undefined) await page.getByLabel("Expires").selectOption(expiry);
    await button("Save").click();
    await button("Edit").waitFor();
  }

  /** Clicks twice at one position. The second click follows `between`, so it hits what has moved there. */
  async function doubleClick(target: Locator, between: () => Promise<void>): Promise<void> {
    await target.click();
    await between();
    await page.mouse.down({ clickCount: 2 });
    await page.mouse.up({ clickCount: 2 });
  }

  /** Holds the page's requests to `url` until the result is called, which returns their number. */
  async function hold(url: string): Promise<() => number> {
    const { promise, resolve } = Promise.withResolvers<void>();
    let count = 0;
    await page.route(url, async (route) => {
      count++;
      await promise;
      await route.continue();
    });
    return () => (resolve(), count);
  }

  test("a double click on Undo leaves the notice that moves under the pointer alone", async () => {
    for (const name of "ab") await keys.put(`/twice/${name}`, "old");
    await open("");
    for (const name of "ab") await save(`/twice/${name}`, "new");

    await doubleClick(button("Undo").first(), () => page.getByText("Undone.").waitFor());
    await save("/twice/a", "later");

    expect((await keys.node("/twice/b")).value).toBe("new");
  });

  test("a button ignores clicks while its write is pending", async () => {
    await keys.put("/pending", "old");
    await open("");
    await save("/pending", "new");
    const release = await hold("**/v2/keys/pending*");

    await button("Undo").evaluate((one: HTMLElement) => [one.click(), one.click()]);
    await button("Undo").click({ force: true });
    release();
    await page.getByText("Undone.").waitFor();

    expect(release()).toBe(1);
  });

  test("a double click revokes one permission, and the pager counts both clicks", async () => {
    await kvctl([server], "role", "add", "web");
    for (const name of "abc") await kvctl([server], "role", "grant", "web", "--path", `/${name}`, "--read");
    await keys.fill("/paged", 350);
    await open("#/access");
    const revoke = (key: string) => button(`Revoke read permission on ${key} from web`);

    await doubleClick(revoke("/a"), () => revoke("/a").waitFor({ state: "detached" }));
    await page.goto(`${server.clientUrl}/ui/#/keys/paged`);
    await button("Next").dblclick();

    await page.getByText("201 to 300 of 350").waitFor();
    expect(await kvctl([server], "role", "get", "web")).toMatch(/\/b\s+\/c/);
  });

  test("an undo keeps a lease that the key has received since", async () => {
    await keys.put("/leased", "old");
    await open("");
    await save("/leased", "new");
    const lease = await newLease();
    await post("/kv/txn", { writes: [{ op: "set", key: "/leased", value: "new", lease }] });

    await button("Undo").click();
    await page.getByText("Undone.").waitFor();

    expect(await post("/kv/txn", { reads: [{ key: "/leased" }] })).toMatchObject({
      reads: [{ value: "old", lease }],
    });
  });

  test("an undo restores a removed TTL after another client has written the same value", async () => {
    await keys.put("/timed", "old", { ttl: "600" });
    await open("");
    await save("/timed", "new", "never");
    await keys.put("/timed", "new");

    await button("Undo").click();
    await page.getByText("Undone.").waitFor();

    expect(await keys.node("/timed")).toMatchObject({ value: "old", ttl: expect.any(Number) });
  });

  test("neither an undo nor a revert brings a key back after its directory has expired", async () => {
    await keys.put("/session/deep/token", "secret");
    await expireIn("/session", 600);
    await open("#/keys/session/deep/token");
    await button("Delete").click();
    await confirm("Delete");
    await button("Undo").waitFor();
    await expireIn("/session", 1);
    await expect.poll(() => exists("/session")).toBe(false);

    await button("Undo").click();
    await page.locator(".notices").getByText("directory with a TTL").waitFor();
    await page.goto(`${server.clientUrl}/ui/#/changes/session/deep/token`);
    await page.locator("li.deleted").getByRole("button", { name: "Details" }).click();
    await dialog().getByText("directory with a TTL").waitFor();

    expect(await button("Revert").count()).toBe(0);
    expect(await exists("/session")).toBe(false);
  });

  test.each([
    ["key", "/short/own", "/short/own"],
    ["directory", "/brief/inner", "/brief"],
  ])("promises an undo only until the %s expires", async (_, key, expiring) => {
    await open("");
    await keys.put(key, "v", key === expiring ? { ttl: "25" } : {});
    if (key !== expiring) await expireIn(expiring, 25);
    await page.goto(`${server.clientUrl}/ui/#/keys${key}`);
    await page.getByText(`kvctl get ${key}`).waitFor();

    await button("Delete").click();

    await dialog()
      .getByText(/You can undo it for (?:1?\d|2[0-5]) seconds, until the TTL ends/)
      .waitFor();
  });

  test("the dialog for a directory predicts what kvctl undo restores", async () => {
    for (const key of ["plain", "sub/plain", "expiring/inner", `q/items/${"1".repeat(20)}`])
      await keys.put(`/mixed/${key}`, "v");
    await keys.put("/mixed/ttl", "v", { ttl: "600" });
    await keys.put(`/mixed/lock/${"2".repeat(20)}`, `${crypto.randomUUID()}/me`, { ttl: "600" });
    await post("/kv/txn", {
      writes: [{ op: "set", key: "/mixed/leased", value: "v", lease: await newLease() }],
    });
    await expireIn("/mixed/expiring", 600);
    await open("#/keys/mixed");

    await button("Delete").click();
    await dialog().getByText("7 keys").waitFor();
    const text = await dialog().textContent();
    await dialog().getByRole("textbox").fill("mixed");
    await confirm("Delete");
    await page.getByText("Deleted mixed and its contents.").waitFor();
    await kvctl([server], "undo", "/mixed", "--yes");

    expect(text).toContain("kvctl undo /mixed can restore 3 keys");
    for (const part of ["directory with one (2)", "claims (1)", "queue items (1)", "lease has ended"])
      expect(text).toContain(part);
    expect(await (await fetch(`${server.clientUrl}/ui/api/count/mixed`)).json()).toMatchObject({ keys: 3 });
  });

  test("a logout clears the notices", async () => {
    await using member = await startSingle();
    await new Keys(member.clientUrl).put("/private", "v");
    await kvctl([member], "--username", "root:pw", "auth", "init");
    page = await browser.open(member.clientUrl, "#/keys/private");
    await dialog().getByLabel("Name").fill("root");
    await dialog().getByLabel("Password").fill("pw");
    await confirm("Log in");
    await button("Delete").click();
    await confirm("Delete");
    await button("Undo").waitFor();

    await button("Log out root").click();
    await dialog().waitFor();

    expect(await page.locator(".notice").count()).toBe(0);
  });
});
