// Checks that --listen-metrics-urls serves probes and metrics, and nothing else, in every mode.

import { once } from "node:events";
import { mkdtempDisposableSync } from "node:fs";
import { request, type IncomingMessage } from "node:http";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { freePorts, nextHost } from "../../../../testing/harness/addresses.ts";
import { ServerProcess } from "../../../../testing/harness/server-process.ts";

/** Sends the path as it is, whereas `fetch` would normalize it. */
async function statusOf(url: string, method: string, path: string, body = ""): Promise<number | undefined> {
  const headers = { "content-length": body.length };
  const sent = request(url, { method, path, headers, agent: false }).end(body);
  const [response] = (await once(sent, "response")) as [IncomingMessage];
  return response.resume().statusCode;
}

test.each([
  ["member", 200, (peer: string) => [`--initial-cluster=default=${peer}`]],
  [
    "member that waits for its peers",
    503,
    (peer: string, absent: string) => [
      `--initial-cluster=default=${peer},b=${absent}`,
      "--initial-cluster-state=auto",
      "--feature-level=3",
    ],
  ],
  ["proxy", 503, (_: string, absent: string) => ["--proxy=on", `--initial-cluster=b=${absent}`]],
  ["gateway", 503, (_: string, absent: string) => [`--gateway=${absent}`]],
])("a %s serves only probes and metrics, with /readyz at %i", async (mode, readiness, flagsOf) => {
  using directory = mkdtempDisposableSync(join(tmpdir(), "kvd-metrics-"));
  const host = nextHost();
  const [client, metrics = "", peer = "", absent = ""] = (await freePorts(host, 4)).map(
    (port) => `http://${host}:${port}`,
  );
  await using server = new ServerProcess([
    `--data-dir=${directory.path}`,
    `--listen-client-urls=${client}`,
    `--advertise-client-urls=${client}`,
    `--listen-metrics-urls=${metrics}`,
    ...(mode === "gateway" ? [] : [`--listen-peer-urls=${peer}`, `--initial-advertise-peer-urls=${peer}`]),
    ...flagsOf(peer, absent),
  ]);
  await server.logged(/listening for metrics/);

  await expect.poll(() => statusOf(metrics, "GET", "/readyz"), { timeout: 30_000 }).toBe(readiness);
  expect(await statusOf(metrics, "GET", "/health")).toBe(readiness);
  expect(await statusOf(metrics, "GET", "/livez")).toBe(200);
  const page = await (await fetch(`${metrics}/metrics`)).text();
  expect(page).toContain(mode.includes("waits") ? "waiting to bootstrap" : "process_resident_memory_bytes");
  for (const path of ["/v2/keys/", "/kv/backup", "/debug/vars", "/ui/", "/readyz/../v2/keys/"])
    expect([path, await statusOf(metrics, "GET", path)]).toEqual([path, 404]);
  expect(await statusOf(metrics, "PUT", "/v2/keys/a?value=1")).toBe(404);
  expect(await statusOf(metrics, "POST", "/health")).toBe(405);
  expect(await statusOf(metrics, "GET", "/health", "body")).toBe(400);

  // Idle connections above the listener's limit do not block a probe.
  const idle = Array.from({ length: 40 }, () => connect(Number(new URL(metrics).port), host));
  await Promise.all(idle.map((socket) => once(socket, "connect")));
  expect(await statusOf(metrics, "GET", "/livez")).toBe(200);
  for (const socket of idle) socket.destroy();
});
