import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { campaign, lock, Queue, type Node } from "../index.ts";
import { startTestServer } from "../testing/index.ts";

const REFERENCE = readFileSync(new URL("../../../../docs/reference/recipe-keys.md", import.meta.url), "utf8");
const UUID = "[\\da-f]{8}(-[\\da-f]{4}){3}-[\\da-f]{12}";

/** Checks a node below `/d` against a row of the reference. */
function expectLayout(kind: string, node: Node | undefined, text: string): void {
  const row = REFERENCE.split("\n").find((line) => line.startsWith(`| ${kind} `)) ?? "";
  const filled = row
    .replace("DIR", "/d")
    .replace("INDEX", "\\d{20}")
    .replaceAll("UUID", UUID)
    .replace("TEXT", text);
  const [, , key, value, expiry] = filled.split("|").map((cell) => cell.trim().replaceAll("`", ""));
  expect(node?.key).toMatch(new RegExp(`^${key}$`));
  expect(node?.value ?? "").toMatch(new RegExp(`^${value === "Empty" ? "" : value}$`));
  expect(Boolean(node?.ttl)).toBe(expiry !== "None");
}

test("locks and elections have the layout of the reference", async () => {
  await using server = await startTestServer();
  const { client } = server;
  for (const acquire of [
    () => lock(client, "/d", { ttl: 60, label: "web" }),
    () => campaign(client, "/d", "web", { ttl: 60 }),
  ]) {
    await using _ = await acquire();

    expectLayout("lock", (await client.keys.get("/d")).node.nodes?.[0], "web");
  }
});

test("a queue has the layout of the reference, and drains under a quota of 0", async () => {
  await using server = await startTestServer();
  const { client } = server;
  const queue = new Queue(client, "/d", { ttl: 60 });
  await queue.put("job");
  await client.keys.set("/d/items/named", "job");
  const quota = await fetch(`${server.url}/kv/quotas/bytes/d`, { method: "PUT", body: '{"limit":0}' });
  expect(quota.status).toBe(200);
  await expect(queue.put("job")).rejects.toMatchObject({ rejection: "quota" });

  await using first = await queue.take();
  for (const [kind, directory] of Object.entries({ item: "/d/items", claim: "/d/claims" }))
    expectLayout(kind, (await client.keys.get(directory, { sorted: true })).node.nodes?.[0], "job");
  await first.done();
  await using second = await queue.take();

  expect(await second.commit(client.txn().set("/d/result", "ok"))).toMatchObject({ ok: true });
});
