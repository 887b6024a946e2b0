// Tests viewing and editing keys with a real browser and server.

import { cp, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Locator, Page, Request } from "playwright-core";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { startSingle, type Member } from "../../../../testing/harness/member.ts";
import { Browser, findBrowser } from "../harness/browser.ts";
import { Keys } from "../harness/keys.ts";

const path = findBrowser();

describe.skipIf(path === null)("keys in the console", () => {
  let server: Member;
  let browser: Browser;
  let keys: Keys;
  let page: Page;

  beforeAll(async () => {
    server = await startSingle();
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
  const open = async (key: string): Promise<void> => {
    page = await browser.open(server.clientUrl, `#/keys${keys.encode(key)}`);
  };
  const button = (name: string): Locator => page.getByRole("button", { name, exact: true });
  const inDialog = (name: string): Locator =>
    page.getByRole("dialog").getByRole("button", { name, exact: true });
  const field = (key: string): Locator => page.getByRole("textbox", { name: `Value of ${key}` });
  const value = (): Locator => page.getByRole("region", { name: "Value" });

  test("a link opens a key with special characters and reveals it in the tree", async () => {
    const odd = "/links/a b?#%41ü😀/<img src=x onerror=alert(1)>";
    await keys.put(odd, "<img src=x onerror=alert(2)>");
    await open(odd);

    await value().getByText("<img src=x onerror=alert(2)>").waitFor();
    const row = page.getByRole("treeitem", { name: "<img src=x onerror=alert(1)>" });
    await row.waitFor();
    expect(await row.getAttribute("aria-selected")).toBe("true");
    expect(await page.locator("main img").count()).toBe(0);
  });

  test("edits single-line JSON formatted, and preserves its layout, precision and TTL", async () => {
    const json = '{"id":12345678901234567890,"on":true}';
    await keys.put("/edit/json", json, { ttl: "600" });
    await open("/edit/json");
    await button("Edit").click();
    expect(await field("/edit/json").inputValue()).toBe('{\n  "id": 12345678901234567890,\n  "on": true\n}');
    await field("/edit/json").fill('{\n  "id": 12345678901234567890,\n  "on": false\n}');
    await field("/edit/json").press("Control+s");
    await button("Undo").waitFor();

    const saved = await keys.node("/edit/json");
    expect(saved.value).toBe('{"id":12345678901234567890,"on":false}');
    expect(saved.ttl).toBeGreaterThan(500);

    await button("Undo").click();
    await page.getByText("Undone.").waitFor();
    expect(await keys.node("/edit/json")).toMatchObject({ value: json, ttl: expect.any(Number) });
  });

  test("preserves line endings", async () => {
    await keys.put("/edit/lines", "a\r\nb\r\n");
    await open("/edit/lines");
    await button("Edit").click();
    await field("/edit/lines").fill("a\nc\n");
    await button("Save").click();
    await button("Undo").waitFor();

    expect((await keys.node("/edit/lines")).value).toBe("a\r\nc\r\n");
  });

  test("Tab indents instead of moving the focus to Save", async () => {
    await keys.put("/edit/yaml", "web:\n  port: 80\n");
    await open("/edit/yaml");
    await button("Edit").click();
    await field("/edit/yaml").press("Control+End");
    await page.keyboard.type("db:\n");
    await page.keyboard.press("Tab");
    await page.keyboard.type("port: 5432\n");
    expect(await field("/edit/yaml").inputValue()).toBe("web:\n  port: 80\ndb:\n  port: 5432\n");
    expect((await keys.node("/edit/yaml")).value).toBe("web:\n  port: 80\n");

    await page.keyboard.press("Shift+Tab");
    expect(await field("/edit/yaml").evaluate((element) => element === document.activeElement)).toBe(false);
    await field("/edit/yaml").press("Control+s");
    await button("Undo").waitFor();
  });

  test("a concurrent change blocks the save until the draft is discarded or overwrites it", async () => {
    await keys.put("/edit/both", "old");
    await open("/edit/both");
    await button("Edit").click();
    await field("/edit/both").fill("mine");
    await keys.put("/edit/both", "theirs");
    await page.getByText("This key was changed while you were editing.").waitFor();
    expect(await field("/edit/both").inputValue()).toBe("mine");
    expect(await button("Save").isDisabled()).toBe(true);
    await button("Discard my draft").click();
    await value().getByText("theirs", { exact: true }).waitFor();

    await button("Edit").click();
    await field("/edit/both").fill("mine again");
    await keys.put("/edit/both", "theirs again");
    await button("Overwrite").click();
    await value().getByText("mine again").waitFor();
    expect((await keys.node("/edit/both")).value).toBe("mine again");
  });

  test("shows a conflicting change at the end of a long value", async () => {
    const beginning = `${"line\n".repeat(1_000)}timeout=`;
    await keys.put("/edit/long", `${beginning}10`);
    await open("/edit/long");
    await button("Edit").click();
    await field("/edit/long").fill("mine");
    await keys.put("/edit/long", `${beginning}95`);
    const alert = page.getByRole("alert");
    await alert.locator("mark", { hasText: "95" }).waitFor();

    expect(await alert.locator("pre").textContent()).toBe(`${beginning}95`);
  });

  test("a TTL refresh is not a conflict", async () => {
    await keys.put("/edit/renewed", "old", { ttl: "100" });
    await open("/edit/renewed");
    await button("Edit").click();
    await field("/edit/renewed").fill("mine");
    await keys.renew("/edit/renewed", 900);
    await button("Save").click();
    await value().getByText("mine").waitFor();

    expect((await keys.node("/edit/renewed")).ttl).toBeGreaterThan(500);
  });

  test("keeps a TTL that another client sets during the edit", async () => {
    await keys.put("/edit/timed", "old");
    await open("/edit/timed");
    await button("Edit").click();
    await field("/edit/timed").fill("mine");
    expect(await page.getByLabel("Expires").inputValue()).toBe("never");
    await keys.put("/edit/timed", "old", { ttl: "900" });
    await expect.poll(() => page.getByLabel("Expires").inputValue(), { timeout: 20_000 }).toBe("keep");
    await button("Save").click();
    await value().getByText("mine").waitFor();

    expect((await keys.node("/edit/timed")).ttl).toBeGreaterThan(500);
  });

  test("deletes a key whose TTL is being refreshed, and undoes the deletion", async () => {
    await keys.put("/edit/alive", "up", { ttl: "100" });
    await open("/edit/alive");
    await value().waitFor();
    await keys.renew("/edit/alive", 900);
    await button("Delete").click();
    await keys.renew("/edit/alive", 900);
    await inDialog("Delete").click();
    await page.getByText("Deleted alive.").waitFor();
    await expect(keys.node("/edit/alive")).rejects.toThrow("404");
    await button("Undo").click();
    await page.getByText("Undone.").waitFor();

    const { value: text, ttl } = await keys.node("/edit/alive");
    expect([text, (ttl ?? 0) > 500]).toEqual(["up", true]);
  });

  test("the delete dialog does not carry over to the next key", async () => {
    await keys.put("/asked/a", "1");
    await keys.put("/asked/b", "another");
    await open("/asked/a");
    await button("Delete").click();
    await page.getByRole("dialog").waitFor();
    await keys.remove("/asked/a");
    await page.getByText("This key was deleted.").waitFor();
    await page.getByRole("treeitem", { name: "b", exact: true }).click();
    await value().getByText("another").waitFor();

    expect(await page.getByRole("dialog").count()).toBe(0);
  });

  test("requires a new TTL to recreate a key that expired during the edit", async () => {
    await keys.put("/edit/over", "old", { ttl: "100" });
    await open("/edit/over");
    await page.clock.install();
    await button("Edit").click();
    await field("/edit/over").fill("mine");
    await keys.renew("/edit/over", 1);
    await page.clock.fastForward(101_000);
    await button("Recreate key").click();
    await page.getByText("Choose a new expiry.").waitFor();
    await page.getByLabel("Expires").selectOption("never");
    await button("Recreate key").click();
    await value().getByText("mine").waitFor();

    expect((await keys.node("/edit/over")).ttl).toBeUndefined();
  });

  test("a save that loses a race overwrites nothing", async () => {
    await keys.put("/edit/late", "old");
    await open("/edit/late");
    await button("Edit").click();
    await field("/edit/late").fill("mine");
    // Another client writes after the page's last event and before its save.
    const held = Promise.withResolvers<void>();
    await page.route(/\/v2\/keys\/edit\/late\?/, async (route) => {
      if (route.request().method() === "PUT") await keys.put("/edit/late", "theirs");
      held.resolve();
      await route.continue();
    });
    await button("Save").click();
    await held.promise;
    await button("Overwrite").waitFor();
    expect((await keys.node("/edit/late")).value).toBe("theirs");
  });

  test("a draft survives a server crash and can be saved afterwards", async () => {
    await keys.put("/edit/kept", "old");
    await open("/edit/kept");
    await button("Edit").click();
    await field("/edit/kept").fill("mine");
    await server.crash();
    await button("Save").click();
    await page.getByRole("alert").getByText("The server is not responding.").waitFor();
    await server.start();
    await page.getByRole("status").getByText("live").waitFor();
    await button("Save").click();
    await value().getByText("mine").waitFor();

    expect((await keys.node("/edit/kept")).value).toBe("mine");
  });

  test("retries failed reads after the server restarts", async () => {
    await keys.put("/away/a", "1");
    await open("");
    await page.getByRole("treeitem", { name: "away" }).waitFor();
    await page.getByRole("status").getByText("live").waitFor();
    await server.crash();
    await page.getByRole("treeitem", { name: "away" }).click();
    await page.getByText("Failed to read this directory").waitFor();
    await server.start();

    await page.getByRole("treeitem", { name: "a", exact: true }).waitFor();
    await page.getByText("1 entry").waitFor();
  });

  test("a draft stays editable when a proxy's login page responds to the save", async () => {
    await keys.put("/edit/proxied", "old");
    await open("/edit/proxied");
    await button("Edit").click();
    await field("/edit/proxied").fill("mine");
    const itsUrl = /\/v2\/keys\/edit\/proxied\?/;
    await page.route(itsUrl, (route) => route.fulfill({ contentType: "text/html", body: "<h1>Log in</h1>" }));
    await button("Save").click();
    await page.getByRole("alert").getByText("The response did not come from kvd.").waitFor();
    await page.unroute(itsUrl);
    await button("Save").click();
    await value().getByText("mine").waitFor();

    expect((await keys.node("/edit/proxied")).value).toBe("mine");
  });

  test("reloads after the server is restored from a backup", async () => {
    await keys.put("/back/a", "old");
    const backup = join(server.dir, "backup");
    await server.process.kill("SIGTERM");
    await cp(server.dataDir, backup, { recursive: true });
    await server.start();
    await keys.put("/back/a", "new");
    for (let at = 0; at < 20; at++) await keys.put(`/back/later${at}`, "new");
    await open("/back/a");
    await page.getByRole("treeitem", { name: "later9" }).waitFor();
    await value().getByText("new").waitFor();

    await server.crash();
    await rm(server.dataDir, { recursive: true });
    await cp(backup, server.dataDir, { recursive: true });
    await server.start();

    await value().getByText("old").waitFor();
    await page.getByRole("treeitem", { name: "later9" }).waitFor({ state: "detached" });
    await keys.put("/back/a", "newer");
    await value().getByText("newer").waitFor();
  });

  test("recreates a key that was deleted during the edit", async () => {
    await keys.put("/edit/gone", "old");
    await open("/edit/gone");
    await button("Edit").click();
    await field("/edit/gone").fill("mine");
    await keys.remove("/edit/gone");
    await button("Recreate key").click();
    await value().getByText("mine").waitFor();

    expect((await keys.node("/edit/gone")).value).toBe("mine");
  });

  test("saves and deletes a key whose name is not valid UTF-8", async () => {
    const key = "/latin1/caf\udce9";
    await keys.put(key, "old");
    await open(key);
    await button("Edit").click();
    await field("/latin1/caf").fill("mine");
    await button("Save").click();
    await button("Undo").waitFor();
    expect((await keys.node(key)).value).toBe("mine");

    await button("Delete").click();
    await inDialog("Delete").click();
    await page.getByText("Deleted caf").waitFor();
    await expect(keys.node(key)).rejects.toThrow("404");
  });

  test("a binary value cannot be edited and downloads unchanged", async () => {
    await keys.putBytes("/bytes/file", new Uint8Array([255, 0, 10, 65]));
    await open("/bytes/file");
    const download = page.waitForEvent("download");
    await button("Download").click();

    expect(await readFile(await (await download).path())).toEqual(Buffer.from([255, 0, 10, 65]));
    expect(await button("Edit").count()).toBe(0);
  });

  test("searches names and values using only the keyboard", async () => {
    await keys.put("/find/needle", "1");
    await keys.put("/find/other", "a needle in it");
    await open("");
    await page.getByRole("tree").waitFor();
    await page.keyboard.press("/");
    await page.keyboard.type("needle");
    await page.getByText("2 found.").waitFor();
    await page.keyboard.press("ArrowDown");
    await page.keyboard.press("Enter");
    await value().getByText("a needle in it").waitFor();

    await page.getByRole("tree").focus();
    await page.keyboard.press("ArrowUp");
    await page.keyboard.press("Enter");
    await page.getByRole("heading", { name: "needle" }).waitFor();
    await value().waitFor();
    await page.keyboard.press("e");
    await page.keyboard.press("Control+a");
    await page.keyboard.type("2");
    await page.keyboard.press("Control+s");
    await value().getByText("2").waitFor();
    expect((await keys.node("/find/needle")).value).toBe("2");
  });

  test("a dialog or editor takes the focus immediately", async () => {
    await keys.put("/fast", "1");
    await open("/fast");
    await value().waitFor();

    // Ten microtasks run before any paint or key event.
    const isAsked = await button("Delete").evaluate(async (element) => {
      element.dispatchEvent(new MouseEvent("click", { bubbles: true }));
      for (let step = 0; step < 10; step++) await Promise.resolve();
      return document.querySelector("dialog")?.contains(document.activeElement);
    });
    await inDialog("Cancel").click();
    const focused = await page.evaluate(async () => {
      document.body.dispatchEvent(new KeyboardEvent("keydown", { key: "e", bubbles: true }));
      for (let step = 0; step < 10; step++) await Promise.resolve();
      return document.activeElement?.getAttribute("aria-label");
    });

    expect([isAsked, focused]).toEqual([true, "Value of /fast"]);
  });

  test("Escape closes a dialog unless it contains typed text", async () => {
    await open("");
    await button("New key").click();
    await page.keyboard.press("Escape");
    await page.getByRole("dialog").waitFor({ state: "detached" });
    await button("New key").click();
    await page.getByRole("textbox", { name: "Value" }).fill("many\nlines");
    for (let time = 0; time < 3; time++) await page.keyboard.press("Escape");

    expect(await page.getByRole("textbox", { name: "Value" }).inputValue()).toBe("many\nlines");
  });

  test("creates a key with a TTL and rejects an existing name", async () => {
    await keys.put("/new/taken", "1");
    await open("/new");
    await button("New key").click();
    await page.getByLabel("Name").fill("taken");
    await inDialog("Create").click();
    await page.getByText("A key with this name already exists.").waitFor();
    await page.getByLabel("Name").fill("short");
    await page.getByLabel("TTL (seconds)").fill("2");
    await inDialog("Create").click();

    await page.getByText(/This key has expired|Key not found/).waitFor();
    expect((await keys.node("/new/taken")).value).toBe("1");
  });

  test("trims a new key's name and disables autocapitalization of its value", async () => {
    await keys.put("/pasted/other", "1");
    await open("/pasted");
    await button("New key").click();
    await page.getByLabel("Name").fill(" db ");
    const text = page.getByRole("dialog").locator("textarea");
    expect(await text.getAttribute("autocapitalize")).toBe("none");
    await text.fill("true");
    await inDialog("Create").click();
    await value().getByText("true").waitFor();
    expect((await keys.node("/pasted/db")).value).toBe("true");

    await button("Edit").click();
    expect(await field("/pasted/db").getAttribute("autocapitalize")).toBe("none");
  });

  test("deleting a directory shows its key count and requires typing its name", async () => {
    for (const name of ["a", "b", "sub/c"]) await keys.put(`/old/${name}`, "1");
    await open("/old");
    await button("Delete").click();
    await page.getByText("3 keys in 1 subdirectory").waitFor();
    expect(await inDialog("Delete").isDisabled()).toBe(true);
    await keys.put("/old/new", "1");
    await page.getByLabel("Type old to confirm").fill("old");
    await inDialog("Delete").click();
    await page.getByText("The directory's contents have changed.").waitFor();
    await inDialog("Delete").click();

    await page.getByText("Deleted old and its contents.").waitFor();
    await expect(keys.node("/old")).rejects.toThrow("404");
  });

  test("cancelling while the count is pending keeps the directory", async () => {
    await keys.put("/spared/a", "1");
    await open("/spared");
    await button("Delete").click();
    await page.getByText("1 key", { exact: true }).waitFor();
    const asked = Promise.withResolvers<void>();
    const late = Promise.withResolvers<void>();
    await page.route("**/ui/api/count/**", async (route) => {
      asked.resolve();
      await late.promise;
      await route.continue();
    });
    await page.getByLabel("Type spared to confirm").fill("spared");
    await inDialog("Delete").click();
    await asked.promise;
    await inDialog("Cancel").click();
    await page.getByRole("dialog").waitFor({ state: "detached" });
    const answered = page.waitForResponse("**/ui/api/count/**");
    // Chromium may report a body that was read as a stream to its end as aborted.
    const ended = new Promise((resolve) => {
      const onEnd = (request: Request): void => void (request.url().includes("/count/") && resolve(null));
      page.on("requestfinished", onEnd).on("requestfailed", onEnd);
    });
    late.resolve();
    expect((await answered).status()).toBe(200);
    await ended;
    // This request is ordered after anything the page did with that response.
    await page.evaluate(async () => (await fetch("api/me")).text());

    expect((await keys.node("/spared/a")).value).toBe("1");
  });

  test("asks for a reload after a server upgrade", async () => {
    await open("");
    await page.getByRole("tree").waitFor();
    await page.route("**/ui/api/**", async (route) => {
      const response = await route.fetch();
      await route.fulfill({ response, headers: { ...response.headers(), "x-kv-console": "another build" } });
    });

    await page.getByText("The server was upgraded.").waitFor();
  });

  test("imports an export into another directory after a preview", async () => {
    await keys.put("/from/same", "1");
    await keys.put("/from/sub/changed", "new");
    await open("/from");
    const download = page.waitForEvent("download");
    await button("Export").click();
    const file = join(server.dir, "export.jsonl");
    await writeFile(file, await readFile(await (await download).path()));
    await page.close();

    await keys.put("/to/same", "1");
    await keys.put("/to/sub/changed", "old");
    await open("/to");
    const chooser = page.waitForEvent("filechooser");
    await button("Import").click();
    await (await chooser).setFiles(file);
    await page.getByText("0 new entries, 1 changed value, 3 entries unchanged.").waitFor();
    await inDialog("Import").click();
    await page.getByText("Imported 1 entry.").waitFor();
    expect((await keys.node("/to/sub/changed")).value).toBe("new");
  });

  test("an import compares hidden keys like any others", async () => {
    await keys.put("/hiding/_lock", "theirs");
    await keys.put("/hiding/_value", "not a directory");
    const file = join(server.dir, "hidden.jsonl");
    const lines = ["/_lock", "/_new", "/_value/below", "/seen"].map((key) => ({ key, value: "mine" }));
    await writeFile(file, lines.map((line) => `${JSON.stringify(line)}\n`).join(""));
    await open("/hiding");
    const chooser = page.waitForEvent("filechooser");
    await button("Import").click();
    await (await chooser).setFiles(file);
    await page.getByText("2 new entries, 1 changed value, 0 entries unchanged.").waitFor();
    await page.getByText("Skipped because a directory conflicts with a value: /hiding/_value").waitFor();
    await inDialog("Import").click();

    await page.getByText("Imported 3 entries.").waitFor();
    expect((await keys.node("/hiding/_lock")).value).toBe("mine");
    expect((await keys.node("/hiding/_value")).value).toBe("not a directory");
    expect((await keys.node("/hiding/_new")).value).toBe("mine");
  });
});
