// Tests the console on a member that prefers HTTP/2.

import { expect, test } from "vitest";
import { kvctl } from "../../../../testing/harness/kvctl.ts";
import { newMember } from "../../../../testing/harness/member.ts";
import { startWithTls } from "../../../../testing/harness/tls-member.ts";
import { Browser, findBrowser } from "../harness/browser.ts";

const path = findBrowser();

test.skipIf(path === null)("loads, follows and edits a key over HTTP/2", async () => {
  await using member = await newMember("a");
  const { url, ca } = await startWithTls(member, ["--replace-etcd3"]);
  const run = (...args: string[]) => kvctl([{ clientUrl: url }], "--ca-file", ca, ...args);
  await run("set", "/a", "first");
  await using browser = await Browser.start(path ?? "", ["--ignore-certificate-errors"]);

  const page = await browser.open(url, "#/keys/a");
  const value = page.getByRole("region", { name: "Value" });
  await value.getByText("first").waitFor();
  await page.getByRole("status").getByText("live").waitFor();
  await run("set", "/a", "second");
  await value.getByText("second").waitFor();
  await page.getByRole("button", { name: "Edit", exact: true }).click();
  const field = page.getByRole("textbox", { name: "Value of /a" });
  await field.fill("third");
  await field.press("Control+s");
  await page.getByRole("button", { name: "Undo", exact: true }).waitFor();

  expect(await run("get", "/a")).toBe("third\n");
  const protocols = await page.evaluate(() =>
    performance
      .getEntries()
      .flatMap((entry) => (entry instanceof PerformanceResourceTiming ? [entry.nextHopProtocol] : [])),
  );
  // An aborted request has no protocol.
  expect(new Set(protocols.filter((name) => name !== ""))).toEqual(new Set(["h2"]));
  expect(browser.complaints).toEqual([]);
});
