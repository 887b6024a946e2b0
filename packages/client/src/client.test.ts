import { describe, expect, test } from "vitest";
import { Client } from "./client.ts";
import { ScriptedServer, json, text } from "../test/support/scripted-server.ts";

const N1 = {
  id: "8e9e05c52164694d",
  name: "n1",
  peerURLs: ["http://h:2380"],
  clientURLs: ["http://h1:2379", "http://h2:2379"],
};
const UNSTARTED = { id: "1", name: "", peerURLs: ["http://h:1"], clientURLs: [] };

async function withServer<T>(
  step: ReturnType<typeof json>,
  use: (client: Client, server: ScriptedServer) => Promise<T>,
): Promise<T> {
  await using server = await ScriptedServer.start(step);
  await using client = new Client({ endpoints: [server.url], endpointOrder: "given", rounds: 1 });
  return await use(client, server);
}

describe("members", () => {
  test("lists members, including unstarted ones, and returns the leader", async () => {
    await withServer(json({ members: [N1, UNSTARTED] }), async (client, server) => {
      expect(await client.members.list()).toEqual([N1, UNSTARTED]);
      expect(server.lines).toEqual(["GET /v2/members"]);
    });
    await withServer(json(N1), async (client, server) => {
      expect(await client.members.leader()).toEqual(N1);
      expect(server.lines).toEqual(["GET /v2/members/leader"]);
    });
  });

  test("throws an EtcdError without an error code if there is no leader", async () => {
    const election = json({ message: "During election" }, 503, null);
    const expected = { errorCode: null, message: "During election", status: 503, index: null };

    await withServer(election, async (client, server) => {
      await expect(client.members.leader()).rejects.toMatchObject({
        ...expected,
        attempts: [
          {
            endpoint: server.url,
            code: "E_STATUS",
            status: 503,
            message: `${server.url} answered status 503: During election`,
          },
        ],
      });
    });
  });

  test("sends membership changes as JSON", async () => {
    await withServer(json(UNSTARTED, 201), async (client, server) => {
      expect(await client.members.add(["http://h:1"])).toEqual(UNSTARTED);
      expect(server.seen[0]).toMatchObject({
        method: "POST",
        url: "/v2/members",
        contentType: "application/json",
        body: '{"peerURLs":["http://h:1"]}',
      });
    });
    await withServer(text("", 204), async (client, server) => {
      await client.members.remove("a/b");
      await client.members.update("1", ["http://h:2"]);
      expect(server.lines).toEqual(["DELETE /v2/members/a%2Fb", "PUT /v2/members/1"]);
      expect(server.seen[1]?.body).toBe('{"peerURLs":["http://h:2"]}');
    });
  });
});

describe("sync", () => {
  test("replaces the endpoints with the client URLs of all members", async () => {
    await withServer(json({ members: [N1, UNSTARTED] }), async (client) => {
      expect(await client.sync()).toEqual(["http://h1:2379", "http://h2:2379"]);
      expect(client.endpoints).toEqual(["http://h1:2379", "http://h2:2379"]);
    });
  });

  test("skips URLs with port 0", async () => {
    const embedded = { ...UNSTARTED, clientURLs: ["http://none.invalid:0"] };
    await withServer(json({ members: [N1, embedded] }), async (client) => {
      expect(await client.sync()).toEqual(N1.clientURLs);
    });
  });

  test("fails and keeps the endpoints if no member advertises a URL", async () => {
    await withServer(json({ members: [UNSTARTED] }), async (client, server) => {
      await expect(client.sync()).rejects.toMatchObject({ code: "E_NO_ENDPOINTS" });
      expect(client.endpoints).toEqual([server.url]);
    });
  });
});

describe("health and version", () => {
  test.each([
    ['{"health": "true"}', 200, true],
    ['{"health": "false"}\n', 503, false],
  ])("reports %j with status %i as %s", async (body, status, isHealthy) => {
    await withServer(text(body, status), async (client) => {
      expect(await client.health()).toBe(isHealthy);
    });
  });

  test("sends a request to the given endpoint without pinning it", async () => {
    await using other = await ScriptedServer.start(text('{"health": "true"}'));
    await withServer(json({ etcdserver: "2.3.8", etcdcluster: "2.3.0" }), async (client) => {
      expect(await client.health({ endpoint: other.url })).toBe(true);
      expect(await client.version()).toEqual({ etcdserver: "2.3.8", etcdcluster: "2.3.0" });
    });
    expect(other.lines).toEqual(["GET /health"]);
  });
});

describe("stats", () => {
  const SELF = {
    name: "n1",
    id: "1",
    state: "StateLeader",
    startTime: "2026-01-02T03:04:05Z",
    leaderInfo: { leader: "1", uptime: "1m2s", startTime: "2026-01-02T03:04:05Z" },
    recvAppendRequestCnt: 0,
    sendAppendRequestCnt: 4,
  };
  const LATENCY = {
    current: 1.5,
    average: 2,
    standardDeviation: 0,
    minimum: 9223372036854775808,
    maximum: 0,
  };
  const FOLLOWERS = { "2": { latency: LATENCY, counts: { fail: 0, success: 3 } } };

  test("defaults omitted rates to 0", async () => {
    await withServer(json(SELF), async (client) => {
      expect(await client.stats.self()).toEqual({
        ...SELF,
        recvPkgRate: 0,
        recvBandwidthRate: 0,
        sendPkgRate: 0,
        sendBandwidthRate: 0,
      });
    });
  });

  test("returns the leader's follower statistics", async () => {
    await withServer(json({ leader: "1", followers: FOLLOWERS }), async (client) => {
      expect(await client.stats.leader()).toEqual({ leader: "1", followers: FOLLOWERS });
    });
  });

  test("rejects a response without raft headers", async () => {
    await withServer(json(SELF), async (client) => {
      await expect(client.stats.raft()).rejects.toMatchObject({ code: "E_BAD_RESPONSE" });
    });
  });

  test("rejects store statistics with missing counters", async () => {
    await withServer(json({ getsSuccess: 1 }), async (client) => {
      await expect(client.stats.store()).rejects.toMatchObject({ code: "E_BAD_RESPONSE" });
    });
  });
});

test.each([
  [{ endpoints: [] }, "E_NO_ENDPOINTS"],
  [{ endpoints: ["h:1"], timeoutMs: -1 }, "E_CONFIG"],
  [{ endpoints: ["h:1"], responseLimitBytes: 0 }, "E_CONFIG"],
])("rejects options %j with %s", (options, code) => {
  expect(() => new Client(options)).toThrow(expect.objectContaining({ code }));
});

test("defaults to port 2379 on the loopback address", async () => {
  await using client = new Client();

  expect(client.endpoints).toEqual(["http://127.0.0.1:2379"]);
});
