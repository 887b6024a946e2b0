import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, test } from "vitest";
import { FlagValues } from "../flags/flags.ts";
import { healthChanges, probeOf } from "./health-check.ts";
import type { Probe } from "./health-check.ts";

const NEVER = new AbortController().signal;

function probe(flag: string, value: string): Probe {
  return probeOf(new FlagValues(new Map([[flag, value]]), new Map(), "kvctl register"));
}

test("a service is healthy after one success, and unhealthy after three consecutive failures", async () => {
  const results = "--++--+---+";
  const stop = new AbortController();
  let count = 0;
  const scripted: Probe = () => {
    if (count === results.length) stop.abort();
    return results[count++] === "+" ? Promise.resolve() : Promise.reject(new Error("down"));
  };
  const changes = [];

  for await (const problem of healthChanges(scripted, 1, stop.signal)) changes.push([count, problem]);

  expect(changes).toStrictEqual([
    [3, null],
    [10, "down"],
    [11, null],
  ]);
});

test("the HTTP and TCP checks report a status, a hang and a closed port", async () => {
  const server = createServer((request, response) => {
    if (request.url !== "/hang") response.writeHead(Number(request.url?.slice(1))).end();
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const http = (path: string): Probe => probe("check-http", `http://${address}/${path}`);
  try {
    await Promise.all([http("204")(NEVER), http("302")(NEVER), probe("check-tcp", address)(NEVER)]);
    await expect(http("503")(NEVER)).rejects.toThrow("HTTP status 503");
    expect((await healthChanges(http("hang"), 10, NEVER).next()).value).toBe("timed out after 10 ms");
  } finally {
    await once(server.close(), "close");
  }
  await expect(probe("check-tcp", address)(NEVER)).rejects.toThrow("ECONNREFUSED");
});

test("the command check reports the exit code and a hang", async () => {
  await probe("check-cmd", "true && true")(NEVER);
  await expect(probe("check-cmd", "exit 3")(NEVER)).rejects.toThrow("exited with 3");
  const changes = healthChanges(probe("check-cmd", "sleep 60"), 10, NEVER);
  expect((await changes.next()).value).toBe("timed out after 10 ms");
});
