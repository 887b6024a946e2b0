// Tests the console's features for operators on a cluster at feature level 4.

import { readFileSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { startCluster, type TestCluster } from "../../../../testing/harness/cluster.ts";
import type { Member } from "../../../../testing/harness/member.ts";
import { Browser, findBrowser } from "../harness/browser.ts";
import { Keys } from "../harness/keys.ts";

const path = findBrowser();

describe.skipIf(path === null)("console for operators", () => {
  let cluster: TestCluster;
  let leader: Member;
  let browser: Browser;
  let keys: Keys;

  const call = async (route: string, body?: object): Promise<Record<string, unknown>> => {
    const options = body === undefined ? {} : { method: "POST", body: JSON.stringify(body) };
    return (await fetch(`${leader.clientUrl}${route}`, options)).json();
  };

  beforeAll(async () => {
    cluster = await startCluster(3, { flagsOf: () => ["--feature-level=3"] });
    leader = await cluster.leader();
    keys = new Keys(leader.clientUrl);
    browser = await Browser.start(path ?? "");
  });
  afterAll(async () => {
    await browser?.[Symbol.asyncDispose]();
    await cluster?.[Symbol.asyncDispose]();
  });

  test("opens at / and shows changes from before the page was opened", async () => {
    const { modifiedIndex } = await keys.put("/history/a", "earlier");
    const page = await browser.context.newPage();
    await page.goto(leader.clientUrl);
    await page.getByRole("link", { name: "Changes" }).click();

    await page
      .getByRole("listitem")
      .filter({ hasText: `index ${modifiedIndex}` })
      .getByText("earlier")
      .waitFor();
    await page.close();
  });

  test("masks values, also after a reload", async () => {
    await keys.put("/secret", "hunter2");
    const page = await browser.open(leader.clientUrl, "#/keys/secret");
    const value = page.getByRole("region", { name: "Value" }).getByText("hunter2");
    const masking = () =>
      value.evaluate((one) => getComputedStyle(one).getPropertyValue("-webkit-text-security"));
    await page.getByRole("button", { name: "Mask values" }).click();
    await page.reload();
    expect(await masking()).toBe("disc");

    await page.getByRole("button", { name: "Show values" }).click();
    expect(await masking()).toBe("none");
    await page.close();
  });

  test("pages through a large directory with live previews", async () => {
    await keys.fill("/large", 250);
    const page = await browser.open(leader.clientUrl, "#/keys/large");
    await page.getByText("1 to 100 of 250").waitFor();
    await page.getByRole("button", { name: "Last" }).click();
    await page.getByText("201 to 250 of 250").waitFor();
    const row = page.locator(".entries li", { hasText: "00249" });
    await row.getByText("v", { exact: true }).waitFor();
    await keys.put("/large/00249", "changed");

    await row.getByText("changed").waitFor();
    await page.close();
  });

  test("shows a key's lease and keeps it when the key is saved", async () => {
    await expect.poll(() => call("/kv/features"), { timeout: 20_000 }).toMatchObject({ level: 4 });
    const { id: lease } = await call("/kv/leases", { ttl: 600 });
    await call("/kv/txn", { writes: [{ op: "set", key: "/leased", value: "1", lease }] });
    const page = await browser.open(leader.clientUrl, "#/keys/leased");
    await page.getByText(`Lease ${String(lease)}`).waitFor();
    await page.getByRole("button", { name: "Edit" }).click();
    await page.getByRole("textbox", { name: "Value of /leased" }).fill("2");
    await page.getByRole("button", { name: "Save" }).click();
    await page.getByText("Saved leased.").waitFor();

    expect(await call("/kv/txn", { reads: [{ key: "/leased" }] })).toMatchObject({
      reads: [{ value: "2", lease }],
    });
    await page.close();
  });

  test("downloads a backup, transfers leadership and reports when a member was last seen", async () => {
    await keys.put("/saved", "in the backup");
    const page = await browser.open(leader.clientUrl, "#/cluster");
    const [download] = await Promise.all([
      page.waitForEvent("download"),
      page.getByRole("button", { name: "Download backup", exact: true }).click(),
    ]);
    expect(download.suggestedFilename()).toMatch(/^kv-.*\.backup$/);
    expect(readFileSync(await download.path(), "utf8")).toMatch(/in the backup.*"sha256"/s);

    const [next, other] = cluster.members.filter((member) => member !== leader) as [Member, Member];
    const card = (member: Member) => page.getByRole("article").filter({ hasText: member.peerUrl });
    await card(next).getByRole("button", { name: "Make leader" }).click();
    await page.getByRole("button", { name: "Transfer" }).click();
    await card(next).getByText("leader", { exact: true }).waitFor();

    await other.crash();
    await card(other)
      .getByText(/Last seen \d+ sec ago/)
      .waitFor();
    await page.getByText("Maximum follower lag (entries) –").waitFor();
    expect(browser.complaints).toEqual([]);
    await page.close();
  });
});
