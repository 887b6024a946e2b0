// Tests the console with a login by client certificate, and behind a reverse proxy.

import { once } from "node:events";
import { createServer, request as requestTo } from "node:http";
import type { AddressInfo } from "node:net";
import type { Page } from "playwright-core";
import { expect, onTestFinished, test } from "vitest";
import { makeCertificate } from "../../../../testing/harness/certificates.ts";
import { kvctl } from "../../../../testing/harness/kvctl.ts";
import { newMember, startSingle } from "../../../../testing/harness/member.ts";
import { startWithTls } from "../../../../testing/harness/tls-member.ts";
import { Browser, findBrowser } from "../harness/browser.ts";

const path = findBrowser();
const PREFIX = "/tools/kv";

/** Runs kvctl as root. */
type Run = (...args: string[]) => Promise<string>;

/** Creates the user ann, who can use only /team, and enables authentication. */
async function addAnn(run: Run, credentials: readonly string[]): Promise<void> {
  await run("set", "/team/color", "first");
  await run("set", "/secret", "hidden");
  await run("user", "add", ...credentials, "--readwrite", "/team");
  await run("auth", "init");
}

/** Expects ann's page of /team/color to follow a change, save, undo and search, within her permissions. */
async function expectWorking(page: Page, run: Run): Promise<void> {
  const value = page.getByRole("region", { name: "Value" });
  const button = (name: string) => page.getByRole("button", { name, exact: true });
  await value.getByText("first").waitFor();
  await page.getByRole("status").getByText("live", { exact: true }).waitFor();
  await run("set", "/team/color", "second");
  await value.getByText("second").waitFor();

  await button("Edit").click();
  await page.getByRole("textbox", { name: "Value of /team/color" }).fill("third");
  await button("Save").click();
  await value.getByText("third").waitFor();
  expect(await run("get", "/team/color")).toBe("third\n");
  await button("Undo").click();
  await value.getByText("second").waitFor();

  await page.getByRole("combobox").fill("sec");
  await page.getByText("1 found.").waitFor();
  await page.getByRole("combobox").fill("/secret");
  await page.keyboard.press("Enter");
  await page.getByText("You do not have permission to read this key.").waitFor();
}

test.skipIf(path === null)("logs in by client certificate", async () => {
  await using member = await newMember("a");
  const ca = { cert: `${member.dir}/ca.crt`, key: `${member.dir}/ca.key` };
  const flags = [`--trusted-ca-file=${ca.cert}`, "--client-cert-auth", "--client-cert-user"];
  const { url } = await startWithTls(member, flags);
  const issue = (name: string) =>
    makeCertificate(member.dir, name, { ca, host: "127.0.0.1", extensions: ["extendedKeyUsage=clientAuth"] });
  const [root, ann] = [issue("root"), issue("ann")];
  const tls = ["--ca-file", ca.cert, "--cert-file", root.cert, "--key-file", root.key];
  const run: Run = (...args) => kvctl([{ clientUrl: url }], ...tls, "--username", "root:pw", ...args);
  await addAnn(run, ["ann", "--no-password"]);
  await using browser = await Browser.start(path ?? "", ["--ignore-certificate-errors"], {
    ignoreHTTPSErrors: true,
    clientCertificates: [{ origin: url, certPath: ann.cert, keyPath: ann.key }],
  });

  const page = await browser.open(url, "#/keys/team/color");

  await page.getByRole("button", { name: "Switch from ann" }).waitFor();
  await expectWorking(page, run);
  expect(browser.complaints).toEqual([]);
});

test.skipIf(path === null)("logs in through a reverse proxy that serves kvd under a path", async () => {
  await using member = await startSingle();
  const run: Run = (...args) => kvctl([member], "--username", "root:pw", ...args);
  await addAnn(run, ["ann:pw"]);
  const strays: string[] = [];
  const proxy = createServer((request, response) => {
    const { method = "GET", url = "/", headers } = request;
    if (!url.startsWith(`${PREFIX}/`)) {
      strays.push(url);
      response.writeHead(404).end();
      return;
    }
    // Like nginx by default, the proxy sends the upstream's address as the host.
    const options = { method, headers: { ...headers, host: new URL(member.clientUrl).host } };
    const upstream = requestTo(member.clientUrl + url.slice(PREFIX.length), options, (upstreamResponse) => {
      response.writeHead(upstreamResponse.statusCode ?? 502, upstreamResponse.headers).flushHeaders();
      upstreamResponse.pipe(response);
    });
    response.on("close", () => upstream.destroy());
    request.pipe(upstream.on("error", () => response.destroy()));
  });
  onTestFinished(() => proxy.close().closeAllConnections());
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  await using browser = await Browser.start(path ?? "");

  const page = await browser.context.newPage();
  await page.goto(`http://127.0.0.1:${(proxy.address() as AddressInfo).port}${PREFIX}/ui#/keys/team/color`);
  await page.getByRole("dialog").getByLabel("Name").fill("ann");
  await page.getByRole("dialog").getByLabel("Password").fill("pw");
  await page.keyboard.press("Enter");

  await expectWorking(page, run);
  expect([strays, browser.complaints]).toEqual([[], []]);
});
