import { ConnectionLimit } from "@kv/server";
import { expect, test } from "vitest";
import { Listeners } from "./listeners.ts";
import { recordingLogger } from "./recording-logger.test.support.ts";

test.each([
  // Taken for a name by all that look at it, and known to every system.
  ["http://127.1:0", true],
  ["http://localhost:0", false],
  ["http://127.0.0.1:0", false],
])("%s is a name by which others look for this machine and do not find it: %s", async (url, isTold) => {
  const log: string[] = [];
  const listeners = new Listeners("peers", "kv", {
    limit: new ConnectionLimit(1),
    logger: recordingLogger(log),
  });

  await listeners.listen([url], () => ({ status: 200, headers: [], body: null }));
  await listeners.close();

  const told = log.filter((line) => line.startsWith(`W ${url} is 127.0.0.1 on this machine`));
  expect(told).toHaveLength(isTold ? 1 : 0);
  // As that of a script whose variable was not set.
  expect(log.join("\n")).toMatch(/^W http:\S+:0 names no port: it is [1-9]\d* until the next start$/m);
});

test.each([
  ["http://:0", true],
  ["http://127.0.0.1:0", false],
])("%s names no host, as with an empty variable, and is open to everybody: %s", async (url, isTold) => {
  const log: string[] = [];
  const deps = { limit: new ConnectionLimit(1), logger: recordingLogger(log) };
  const listeners = new Listeners("client requests", "kv", deps);

  await listeners.listen([url], () => ({ status: 200, headers: [], body: null }));
  await listeners.close();

  expect(log.filter((line) => line.startsWith(`W ${url} names no host:`))).toHaveLength(isTold ? 1 : 0);
});
