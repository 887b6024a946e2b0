// Tests the diff and the revert of a change on the Changes page.

import type { Locator, Page } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { startSingle, type Member } from "../../../../testing/harness/member.ts";
import { Browser, findBrowser } from "../harness/browser.ts";
import { Keys } from "../harness/keys.ts";

const path = findBrowser();

describe.skipIf(path === null)("console revert", () => {
  let server: Member;
  let browser: Browser;
  let keys: Keys;
  let page: Page;
  let dialog: Locator;

  const call = async (route: string, method: string, body?: object): Promise<Record<string, unknown>> => {
    const response = await fetch(`${server.clientUrl}${route}`, { method, body: JSON.stringify(body) });
    expect(response.ok).toBe(true);
    return response.json().catch(() => ({}));
  };
  const read = async (key: string): Promise<unknown> =>
    ((await call("/kv/txn", "POST", { reads: [{ key }] }))["reads"] as unknown[])[0];
  const button = (name: string): Locator => dialog.getByRole("button", { name });

  async function open(name: string, kind: string): Promise<void> {
    const row = page.locator(`li.${kind}`).filter({ has: page.getByRole("link", { name, exact: true }) });
    await row.getByRole("button", { name: "Details" }).click();
  }

  async function revert(): Promise<void> {
    await button("Revert").click();
    await dialog.waitFor({ state: "detached" });
  }

  async function expectRejection(message: string): Promise<void> {
    await button("Revert").click();
    await dialog.getByText(message).waitFor();
    await button("Cancel").click();
  }

  async function expectNoRevert(message: string): Promise<void> {
    await dialog.getByText(message).waitFor();
    expect(await button("Revert").count()).toBe(0);
    await button("Close").click();
  }

  beforeAll(async () => {
    server = await startSingle(["--feature-level=1"]);
    keys = new Keys(server.clientUrl);
    browser = await Browser.start(path ?? "");
    page = await browser.open(server.clientUrl, "#/changes");
    dialog = page.getByRole("dialog");
    await page.getByRole("status").getByText("live").waitFor();
  });
  afterAll(async () => {
    await browser?.[Symbol.asyncDispose]();
    await server?.[Symbol.asyncDispose]();
  });

  test("shows the diff, and reverts an update, a deletion and a creation", async () => {
    await keys.put("/app", "host: a\nport: 80\n<b>tls</b>: on");
    await keys.put("/app", "host: a\nport: 8080\n<b>tls</b>: on");
    await open("app", "changed");
    expect(await dialog.locator(".patch p").allTextContents()).toEqual([
      " host: a",
      "-port: 80",
      "+port: 8080",
      " <b>tls</b>: on",
    ]);
    await revert();
    expect(await read("/app")).toMatchObject({ value: "host: a\nport: 80\n<b>tls</b>: on" });

    await keys.putBytes("/app", Uint8Array.of(0xff, 0));
    await keys.remove("/app");
    await open("app", "deleted");
    await revert();
    expect(await read("/app")).toMatchObject({ valueBase64: "/wA=" });

    await open("app", "created");
    await revert();
    expect(await read("/app")).toBeNull();
    expect(browser.complaints).toEqual([]);
  });

  test("writes nothing if the key changes after the dialog opens, or just before the write", async () => {
    await keys.put("/raced", "1");
    await keys.put("/raced", "2");
    await open("raced", "changed");
    await keys.put("/raced", "3");
    await expectRejection("Another client has changed this key");

    await page.route("**/v2/keys/raced", (route) => keys.put("/raced", "4").then(() => route.continue()), {
      times: 1,
    });
    await open("raced", "changed");
    await expectRejection("Another client has changed this key");
    expect(await read("/raced")).toMatchObject({ value: "4" });
  });

  test("restores a long value whole, or not at all if the server no longer has it", async () => {
    const value = `${"x".repeat(30_000)}\r\nend\n`;
    await keys.put("/long", value);
    await keys.remove("/long");
    const gap = { contentType: "text/event-stream", body: 'event: gap\ndata: {"from":1,"through":99}\n\n' };
    await page.route(/\/kv\/watch/, (route) => route.fulfill(gap), { times: 1 });
    await open("long", "deleted");
    await expectNoRevert("no longer has the values");

    await open("long", "deleted");
    await revert();
    expect(await read("/long")).toMatchObject({ value });
  });

  test("never makes a key with a TTL or a lease permanent", async () => {
    await keys.put("/ttl", "1", { ttl: "600" });
    await keys.put("/ttl", "2");
    await open("ttl", "changed");
    await revert();
    expect(await read("/ttl")).toMatchObject({ value: "1", ttl: expect.any(Number) });

    const { id: lease } = await call("/kv/leases", "POST", { ttl: 600 });
    await call("/kv/txn", "POST", { writes: [{ op: "set", key: "/leased", value: "1", lease }] });
    await keys.remove("/leased");
    await open("leased", "deleted");
    await revert();
    expect(await read("/leased")).toMatchObject({ value: "1", lease });
    await keys.put("/leased", "2");
    await call(`/kv/leases/${String(lease)}`, "DELETE");
    await open("leased", "changed");
    await expectRejection("lease has expired");

    await keys.put("/brief", "1", { ttl: "1" });
    await open("brief", "expired");
    await expectNoRevert("An expiry cannot be reverted");
  });

  test("finds a key's history after thousands of heartbeats, and pages to older changes", async () => {
    for (const value of ["green", "MISTAKE"]) await keys.put("/config/color", value);
    for (let beat = 0; beat < 20; beat++) {
      const writes = Array.from({ length: 125 }, (_, at) => ({
        op: "set",
        key: `/beats/${beat % 2}/${at}`,
        value: "up",
      }));
      await call("/kv/txn", "POST", { writes });
    }
    const later = await browser.open(server.clientUrl, "#/changes");
    await later.getByRole("button", { name: "Show older changes" }).click();
    await later.getByRole("link", { name: "config/color" }).click();
    await later.getByRole("link", { name: "History" }).click();
    await later.getByText("There are no earlier changes.").waitFor();
    await keys.put("/config/color", "blue");

    await later.getByText("blue").waitFor();
    expect(await later.locator(".after code").allTextContents()).toEqual(["blue", "MISTAKE", "green"]);
    await later.close();
  });

  test.each([
    ["a read-only console", { isReadOnly: true }],
    ["a user without write permission", { write: ["/other/*"] }],
  ])("shows %s only the diff", async (name, identity) => {
    await keys.put("/viewed", name);
    await page.route("**/ui/api/me", async (route) =>
      route.fulfill({ json: { ...(await (await route.fetch()).json()), ...identity } }),
    );
    await page.reload();
    await page
      .getByRole("listitem")
      .filter({ hasText: name.slice(2) })
      .getByRole("button")
      .click();
    await expectNoRevert(name);
  });
});
