import { expect, test, vi } from "vitest";
import { NONE } from "@kv/raft";
import type { Server } from "../../api/server-api.ts";
import { StartReadiness } from "../../member/readiness.ts";
import { ManualClock } from "../../../../http/test/support/manual-clock.ts";
import { checkedHandler } from "../../../test/support/http/leak-check.ts";
import { bodyOf, fakeRequest } from "../../../test/support/http/fake-request.ts";
import { MemoryServer } from "../../../test/support/http/memory-server.ts";
import { startedServer } from "../../../test/support/http/started-server.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";

const member = (): MemoryServer => new MemoryServer(() => 0n);

async function probe(server: Server, url: string, method = "GET"): Promise<readonly [number, string]> {
  const response = await checkedHandler(server, { logger: silentLogger })(fakeRequest(method, url));
  return [response.status, await bodyOf(response)];
}

// etcd 3.5.16 without --enable-v2 returns the same statuses and bodies.
test.each([
  ["GET", "/livez", 200, "ok\n"],
  ["GET", "/readyz", 200, "ok\n"],
  ["GET", "/livez?verbose", 200, "[+]serializable_read ok\nok\n"],
  ["GET", "/livez?verbose=false", 200, "[+]serializable_read ok\nok\n"],
  ["GET", "/livez?verbose&exclude=serializable_read&exclude=unknown", 200, "ok\n"],
  [
    "GET",
    "/readyz/linearizable_read?verbose&exclude=linearizable_read",
    200,
    "[+]linearizable_read ok\nok\n",
  ],
  ["GET", "/readyz/", 404, "404 page not found\n"],
  ["GET", "/readyz/constructor", 404, "404 page not found\n"],
  ["GET", "/livez/linearizable_read", 404, "404 page not found\n"],
  ["POST", "/readyz", 405, "Method Not Allowed\n"],
])("%s %s on a healthy member returns %i", async (method, url, status, body) => {
  expect(await probe(member(), url, method)).toStrictEqual([status, body]);
});

test("a member without a leader is live, and ready only for local reads", async () => {
  const server = Object.assign(member(), { healthy: false, leader: NONE });

  expect(await probe(server, "/livez")).toStrictEqual([200, "ok\n"]);
  expect(await probe(server, "/readyz")).toStrictEqual([
    503,
    "[+]serializable_read ok\n[-]linearizable_read failed: etcdserver: no leader\n[+]non_learner ok\n[+]disk ok\n\n",
  ]);
  expect(await probe(server, "/readyz?exclude=linearizable_read")).toStrictEqual([200, "ok\n"]);
});

test("a learner is not ready", async () => {
  await using server = await startedServer();
  vi.spyOn(server, "learners").mockReturnValue([server.id]);

  expect(await probe(server, "/readyz")).toStrictEqual([503, expect.stringContaining("[-]non_learner")]);
});

test.each([
  [4_999, 1, 200],
  [5_000, 1, 503],
  [5_000, 0, 200],
])(
  "after a save has waited for %i ms with %i committed entries unsaved, /readyz is %i",
  async (waitMs, unsaved, status) => {
    await using server = await startedServer();
    vi.spyOn(server, "isHealthy").mockReturnValue(true);
    vi.spyOn(server, "diskStatus", "get").mockImplementation(() => {
      const savedIndex = server.raftStatus().commit - unsaved;
      return { savedIndex, savedTerm: 1, waitMs, isThrottled: false };
    });

    const probes = await Promise.all(
      ["/readyz", "/readyz/disk", "/livez", "/health"].map((url) => probe(server, url)),
    );

    expect(probes.map(([code]) => code)).toStrictEqual([status, status, 200, 200]);
  },
);

test("probes do not wait for a member that is replaying its WAL", async () => {
  const readiness = new StartReadiness({
    clock: new ManualClock(),
    timeoutMs: 1_000,
    leaderlessTimeoutMs: 1_000,
    hasLeader: () => false,
    hasOwnMembers: () => false,
    hasOwnState: () => false,
  });
  const server = Object.assign(member(), { readiness });

  expect(await probe(server, "/livez")).toStrictEqual([200, "ok\n"]);
  expect(await probe(server, "/readyz/serializable_read")).toStrictEqual([
    503,
    "[-]serializable_read failed: keys are not loaded\n\n",
  ]);
  readiness.becomeReady();
  expect(await probe(server, "/readyz/serializable_read")).toStrictEqual([200, "ok\n"]);
});

test.each([
  ["serializable=true", 200],
  ["exclude=NOSPACE&serializable=true", 200],
  ["exclude=NOSPACE", 503],
  ["serializable=1", 503],
  ["serializable=false&serializable=true", 503],
])("without a leader, /health?%s returns %i", async (query, status) => {
  const server = Object.assign(member(), { healthy: false, leader: NONE });
  const body = status === 200 ? '{"health": "true"}' : '{"health": "false"}\n';
  expect(await probe(server, `/health?${query}`)).toStrictEqual([status, body]);
});
