// Tests the console on a gateway in front of a real etcd 3.

import { Client, lock } from "@kv/client";
import { expect, test } from "vitest";
import { callV3, startEtcd, TestGateway } from "../../../../testing/harness/gateway.ts";
import { isInstalled } from "../../../../testing/harness/programs.ts";
import { Browser, findBrowser } from "../harness/browser.ts";

const path = findBrowser();
const hasEtcd = isInstalled("etcd", ["--version"]);

test.skipIf(path === null || !hasEtcd)("a gateway offers only the pages that work there", async () => {
  await using etcd = (await startEtcd())[0]!;
  await using gateway = await TestGateway.at([etcd.clientUrl]);
  const { clientUrl } = await gateway.start();
  await using client = new Client({ endpoints: [clientUrl] });
  await using browser = await Browser.start(path ?? "");
  await lock(client, "/locks/job", { ttl: 600, label: "host-a" });
  for (const address of ["10.0.0.1:80", "wrong"])
    await client.keys.set("/services/web/a", address, { ttl: 600 });
  const page = await browser.open(clientUrl, "#/keys/services/web/a");
  const links = page.getByRole("navigation", { name: "Pages" }).getByRole("link");

  await page.getByRole("region", { name: "Value" }).getByText("wrong").waitFor();
  expect(await links.allTextContents()).toEqual(["Keys", "Changes", "Services", "Locks", "Access"]);
  await page.getByRole("link", { name: "History" }).click();
  await page.locator("li.changed").getByRole("button", { name: "Details" }).click();
  await page.getByRole("button", { name: "Revert" }).click();
  await page.getByText("Saved a.").waitFor();
  for (const value of ["1", "2"]) await client.txn().set("/shop/a", value).set("/bank/b", value).commit();
  await page.goto(`${clientUrl}/ui/#/changes/shop`);
  await page.getByRole("listitem").filter({ hasText: "2×" }).getByRole("button").click();
  await page.getByRole("button", { name: "Revert 2 keys" }).click();
  await page.getByText("Restored 2 keys.").waitFor();
  expect((await client.keys.get("/bank/b")).node.value).toBe("1");
  await page.goto(`${clientUrl}/ui/#/keys`);
  await links.getByText("Services").click();
  await page.getByRole("cell", { name: "10.0.0.1:80" }).waitFor();
  await links.getByText("Locks").click();
  await page.getByRole("cell", { name: "host-a" }).waitFor();
  await links.getByText("Access").click();
  await page.getByText("Authentication is disabled").waitFor();
  await page.goto(`${clientUrl}/ui/#/leases`);
  await page.getByText("This page is not available on a gateway.").waitFor();
  expect(browser.complaints).toEqual([]);

  await etcd.crash();
  await page.getByText("This gateway cannot reach etcd").waitFor();
});

test.skipIf(path === null || !hasEtcd)("a save keeps the lease of a v3 client", async () => {
  await using etcd = (await startEtcd())[0]!;
  await using gateway = await TestGateway.at([etcd.clientUrl]);
  await callV3(etcd, "lease/grant", { ID: "255", TTL: 600 });
  await callV3(etcd, "kv/put", { key: btoa("/leased"), value: btoa("1"), lease: "255" });
  const { clientUrl } = await gateway.start();
  await using browser = await Browser.start(path ?? "");
  const page = await browser.open(clientUrl, "#/keys/leased");

  await page.getByText("Lease 00000000000000ff").waitFor();
  await page.getByRole("button", { name: "Edit", exact: true }).click();
  await page.getByRole("textbox", { name: "Value of /leased" }).fill("2");
  await page.getByRole("button", { name: "Save", exact: true }).click();
  await page.getByText("Saved leased.").waitFor();

  expect(await callV3(etcd, "kv/range", { key: btoa("/leased") })).toMatchObject({
    kvs: [{ value: btoa("2"), lease: "255" }],
  });
  expect(browser.complaints).toEqual([]);
});
