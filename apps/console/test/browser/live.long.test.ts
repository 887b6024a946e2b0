// Tests live updates of keys and cluster status.

import type { Page } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { startCluster, type TestCluster } from "../../../../testing/harness/cluster.ts";
import type { Member } from "../../../../testing/harness/member.ts";
import { Browser, findBrowser } from "../harness/browser.ts";
import { Keys } from "../harness/keys.ts";

const path = findBrowser();
/** Exceeds the server's event history. */
const MANY = 1_500;

/** Simulates hiding or showing the tab. */
async function setHidden(page: Page, isHidden: boolean): Promise<void> {
  await page.evaluate((hidden) => {
    Object.defineProperty(document, "hidden", { value: hidden, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
  }, isHidden);
}

describe.skipIf(path === null)("console live updates", () => {
  let cluster: TestCluster;
  let server: Member;
  let browser: Browser;
  let keys: Keys;

  beforeAll(async () => {
    cluster = await startCluster(3, { timeouts: "production" });
    server = cluster.members[0] as Member;
    keys = new Keys(server.clientUrl);
    browser = await Browser.start(path ?? "");
    await keys.put("/seen", "1");
  });
  afterAll(async () => {
    await browser?.[Symbol.asyncDispose]();
    await cluster?.[Symbol.asyncDispose]();
  });

  const watchers = async (): Promise<number> =>
    ((await (await fetch(`${server.clientUrl}/v2/stats/store`)).json()) as { watchers: number }).watchers;

  test("delivers a change to more tabs than the browser has connections", async () => {
    const pages = await Promise.all(
      Array.from({ length: 7 }, () => browser.open(server.clientUrl, "#/keys/seen")),
    );
    for (const page of pages) await page.getByRole("status").getByText("live").waitFor();
    await keys.put("/seen", "by all");

    for (const page of pages) await page.getByRole("region", { name: "Value" }).getByText("by all").waitFor();
    for (const page of pages) await page.close();
  });

  test("stays live if the worker fails to load", async () => {
    const page = await browser.context.newPage();
    await page.addInitScript(`
      const create = trustedTypes.createPolicy.bind(trustedTypes);
      trustedTypes.createPolicy = (name) => create(name, { createScriptURL: () => "/v2/no-worker" });
    `);
    await page.goto(`${server.clientUrl}/ui/#/keys/seen`);
    await page.getByRole("status").getByText("live").waitFor();
    await keys.put("/seen", "alone");

    const value = page.getByRole("region", { name: "Value" });
    await expect.poll(() => value.textContent(), { timeout: 20_000 }).toContain("alone");
    await page.close();
  });

  test("a new tab goes live while the other tabs are hidden", async () => {
    const first = await browser.open(server.clientUrl, "#/keys/seen");
    await first.clock.install();
    await first.getByRole("status").getByText("live").waitFor();
    await setHidden(first, true);
    await first.clock.fastForward(10_000);
    await expect.poll(watchers, { timeout: 20_000 }).toBe(0);
    const second = await browser.open(server.clientUrl, "#/keys/seen");

    await second.getByRole("status").getByText("live").waitFor();
    await first.close();
    await second.close();
  });

  test("virtualizes a large directory and catches up after the tab was hidden", async () => {
    const page = await browser.open(server.clientUrl, "#/keys/many");
    await page.clock.install();
    await page.getByText("Key not found.").waitFor();
    await setHidden(page, true);
    await page.clock.fastForward(10_000);
    await expect.poll(watchers, { timeout: 20_000 }).toBe(0);
    await keys.fill("/many", MANY);
    await keys.remove("/seen");
    await setHidden(page, false);

    await page.getByText("1,500 entries").waitFor();
    await page.getByRole("treeitem", { name: "seen" }).waitFor({ state: "detached" });
    const tree = page.getByRole("tree");
    await tree.focus();
    await page.keyboard.press("End");
    await page.getByRole("treeitem", { name: "01499" }).waitFor();
    expect(await page.getByRole("treeitem").count()).toBeLessThan(100);

    await keys.put("/many/01500", "live");
    await page.getByText("1,501 entries").waitFor();
    await page.close();
  });

  test("reports cluster health as members fail and recover", async () => {
    const page = await browser.open(server.clientUrl, "#/cluster");
    const verdict = (text: string | RegExp): Promise<void> =>
      page.getByRole("main").getByText(text).first().waitFor();
    await verdict("Healthy: 3 of 3 members");
    const [, second, third] = cluster.members as [Member, Member, Member];

    third.process.signal("SIGSTOP"); // accepts connections but never responds
    await verdict("m3 is unreachable");
    await verdict("One more failure loses quorum.");
    await second.crash();
    await verdict("m2 and m3 are unreachable");
    await verdict("No quorum: writes fail until 2 of 3 members are connected and save them.");
    await page.getByText("1/3 no leader").waitFor();

    third.process.signal("SIGCONT");
    await verdict("m2 is unreachable");
    await second.start();
    await verdict("Healthy: 3 of 3 members");
    expect(browser.complaints).toEqual([]);
  });
});
