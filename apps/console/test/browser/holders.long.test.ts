// Tests the Services, Locks, Leases and Usage pages with real clients, among 10,000 instances.

import { campaign, Client, lock, Queue } from "@kv/client";
import type { Locator, Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { startSingle, type Member } from "../../../../testing/harness/member.ts";
import { expectAccessible } from "../harness/appearance.ts";
import { Browser, findBrowser } from "../harness/browser.ts";

const path = findBrowser();
const SERVICES = ["api", "billing", "search", "web"];
const TTL = { ttl: 3_000 };
const WAIT = { timeout: 30_000 };

describe.skipIf(path === null)("console services, locks and leases", () => {
  let server: Member;
  let browser: Browser;
  let client: Client;
  let page: Page;

  async function call(method: string, route: string, body: object = {}): Promise<Record<string, unknown>> {
    const response = await fetch(`${server.clientUrl}${route}`, { method, body: JSON.stringify(body) });
    expect(response.ok).toBe(true);
    return response.json().catch(() => ({}));
  }
  const goTo = (place: string) => page.goto(`${server.clientUrl}/ui/#${place}`);
  const pageLinks = (): Locator =>
    page.getByRole("navigation", { name: "Pages", exact: true }).getByRole("link");
  const openPage = (title: string) => pageLinks().getByText(title).click();
  const button = (name: string): Locator => page.getByRole("button", { name, exact: true });
  const row = (hasText: string): Locator => page.getByRole("row").filter({ hasText });
  const cells = (text: string) => () => row(text).getByRole("cell").allTextContents();
  const dialog = (): Locator => page.getByRole("dialog");
  async function closeWith(name: string): Promise<void> {
    await dialog().getByRole("button", { name }).click();
    await dialog().waitFor({ state: "detached" });
  }

  beforeAll(async () => {
    server = await startSingle(["--feature-level=3"]);
    client = new Client({ endpoints: [server.clientUrl] });
    browser = await Browser.start(path ?? "");
    for (let rack = 0; rack < 100; rack++) {
      const service = SERVICES[rack % SERVICES.length];
      const expiry = service === "web" ? TTL : { lease: (await call("POST", "/kv/leases", TTL))["id"] };
      const writes = Array.from({ length: 100 }, (_, host) => ({
        op: "set",
        key: `/services/${service}/node-${String(rack * 100 + host).padStart(4, "0")}`,
        value: `10.0.${rack}.${host}:8080`,
        ...expiry,
      }));
      await call("POST", "/kv/txn", { writes });
    }
    await client.keys.set("/services/web/old", "10.1.0.1:8080");
    await client.keys.delete("/services/web/old");
    page = await browser.open(server.clientUrl);
  });
  afterEach(() => expect(browser.complaints).toEqual([]));
  afterAll(async () => {
    await client?.close();
    await browser?.[Symbol.asyncDispose]();
    await server?.[Symbol.asyncDispose]();
  });

  test("pages and filters instances, with their age, remaining time and departures", async () => {
    await client.keys.set("/services/web/crashed", "10.1.0.2:8080", { ttl: 1 });
    await openPage("Services");
    const departures = page.getByRole("region", { name: "Recent departures" }).getByRole("listitem");
    await expect
      .poll(() => departures.allTextContents(), WAIT)
      .toEqual([
        expect.stringMatching(/^web\/crashedexpired.*10.1.0.2:8080$/),
        expect.stringMatching(/^web\/olddeleted.*\d+ (sec|min) ago10.1.0.1:8080$/),
      ]);
    await page.getByText("10,000 instances").waitFor();
    const times = [expect.stringMatching(/\d+ (sec|min)$/), expect.stringMatching(/^(4\d|50):\d\d$/)];
    expect(await cells("node-0001")()).toEqual(["api", "node-0001", "10.0.0.1:8080", ...times]);
    expect(await page.getByRole("row").count()).toBe(51);
    await expectAccessible(page);

    await button("Last").click();
    await expect.poll(cells("node-9999"), WAIT).toEqual(["web", "node-9999", "10.0.99.99:8080", ...times]);
    await page.getByLabel("Filter").fill("10.0.42.7:");
    await row("node-4207").waitFor();
    await page.getByLabel("Directory").fill("services/web/");
    await page.keyboard.press("Enter");
    await page.getByText("2,500 instances").waitFor();
  });

  test("shows a lock's holder and waiters in order, and hands the lock over without an undo", async () => {
    await campaign(client, "/elections/scheduler", "<b>node-7</b>", TTL);
    await lock(client, "/locks/report", { ...TTL, label: "host-c:311" });
    const second = lock(client, "/locks/report", { ...TTL, label: "host-b:207" });
    await openPage("Locks");
    await row("Waiter 1").getByText("host-b:207").waitFor();
    const third = lock(client, "/locks/report", { ...TTL, label: "host-a:95" });
    await row("Waiter 2").getByText("host-a:95").waitFor();
    await row("Holder").getByText("<b>node-7</b>").waitFor();
    await expectAccessible(page);

    await row("host-c:311").getByRole("button", { name: "Delete" }).click();
    await dialog().getByText("The next waiter acquires the lock immediately.").waitFor();
    await closeWith("Delete");
    await row("Holder")
      .getByRole("link", { name: String((await second).fencingIndex) })
      .waitFor();
    expect(await button("Undo").count()).toBe(0);
    await (await second).release();
    await third;
  });

  test.each([
    ["an election", () => campaign(client, "/owned/leader", "a", TTL), "/owned/leader"],
    [
      "a queue claim",
      async () => {
        const queue = new Queue(client, "/owned/jobs", TTL);
        await queue.put("job");
        return queue.take();
      },
      "/owned/jobs/claims",
    ],
  ])("does not recreate the key of %s by undo, revert, import or form", async (_, hold, directory) => {
    await hold();
    const list = async () => (await client.keys.get(directory)).node.nodes ?? [];
    const { key = "", value } = (await list())[0] ?? {};
    await goTo(`/keys${directory}`);
    const [download] = await Promise.all([page.waitForEvent("download"), button("Export").click()]);
    await goTo(`/keys${key}`);
    await button("Edit").waitFor();
    await button("Delete").click();
    await dialog().getByText("cannot be undone").waitFor();
    await closeWith("Delete");
    expect(await button("Undo").count()).toBe(0);

    const rejection = dialog().getByText("two clients could then hold it");
    const [chooser] = await Promise.all([page.waitForEvent("filechooser"), button("Import").click()]);
    await chooser.setFiles(await download.path());
    await rejection.waitFor();
    expect(await dialog().getByRole("button", { name: "Import" }).isDisabled()).toBe(true);
    await closeWith("Cancel");

    await button("New key").click();
    const fields = { Name: key.slice(directory.length), Value: value ?? "", TTL: "60" };
    for (const [label, text] of Object.entries(fields)) await dialog().getByLabel(label).fill(text);
    await button("Create").click();
    await rejection.waitFor();
    await closeWith("Cancel");

    await page.getByRole("link", { name: "History" }).click();
    await page.locator("li.deleted").getByRole("button", { name: "Details" }).click();
    await rejection.waitFor();
    expect(await button("Revert").count()).toBe(0);
    await closeWith("Close");
    expect(await list()).toEqual([]);
  });

  test("finds a lease by one of its keys, and revokes it", async () => {
    await openPage("Leases");
    await page.getByText("1 to 50 of 75").waitFor();
    await expectAccessible(page);

    await page.getByLabel("Filter").fill("node-4207");
    await row("/services/search/node-4207").getByRole("button", { name: "Revoke" }).click();
    await dialog().getByText("100 keys will be deleted").waitFor();
    await expectAccessible(page);
    await closeWith("Revoke");
    await page.getByText("Nothing matches the filter.").waitFor();
    await expect(client.keys.get("/services/search/node-4299")).rejects.toMatchObject({ errorCode: 100 });
  });

  test("shows storage, quotas and clients, and names the quota that rejects a write", async () => {
    await call("PUT", "/kv/quotas/bytes/services/web", { limit: 500_000 });
    await openPage("Usage");
    await page.getByRole("link", { name: "services/", exact: true }).click();
    await row("billing/").getByText("2,500").waitFor();
    await row("/services/web").getByText("488.3 KiB").waitFor();
    await row("127.0.0.1").waitFor();
    await expectAccessible(page);

    await goTo("/keys/services/web");
    await button("New key").click();
    await dialog().getByLabel("Name").fill("one-more");
    await button("Create").click();
    expect(await dialog().getByRole("alert").textContent()).toMatch(
      /^Request rejected \(quota\): .*\/services\/web/,
    );
    await closeWith("Cancel");
  });

  test("searches any part of a path", async () => {
    await page.getByRole("combobox", { name: "Search keys and values" }).fill("/web/node-9999");
    await page.getByRole("option", { name: "/services/web/node-9999" }).waitFor();
    for (const key of ["ArrowDown", "Enter"]) await page.keyboard.press(key);

    expect(await page.getByRole("region", { name: "Value" }).textContent()).toBe("10.0.99.99:8080");
  });

  test("shows a user each granted directory once, and only the pages and instances that it may read", async () => {
    const role = (name: string, read: readonly string[]) =>
      call("PUT", `/v2/auth/roles/${name}`, { role: name, permissions: { kv: { read, write: [] } } });
    await role("guest", []);
    await role("api", ["/services/api", "/services/api/*", "/locks", "/locks/*"]);
    await call("PUT", "/v2/auth/users/root", { user: "root", password: "pw" });
    await call("PUT", "/v2/auth/users/api", { user: "api", password: "pw", roles: ["api"] });
    await call("PUT", "/v2/auth/enable");
    await goTo("/keys");
    await page.reload();
    await dialog().getByLabel("Name").fill("api");
    await dialog().getByLabel("Password").fill("pw");
    await closeWith("Log in");

    await expect
      .poll(() => page.getByRole("treeitem").allTextContents(), WAIT)
      .toEqual(["locks", "services"]);
    expect(await pageLinks().allTextContents()).toEqual([
      "Keys",
      "Changes",
      "Services",
      "Locks",
      "Cluster",
      "Access",
    ]);
    await openPage("Services");
    await page.getByText("2,500 instances").waitFor();
    await openPage("Locks");
    await page.getByText("1 lock", { exact: true }).waitFor();
    expect(await button("Delete").count()).toBe(0);

    // A Basic challenge would open the browser's own password prompt.
    const [denial] = await Promise.all([
      page.waitForResponse((response) => response.url().includes("/kv/watch?key=%2Felections")),
      goTo("/changes/elections"),
    ]);
    expect([denial.status(), await denial.headerValue("www-authenticate")]).toEqual([401, null]);
  });
});
