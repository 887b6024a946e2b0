// Checks accessibility and layout in both themes, on wide and narrow screens.

import axe from "axe-core";
import type { Page } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { startSingle, type Member } from "../../../../testing/harness/member.ts";
import { Browser, findBrowser } from "../harness/browser.ts";
import { Keys } from "../harness/keys.ts";

const path = findBrowser();

interface Violation {
  readonly id: string;
  readonly impact: string | null;
  readonly nodes: readonly { readonly html: string }[];
}

/** Returns the serious and critical accessibility violations that axe finds. */
async function faults(page: Page): Promise<readonly string[]> {
  await page.evaluate(axe.source);
  const { violations } = await page.evaluate<{ violations: readonly Violation[] }>("axe.run()");
  return violations
    .filter(({ impact }) => impact === "serious" || impact === "critical")
    .map(({ id, nodes }) => `${id}: ${nodes.map(({ html }) => html).join("\n")}`);
}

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
    for (const [colorScheme, width] of [
      ["light", 1440],
      ["dark", 390],
    ] as const) {
      await page.emulateMedia({ colorScheme, reducedMotion: "reduce" });
      await page.setViewportSize({ width, height: 800 });
      await page.getByText(text).first().waitFor();

      expect(await faults(page)).toEqual([]);
      expect(await page.evaluate("document.documentElement.scrollWidth")).toBe(width);
    }
    await page.close();
    expect(browser.complaints).toEqual([]);
  });
});
