// Tests the console with the keys and leases of the v3 API.

import { expect, test } from "vitest";
import { startSingle } from "../../../../testing/harness/member.ts";
import { until } from "../../../../testing/harness/until.ts";
import { Browser, findBrowser } from "../harness/browser.ts";

const path = findBrowser();
const LEASED_KEYS = 5_000;

test.skipIf(path === null)(
  "shows, edits, searches and reverts v3 keys, and lists a large lease",
  async () => {
    await using server = await startSingle(["--feature-level=3"]);
    await using browser = await Browser.start(path ?? "");
    const v3 = async (method: string, body: object): Promise<Record<string, unknown>> =>
      (
        await fetch(`${server.clientUrl}/v3/${method}`, { method: "POST", body: JSON.stringify(body) })
      ).json();
    const put = (key: string, value: string) => v3("kv/put", { key: btoa(key), value: btoa(value) });
    const read = async (key: string) => (await v3("kv/range", { key: btoa(key) }))["kvs"];
    const lease = await until("level 3", async () => (await v3("lease/grant", { TTL: 9e9 }))["ID"] ?? null);
    const page = await browser.open(server.clientUrl, "#/changes");
    const dialog = page.getByRole("dialog");
    const button = (name: string) => page.getByRole("button", { name, exact: true });
    const open = (name: string, kind: string) =>
      page
        .locator(`li.${kind}`)
        .filter({ has: page.getByRole("link", { name, exact: true }) })
        .getByRole("button", { name: "Details" })
        .click();
    await page.getByRole("status").getByText("live").waitFor();

    await put("emptied/_x", "\xff");
    await v3("kv/deleterange", { key: btoa("emptied/_x") });
    await open("~relative/emptied/~_x", "deleted");
    await button("Revert").click();
    await dialog.waitFor({ state: "detached" });
    expect(await read("emptied/_x")).toMatchObject([{ value: btoa("\xff") }]);

    await v3("kv/put", { key: btoa("app"), value: btoa("needle"), lease });
    await put("app/\xff", "needle");
    await open("~relative/app/~value", "moved");
    expect(await page.locator("li.deleted").filter({ hasText: "~relative/app" }).count()).toBe(0);
    await dialog.getByText("The key only moved here").waitFor();
    await button("Close").click();

    for (let first = 0; first < LEASED_KEYS; first += 125) {
      const keys = Array.from({ length: 125 }, (_, n) => btoa(`/events/${first + n}`));
      await v3("kv/txn", { success: keys.map((key) => ({ request_put: { key, lease } })) });
    }
    await page.goto(`${server.clientUrl}/ui/#/keys/~relative/app/~value`);
    await button("Edit").click();
    const field = page.getByRole("textbox", { name: "Value of /~relative/app/~value" });
    await field.fill("needle 2");
    await field.press("Control+s");
    await expect
      .poll(() => read("app"), { timeout: 30_000 })
      .toMatchObject([{ value: btoa("needle 2"), version: "2", lease }]);
    await field.waitFor({ state: "detached" });
    await page.keyboard.press("/");
    await page.keyboard.type("needle");
    await page.getByText("2 found.").waitFor();
    await page.keyboard.press("Escape");

    await page.goto(`${server.clientUrl}/ui/#/leases`);
    await button(`${LEASED_KEYS} more`).click();
    await dialog.getByText("The list omits 4,001 more keys.").waitFor();
    await page.goto(`${server.clientUrl}/ui/#/cluster`);
    await page.getByText("Feature level").locator("..").getByText("4", { exact: true }).waitFor();
    expect(await page.getByText("kvctl cluster upgrade").count()).toBe(0);
    expect(browser.complaints).toEqual([]);
  },
);

test.skipIf(path === null)("advises the upgrade at feature level 0, which has no v3 keys", async () => {
  await using server = await startSingle();
  await using browser = await Browser.start(path ?? "");

  const page = await browser.open(server.clientUrl, "#/cluster");

  await page.getByText("kvctl cluster upgrade").waitFor();
  expect(await page.locator(".figures").textContent()).toContain("Feature level0");
  expect(browser.complaints).toEqual([]);
});
