// A variable that can load code stops `exec` before it replaces this process, and the error shows what it has read.

import { mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { systemClock } from "@kv/client";
import { startTestServer } from "@kv/client/testing";
import type { TestServer } from "@kv/client/testing";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { kvctl } from "../../test/support/run-program.ts";

let server: TestServer;
let dir: string;
const run = (...argv: string[]): ReturnType<typeof kvctl> => kvctl(["--endpoints", server.url, ...argv]);

beforeAll(async () => {
  server = await startTestServer();
  dir = mkdtempSync(join(tmpdir(), "kvctl-hidden-"));
  writeFileSync(join(dir, "app.env"), "LD_PRELOAD=a\n_SECRET=b\n");
  await run("apply", "/app", "--file", join(dir, "app.env"));
  await server.client.txn().set("/java/_JAVA/OPTIONS", "c").set("/plain/LD_AUDIT", "d").commit();
});

afterAll(async () => {
  await server.close();
  rmSync(dir, { recursive: true });
});

test("exec warns only if apply has stored hidden keys", async () => {
  expect((await run("exec", "app", "--", "false")).stderr).toContain("hidden keys in /app/");
  expect((await run("exec", "plain", "--", "false")).stderr).not.toContain("hidden keys");
});

test("pull writes hidden keys, but not the mark of apply", async () => {
  await run("pull", "app", "--to", join(dir, "app"));

  expect(readdirSync(join(dir, "app")).filter((name) => name.startsWith("_"))).toEqual(["_SECRET"]);
});

test.each([
  ["/java /plain --hidden _JAVA/OPTIONS", "/java/_JAVA/OPTIONS would set"],
  ["/java /plain --hidden _JAVA", "/java/_JAVA/OPTIONS would set"],
  ["/app --hidden _SECRET", "/app/LD_PRELOAD would set"],
  ["/app --hidden _SECRET/below", "there is no key _SECRET/below in /app/"],
  ["/app --hidden _SECRET --hidden _TYPO", "there is no key _TYPO in /app/"],
  ["/app --hidden plain", "--hidden needs a key"],
  ["/app --hidden ../plain", "must not contain . or .."],
  ["/missing --wait 1h", "Key not found"],
])("exec %s", async (line, message) => {
  const { stderr } = await run("exec", ...line.split(" "), "--", "false");

  expect(stderr).toContain(message);
  expect(stderr).not.toContain("Warning");
});

test("a very short --wait leaves the cluster a second to respond", async () => {
  // The first timer is the deadline. The cluster appears to respond after 999 ms.
  const after = vi.spyOn(systemClock, "after").mockImplementationOnce((ms, expire) => {
    if (ms <= 999) expire();
    return () => undefined;
  });
  onTestFinished(() => after.mockRestore());

  expect((await run("exec", "/plain", "--wait=1ms", "--", "false")).stderr).toContain("LD_AUDIT would set");
});
