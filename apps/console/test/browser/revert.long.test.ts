// Tests the diff and the revert of a change on the Changes page.

import type { Locator, Page } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { startSingle, type Member } from "../../../../testing/harness/member.ts";
import { expectAccessible } from "../harness/appearance.ts";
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

  const setAll = (values: Readonly<Record<string, string>>) =>
    call("/kv/txn", "POST", {
      writes: Object.entries(values).map(([key, value]) => ({ op: "set", key, value })),
    });
  const valuesOf = async (...names: string[]) =>
    Promise.all(names.map(async (key) => ((await read(key)) as { value: string } | null)?.value));

  beforeAll(async () => {
    server = await startSingle(["--feature-level=3"]);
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
    await button("Revert").waitFor();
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
    await button("Revert").waitFor();
    await keys.put("/raced", "3");
    await expectRejection("has changed since this dialog read it");

    await page.locator("li.changed").filter({ hasText: "raced" }).getByText("3×").waitFor();
    await page.route(/\/v2\/keys\/raced\?/, (route) => keys.put("/raced", "4").then(() => route.continue()), {
      times: 1,
    });
    await open("raced", "changed");
    await expectRejection("has changed since this dialog read it");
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
    await dialog.getByText("is restored with its lease").waitFor();
    await expectRejection("lease has expired");

    await keys.put("/brief", "1", { ttl: "1" });
    await open("brief", "expired");
    await expectNoRevert("An expiry cannot be reverted");
  });

  test("reverts a whole transaction from a page that shows one of its keys, or writes nothing", async () => {
    await setAll({ "/shop/price": "12", "/bank/currency": "EUR", "/bank/old": "x" });
    const writes = [
      { op: "set", key: "/bank/currency", value: "JPY" },
      { op: "set", key: "/shop/price", value: "1900" },
      { op: "set", key: "/bank/new", value: "y" },
      { op: "delete", key: "/bank/old" },
    ];
    const state = () => valuesOf(...writes.map(({ key }) => key));
    await call("/kv/txn", "POST", { writes });
    await page.goto(`${server.clientUrl}/ui/#/changes/shop`);
    await page.getByRole("link", { name: "price", exact: true }).waitFor();
    await open("price", "changed");
    await button("Revert 4 keys").waitFor();
    await expectAccessible(page);

    await page.route("**/kv/txn", (route) => keys.put("/bank/old", "z").then(() => route.continue()), {
      times: 1,
    });
    await button("Revert 4 keys").click();
    await dialog.getByText("Nothing was written").first().waitFor();
    expect(await state()).toEqual(["JPY", "1900", "y", "z"]);

    await button("Restore 4 keys").click();
    await dialog.waitFor({ state: "detached" });
    expect(await state()).toEqual(["EUR", "12", undefined, "x"]);
    await page.goto(`${server.clientUrl}/ui/#/changes`);
  });

  test.each([
    ["hidden", { "/hidden/_version": "2" }, "are hidden"],
    ["leased", null, "more than 128 keys"],
  ])(
    "names kvctl undo for a change with %s keys that it cannot revert whole",
    async (name, others, reason) => {
      const key = `/${name}-group/a`;
      await keys.put(key, "1");
      if (others === null) {
        const { id: lease } = await call("/kv/leases", "POST", { ttl: 600 });
        const names = Array.from({ length: 128 }, (_, at) => `/_leased/${at}`);
        for (const part of [names, [key]])
          await call("/kv/txn", "POST", {
            writes: part.map((one) => ({ op: "set", key: one, value: "2", lease })),
          });
        await call(`/kv/leases/${String(lease)}`, "DELETE");
      } else await setAll({ ...others, [key]: "2" });
      await open(key.slice(1), others === null ? "deleted" : "changed");
      await dialog.getByText(/^kvctl undo --change \d+$/).waitFor();
      await expectNoRevert(reason);
    },
  );

  test("reverts one key of a transaction only on request, if the user may not write the others", async () => {
    await setAll({ "/team/a/x": "1", "/team/b/x": "1" });
    await setAll({ "/team/a/x": "2", "/team/b/x": "2" });
    const limited = await browser.context.newPage();
    const json = { ...(await (await fetch(`${server.clientUrl}/ui/api/me`)).json()), write: ["/team/a/*"] };
    await limited.route("**/ui/api/me", (route) => route.fulfill({ json }));
    await limited.goto(`${server.clientUrl}/ui/#/changes/team/a`);
    await limited.getByRole("button", { name: "Details" }).click();
    await limited.getByText(/^kvctl undo --change \d+$/).waitFor();
    expect(await limited.getByRole("button", { name: "Revert" }).count()).toBe(0);

    await limited.getByLabel("Write only /team/a/x").check();
    await limited.getByRole("button", { name: "Revert" }).click();
    await limited.getByText("Saved x.").waitFor();
    expect(await valuesOf("/team/a/x", "/team/b/x")).toEqual(["1", "2"]);
    await limited.close();
  });

  test("restores either version of an older change, and shows the current one", async () => {
    for (const value of ["good", "bad", "worse"]) await keys.put("/versions", value);
    await page.goto(`${server.clientUrl}/ui/#/changes/versions`);
    await page.getByText("There are no earlier changes.").waitFor();
    for (const [side, rowCount, lines] of [
      ["before", 3, ["-worse", "+good"]],
      ["after", 4, ["-good", "+bad"]],
    ] as const) {
      // A row that arrives during a click moves the button away.
      await expect.poll(() => page.locator("li.change").count(), { timeout: 30_000 }).toBe(rowCount);
      await page.locator("li.changed").last().getByRole("button").click();
      await dialog.getByLabel(`${side} this change`).check();
      const diff = dialog.getByRole("region", { name: "Diff from the current version" });
      expect(await diff.locator("p").allTextContents()).toEqual(lines);
      await button("Restore").click();
      await dialog.waitFor({ state: "detached" });
      expect(await valuesOf("/versions")).toEqual([lines[1].slice(1)]);
    }
    await page.goto(`${server.clientUrl}/ui/#/changes`);
  });

  test("shows a gap between the changes around it", async () => {
    const indexes = [];
    for (const value of ["old", "large", "new"])
      indexes.push((await keys.put("/gapped", value)).modifiedIndex);
    const frames = indexes.map((index, at) => {
      const events = [
        { action: "set", node: { key: "/gapped", value: "v", createdIndex: index, modifiedIndex: index } },
      ];
      const [type, data] =
        at === 1 ? ["gap", { from: index, through: index }] : ["changes", { index, events }];
      return `event: ${type}\ndata: ${JSON.stringify(data)}\n\n`;
    });
    const body = `${frames.join("")}event: progress\ndata: {"index":1000000}\n\n`;
    const gapped = await browser.context.newPage();
    await gapped.route(/watch\?key=%2Fgapped/, (route) =>
      route.fulfill({ contentType: "text/event-stream", body }),
    );
    await gapped.goto(`${server.clientUrl}/ui/#/changes/gapped`);
    await gapped.getByText("There are no earlier changes.").waitFor();

    expect(await gapped.locator(".changes li").allTextContents()).toEqual([
      expect.stringContaining(`index ${indexes[2]}`),
      `The server no longer has the change at index ${indexes[1]}.`,
      expect.stringContaining(`index ${indexes[0]}`),
    ]);
    await gapped.close();
  });

  test("marks outer whitespace in names, values and diffs, and copies the real text", async () => {
    const value = "\t\u00a0on \r\n";
    for (const text of ["on", value]) await keys.put("/spaced/ a", text);
    const spaced = await browser.open(server.clientUrl, "#/keys/spaced/%20a");
    const marksIn = async (selector: string): Promise<unknown[]> => {
      const marks = spaced.locator(`${selector} .whitespace`);
      await marks.first().waitFor();
      return Promise.all((await marks.all()).map((mark) => mark.getAttribute("data-marks")));
    };
    expect([await marksIn(".path"), await marksIn(".tree"), await marksIn(".value")]).toEqual([
      ["·"],
      ["·"],
      ["→°", "·←↵"],
    ]);
    await spaced.locator(".value pre").selectText();
    await spaced.keyboard.press("ControlOrMeta+c");
    await browser.context.grantPermissions(["clipboard-read"]);
    expect(await spaced.evaluate("navigator.clipboard.readText()")).toBe(value);

    await spaced.getByRole("link", { name: "History" }).click();
    expect(await marksIn("li.changed .after")).toEqual(["→°", "·←↵"]);
    await spaced.locator("li.changed").getByRole("button").click();
    expect(await marksIn(".patch .after")).toEqual(["→°", "·←↵"]);
    await spaced.close();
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
    expect(await later.locator(".index").first().textContent()).toMatch(/^index \d{4}$/);
    await later.close();
  });

  test.each([
    ["a read-only console", { isReadOnly: true }],
    ["a user without write permission", { write: ["/other/*"] }],
  ])("shows %s only the diff", async (name, identity) => {
    await keys.put("/viewed", name);
    const json = { ...(await (await fetch(`${server.clientUrl}/ui/api/me`)).json()), ...identity };
    await page.route("**/ui/api/me", (route) => route.fulfill({ json }));
    await page.reload();
    await page
      .getByRole("listitem")
      .filter({ hasText: name.slice(2) })
      .getByRole("button")
      .click();
    await expectNoRevert(name);
  });
});
