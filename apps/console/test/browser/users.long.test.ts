// Tests that the pages state the truth, and that users with few permissions, v3 keys or a phone can do their job.

import type { Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { startCluster } from "../../../../testing/harness/cluster.ts";
import { kvctl } from "../../../../testing/harness/kvctl.ts";
import { startSingle, type Member } from "../../../../testing/harness/member.ts";
import { expectAccessible } from "../harness/appearance.ts";
import { Browser, findBrowser } from "../harness/browser.ts";
import { Keys } from "../harness/keys.ts";

const path = findBrowser();

describe.skipIf(path === null)("console for every user", () => {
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
  const button = (name: string) => page.getByRole("button", { name, exact: true });
  async function submit(action: string, fields: Readonly<Record<string, string>>): Promise<void> {
    const dialog = page.getByRole("dialog");
    for (const [label, text] of Object.entries(fields)) await dialog.getByLabel(label).fill(text);
    await dialog.getByRole("button", { name: action }).click();
  }

  test("shows a directory's TTL on it and on its keys", async () => {
    await keys.put("/session/deep/token", "v");
    await keys.put("/session", "", { dir: "true", prevExist: "true", ttl: "600" });
    page = await browser.open(server.clientUrl, "#/keys/session");
    await page.getByText(/^TTL (?:10:00|9:\d\d)$/).waitFor();

    await page.goto(`${server.clientUrl}/ui/#/keys/session/deep/token`);

    await page.getByText(/^Expires with \/session in (?:10:00|9:\d\d)$/).waitFor();
  });

  test.each([3, 250])("marks binary values in a table of %i keys, also on a phone", async (size) => {
    await keys.fill(`/table${size}`, size);
    await keys.putBytes(`/table${size}/00000`, Uint8Array.of(0xff, 0xfe));
    await keys.putBytes(`/table${size}/00001`, Uint8Array.of(0, 1, 2));
    page = await browser.open(server.clientUrl, `#/keys/table${size}`);
    const previews = async () => (await page.locator(".entries code").allTextContents()).slice(0, 3);
    await expect.poll(previews).toEqual(["(binary)", "(binary)", "v"]);
    await expectAccessible(page);

    await page.setViewportSize({ width: 390, height: 800 });
    await page.locator(".entries").getByRole("link", { name: "00002" }).click();

    await page.getByRole("region", { name: "Value" }).waitFor();
  });

  test.each(["/v3/_x", "app/_cfg/token", "/a//b"])("finds and opens the v3 key %s", async (key) => {
    const body = JSON.stringify({ key: btoa(key), value: btoa("from etcdctl") });
    await expect
      .poll(async () => (await fetch(`${server.clientUrl}/v3/kv/put`, { method: "POST", body })).status)
      .toBe(200);
    await keys.put("/a/b", "from v2");
    page = await browser.open(server.clientUrl);

    await page.getByRole("combobox").fill(key);
    await page.getByRole("option").getByText(key, { exact: true }).waitFor();
    await page.keyboard.press("Enter");

    await page.getByRole("region", { name: "Value" }).getByText("from etcdctl").waitFor();
  });

  test.each(["--readwrite", "--write"])("a user with %s on /team/* creates the first key", async (flag) => {
    await using member = await startSingle();
    await kvctl([member], "role", "add", "team");
    await kvctl([member], "role", "grant", "team", "--path", "/team/*", flag);
    await kvctl([member], "user", "add", "ann:pw");
    await kvctl([member], "user", "grant", "ann", "--roles", "team");
    await kvctl([member], "--username", "root:pw", "auth", "init");
    page = await browser.open(member.clientUrl, "#/keys/team");
    await submit("Log in", { Name: "ann", Password: "pw" });

    await button("New key").click();
    expect(await page.getByText("Key not found").count()).toBe(0);
    await submit("Create", { Name: "first", Value: "1" });

    await page.getByText("Created first.").waitFor();
    expect(await kvctl([member], "-u", "root:pw", "get", "/team/first")).toBe("1\n");
  });

  test("the Access banner warns while guests can read every key", async () => {
    await using member = await startSingle();
    await kvctl([member], "--username", "root:pw", "auth", "init");
    await kvctl([member], "-u", "root:pw", "role", "grant", "guest", "--path", "/*", "--read");
    page = await browser.open(member.clientUrl, "#/access");
    await button("Log in").click();
    await submit("Log in", { Name: "root", Password: "pw" });

    await page.locator(".verdict.warn").getByText("Guests can read every key").waitFor();
    await button("Revoke read permission on /* from guest").click();
    await page.locator(".verdict.healthy").waitFor();
  });

  test("a leader's age starts again after a lost quorum", async () => {
    await using cluster = await startCluster(2);
    const leader = await cluster.leader();
    const [follower] = cluster.others(leader) as [Member];
    page = await browser.open(leader.clientUrl, "#/cluster");
    await page.getByText("Healthy: 2 of 2").waitFor();
    const status = async (): Promise<{ role: string; leadingMs: number }> => {
      const view = await (await fetch(`${leader.clientUrl}/ui/api/cluster`)).json();
      return view.members.find(({ name }: Member) => name === leader.name).status;
    };

    await follower.crash();
    // The uncommitted entry lets only this member win the next election.
    await fetch(`${leader.clientUrl}/v2/keys/a?value=1`, { method: "PUT" });
    await expect.poll(async () => (await status()).role).not.toBe("leader");
    const restartMs = Date.now();
    await follower.start();
    await page.getByText(`Leader: ${leader.name} (for`).waitFor();

    expect((await status()).leadingMs).toBeLessThanOrEqual(Date.now() - restartMs);
  });

  test("links to the other members if the serving member dies", async () => {
    await using cluster = await startCluster(3);
    const leader = await cluster.leader();
    const [serving, other] = cluster.others(leader) as [Member, Member];
    await new Keys(leader.clientUrl).put("/a", "kept");
    page = await browser.open(serving.clientUrl, "#/keys/a");
    await page.getByRole("link", { name: `3/3 ${leader.name}` }).waitFor();

    await serving.crash();
    await page.getByRole("link", { name: other.name, exact: true }).click();

    await page.waitForURL(`${other.clientUrl}/ui/#/keys/a`);
    await page.getByRole("region", { name: "Value" }).getByText("kept").waitFor();
  });
});
