// Checks accessibility and layout in both themes, on wide and narrow screens.

import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { startSingle, type Member } from "../../../../testing/harness/member.ts";
import { expectAccessible } from "../harness/appearance.ts";
import { Browser, findBrowser } from "../harness/browser.ts";
import { Keys } from "../harness/keys.ts";

const path = findBrowser();

describe.skipIf(path === null)("console appearance", () => {
  let server: Member;
  let browser: Browser;

  beforeAll(async () => {
    server = await startSingle();
    browser = await Browser.start(path ?? "");
    await new Keys(server.clientUrl).put("/config/web", '{"a":[1,true,"x"]}', { ttl: "900" });
  });
  afterAll(async () => {
    await browser?.[Symbol.asyncDispose]();
    await server?.[Symbol.asyncDispose]();
  });

  test.each([
    ["#/keys/config/web", "Edit"],
    ["#/keys/config", "New key"],
    ["#/changes", "config/web"],
    ["#/cluster", "Healthy: 1 of 1 member"],
    ["#/access", "Authentication is disabled"],
  ])("%s has no serious accessibility violation in light/wide or dark/narrow mode", async (place, text) => {
    const page = await browser.open(server.clientUrl, place);
    await page.getByText(text).first().waitFor();

    await expectAccessible(page);
    await page.close();
    expect(browser.complaints).toEqual([]);
  });
});
