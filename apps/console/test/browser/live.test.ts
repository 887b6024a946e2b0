// What others do, seen while it happens: keys, and members that come and go.

import type { Page } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { startCluster, type TestCluster } from "../../kvd/test/harness/cluster.ts";
import type { Member } from "../../kvd/test/harness/member.ts";
import { Browser, findBrowser } from "./browser.ts";
import { Keys } from "./keys.ts";

const path = findBrowser();
/** More than the server remembers for who comes back. */
const MANY = 1_500;

/** Makes a page believe that nobody sees it, or that somebody does again. */
async function setHidden(page: Page, isHidden: boolean): Promise<void> {
  await page.evaluate((hidden) => {
    Object.defineProperty(document, "hidden", { value: hidden, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
  }, isHidden);
}

describe.skipIf(path === null)("live in the console", () => {
  let cluster: TestCluster;
  let server: Member;
  let browser: Browser;
  let keys: Keys;

  beforeAll(async () => {
    cluster = await startCluster(3);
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

  test("many tabs see the same change, more than a browser has connections", async () => {
    const pages = await Promise.all(
      Array.from({ length: 7 }, () => browser.open(server.clientUrl, "#/keys/seen")),
    );
    for (const page of pages) await page.getByRole("status").getByText("live").waitFor();
    await keys.put("/seen", "by all");

    for (const page of pages) await page.getByRole("region", { name: "Value" }).getByText("by all").waitFor();
    for (const page of pages) await page.close();
  });

  test("a tab whose worker cannot be fetched is live without it", async () => {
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

  test("a tab that comes when the others are hidden says that it is live, too", async () => {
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

  test("of many keys a few rows are in the page, the last one is a key away, and a tab that was hidden is right again", async () => {
    const page = await browser.open(server.clientUrl, "#/keys/many");
    await page.clock.install();
    await page.getByText("There is no such key.").waitFor();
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

  test("the state of the cluster is said in words, whatever becomes of its members", async () => {
    const page = await browser.open(server.clientUrl, "#/cluster");
    const verdict = (text: string | RegExp): Promise<void> =>
      page.getByRole("main").getByText(text).first().waitFor();
    await verdict("All 3 members are well");
    const [, second, third] = cluster.members as [Member, Member, Member];

    third.process.signal("SIGSTOP"); // it takes connections, and never answers
    await verdict("m3 does not answer");
    await verdict("No further member may fail.");
    await second.crash();
    await verdict("m2 and m3 do not answer");
    await verdict("No write succeeds here until 2 of 3 members reach each other.");
    await page.getByText("1/3 no leader").waitFor();

    third.process.signal("SIGCONT");
    await verdict("m2 does not answer");
    await second.start();
    await verdict("All 3 members are well");
    expect(browser.complaints).toEqual([]);
  });
});
