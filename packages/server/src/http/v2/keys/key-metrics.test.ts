import { discard } from "@kv/http/internal";
import { expect, test } from "vitest";
import { checkedHandler } from "../../../../test/support/http/leak-check.ts";
import { KeyMetrics } from "./key-metrics.ts";
import { fakeRequest } from "../../../../test/support/http/fake-request.ts";
import { MemoryServer } from "../../../../test/support/http/memory-server.ts";
import { silentLogger } from "../../../../../http/test/support/silent-logger.ts";

async function countsOf(requests: readonly (readonly [method: string, url: string])[]) {
  const metrics = new KeyMetrics();
  const handler = checkedHandler(new MemoryServer(now), { now, logger: silentLogger, metrics });
  for (const [method, url] of requests) discard(await handler(fakeRequest(method, `/v2/keys${url}`)));
  return Object.entries(metrics.byMethod)
    .filter(([, counts]) => counts.received > 0)
    .map(([method, { received, failed, durations }]) => ({
      method,
      received,
      failed: [...failed],
      timed: durations.counts.reduce((a, b) => a + b),
    }));
}

const now = () => 0n;

test("counts requests by method and failures by status, and times only successes", async () => {
  const counts = await countsOf([
    ["PUT", "/a?value=1"],
    ["PUT", "/a?value=2&prevValue=3"],
    ["PUT", "/a/b?value=2"],
    ["GET", "/a"],
    ["GET", "/a?quorum=true"],
    ["GET", "/none?quorum=true"],
    ["HEAD", "/none"],
    ["DELETE", "/a"],
  ]);

  expect(counts).toStrictEqual([
    { method: "GET", received: 1, failed: [], timed: 1 },
    { method: "QGET", received: 2, failed: [[404, 1]], timed: 1 },
    { method: "HEAD", received: 1, failed: [[404, 1]], timed: 0 },
    {
      method: "PUT",
      received: 3,
      failed: [
        [412, 1],
        [400, 1],
      ],
      timed: 1,
    },
    { method: "DELETE", received: 1, failed: [], timed: 1 },
  ]);
});

test("does not count watches or malformed requests", async () => {
  expect(
    await countsOf([
      ["GET", "/a?wait=true"],
      ["PUT", "/a?ttl=soon"],
      ["PATCH", "/a"],
    ]),
  ).toStrictEqual([]);
});
