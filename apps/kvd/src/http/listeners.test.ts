import { ConnectionLimit } from "@kv/server";
import { expect, test } from "vitest";
import { Listeners } from "./listeners.ts";
import { recordingLogger } from "../../test/support/recording-logger.ts";

test.each([
  // kvd treats 127.1 as a host name, and every system resolves it.
  ["http://127.1:0", true],
  ["http://localhost:0", false],
  ["http://127.0.0.1:0", false],
])("warns that %s is a name that resolves to loopback: %s", async (url, isLogged) => {
  const log: string[] = [];
  const listeners = new Listeners("peers", "kv", {
    limit: new ConnectionLimit(1),
    logger: recordingLogger(log),
  });

  await listeners.listen([url], () => ({ status: 200, headers: [], body: null }));
  await listeners.close();

  const warnings = log.filter((line) =>
    line.includes(`code=listen-host-loopback url=${url} address=127.0.0.1`),
  );
  expect(warnings).toHaveLength(isLogged ? 1 : 0);
  // Port 0 gets its own warning.
  expect(log.join("\n")).toMatch(/^W .*code=listen-port-ephemeral url=http:\S+:0 port=[1-9]\d*\]$/m);
});

test.each([
  ["http://:0", true],
  ["http://127.0.0.1:0", false],
])("warns that %s has no host: %s", async (url, isLogged) => {
  const log: string[] = [];
  const deps = { limit: new ConnectionLimit(1), logger: recordingLogger(log) };
  const listeners = new Listeners("client requests", "kv", deps);

  await listeners.listen([url], () => ({ status: 200, headers: [], body: null }));
  await listeners.close();

  expect(log.filter((line) => line.includes(`code=listen-host-empty url=${url}`))).toHaveLength(
    isLogged ? 1 : 0,
  );
});
