// Tests @kv/client in a page whose origin differs from kvd's. It lives here to share the browser harness.

import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { rolldown } from "rolldown";
import { expect, onTestFinished, test } from "vitest";
import { startCluster } from "../../../../testing/harness/cluster.ts";
import { Browser, findBrowser } from "../harness/browser.ts";

const path = findBrowser();
const ENTRY = join(import.meta.dirname, "../../../../packages/client/dist/index.js");

/** The page's program. It is a string, because the test runner would rewrite its dynamic import. */
const PROGRAM = `async (endpoint) => {
  const { Cache, Client, lock } = await import("/client.js");
  const client = new Client({ endpoints: [endpoint] });
  const codeOf = async (call) => { try { await call(); } catch (error) { return error.errorCode ?? error.code; } };
  const cache = await Cache.open(client, "/app");
  const first = await client.keys.set("/app/ключ ?", "é🎉&=");
  const events = client.watch("/app", { recursive: true, from: first.etcdIndex + 1 });
  const next = events.next();
  const second = await client.keys.set("/app/b", "2");
  const { value: event } = await next;
  await cache.atLeast(second.etcdIndex);
  await (await lock(client, "/lock", { ttl: 30 })).release();
  const result = {
    hasIndex: first.etcdIndex === first.node.modifiedIndex,
    read: (await client.keys.get("/app/ключ ?")).node.value,
    watched: [event.action, event.node.key],
    cached: cache.get("/app/b"),
    missing: await codeOf(() => client.keys.get("/missing")),
    tls: await codeOf(() => new Client({ tls: { ca: "PEM" } })),
  };
  const pending = codeOf(() => events.next());
  await client.close();
  return { ...result, closed: await pending };
}`;

test.skipIf(path === null)("the client reads, writes and watches from another origin", async () => {
  const bundle = await rolldown({ input: ENTRY, platform: "browser" });
  const { output } = await bundle.generate({ minify: true });
  const [{ code, imports, dynamicImports, moduleIds }] = output;
  expect([...imports, ...dynamicImports, ...moduleIds.filter((id) => id.includes("undici"))]).toEqual([]);
  expect(gzipSync(code).length).toBeLessThan(60_000);
  const site = createServer(({ url }, response) => {
    const isScript = url === "/client.js";
    response.setHeader("content-type", isScript ? "text/javascript" : "text/html").end(isScript ? code : "");
  });
  await once(site.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void site.close());
  const origin = `http://127.0.0.1:${(site.address() as AddressInfo).port}`;
  await using cluster = await startCluster(1, { flagsOf: () => [`--cors=${origin}`] });
  await using browser = await Browser.start(path ?? "");
  const page = await browser.context.newPage();
  await page.goto(origin);

  const result: unknown = await page.evaluate(`(${PROGRAM})("${cluster.members[0]?.clientUrl}")`);

  expect(result).toEqual({
    hasIndex: true,
    read: "é🎉&=",
    watched: ["set", "/app/b"],
    cached: "2",
    missing: 100,
    tls: "E_CONFIG",
    closed: "E_CLOSED",
  });
  expect(browser.complaints).toEqual([]);
});
