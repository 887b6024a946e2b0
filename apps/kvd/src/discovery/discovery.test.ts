import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { IncomingMessage } from "node:http";
import net from "node:net";
import { join } from "node:path";
import { describe, expect, test, vi } from "vitest";
import { systemHosts } from "@kv/rafthttp/internal";
import { memberId } from "@kv/server/internal/member";
import { joinThroughDiscovery, readDiscovery } from "./discovery.ts";
import type { DiscoveryOptions } from "./discovery.ts";
import { recordingLogger } from "../../test/support/recording-logger.ts";

const FIXTURE = join(
  process.env["KV_FIXTURES"] ?? join(import.meta.dirname, "../../../../conformance/fixtures"),
  "peer/discovery-size2/transcript.json",
);
const TOKEN = "/v2/keys/disc/tok";

interface Exchange {
  readonly request: { readonly line: string; readonly bodyLength: number };
  readonly response: {
    readonly line: string;
    readonly headers: Readonly<Record<string, string>>;
    readonly body: string;
  };
}

interface Transcript {
  readonly connections: readonly { readonly exchanges: readonly Exchange[] }[];
}

/** A fake discovery service that records its requests. */
class Service implements AsyncDisposable {
  readonly url: string;
  readonly lines: string[] = [];
  readonly bodies: string[] = [];
  readonly log: string[] = [];
  readonly pauses: number[] = [];
  readonly #server: ReturnType<typeof createServer>;

  private constructor(server: ReturnType<typeof createServer>) {
    this.#server = server;
    const address = server.address();
    if (address === null || typeof address === "string") throw new Error("the server has no port");
    this.url = `http://127.0.0.1:${address.port}`;
  }

  static async start(respond: (n: number, line: string) => Reply): Promise<Service> {
    const server = createServer();
    await new Promise<void>((resolve) => void server.listen(0, "127.0.0.1", resolve));
    const service = new Service(server);
    server.on("request", (request, response) => {
      void textOf(request).then((body) => {
        const line = `${request.method} ${request.url}`;
        service.lines.push(line);
        if (request.method === "PUT") service.bodies.push(body);
        const reply = respond(service.lines.length - 1, line);
        if (reply === "cut") return response.destroy();
        if (reply.location !== undefined) response.setHeader("Location", reply.location);
        return response.writeHead(reply.status, { "X-Etcd-Index": String(reply.index ?? 9) }).end(reply.body);
      });
    });
    return service;
  }

  options(path = TOKEN, more: Partial<DiscoveryOptions> = {}): DiscoveryOptions {
    return {
      url: `${this.url}${path}`,
      proxy: null,
      logger: recordingLogger(this.log),
      pause: (delayMs) => {
        this.pauses.push(delayMs);
        return this.pauses.length > 20 ? Promise.reject(new Error(this.log.join())) : Promise.resolve();
      },
      ...more,
    };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#server.closeAllConnections();
    await new Promise((resolve) => this.#server.close(resolve));
  }
}

type Reply =
  | "cut"
  | { readonly status: number; readonly body: string; readonly index?: number; readonly location?: string };

async function textOf(request: IncomingMessage): Promise<string> {
  let text = "";
  for await (const chunk of request.setEncoding("utf8")) text += String(chunk);
  return text;
}

test("accepts a token at the root of the key space, whose node has no key or index", async () => {
  const nodes = [{ key: "/1", value: "a=http://a:1", createdIndex: 3, modifiedIndex: 3 }];
  const root = { status: 200, body: JSON.stringify({ action: "get", node: { dir: true, nodes } }) };
  await using service = await Service.start((n) => (n === 0 ? event("/_config/size", "1", 2) : root));

  expect(await readDiscovery(service.options("/v2/keys"))).toBe("a=http://a:1");
});

/** A response with one node under the token. */
function event(name: string, value: string, createdIndex: number): Reply {
  const node = { key: `/disc/tok${name}`, value, createdIndex, modifiedIndex: createdIndex };
  return { status: 200, body: JSON.stringify({ action: "create", node }), index: createdIndex };
}

function list(
  index: number,
  ...members: readonly (readonly [id: string, value: string, at: number])[]
): Reply {
  const nodes = members.map(([id, value, createdIndex]) => ({
    key: `/disc/tok/${id}`,
    value,
    createdIndex,
    modifiedIndex: createdIndex,
  }));
  const node = { key: "/disc/tok", dir: true, nodes, createdIndex: 1, modifiedIndex: 1 };
  return { status: 200, body: JSON.stringify({ action: "get", node }), index };
}

function size(value: string): Reply {
  return event("/_config/size", value, 2);
}

function errorReply(status: number, errorCode: number, message: string): Reply {
  return { status, body: JSON.stringify({ errorCode, message, cause: "/disc/tok", index: 9 }) };
}

/** Replies by request kind. Each kind steps through its list and then repeats the last reply. */
function script(replies: Readonly<Record<"size" | "list" | "put" | "self" | "wait", readonly Reply[]>>) {
  const counts = { size: 0, list: 0, put: 0, self: 0, wait: 0 };
  return (_n: number, line: string): Reply => {
    const kind = line.startsWith("PUT")
      ? "put"
      : line.includes("_config")
        ? "size"
        : line.includes("recursive=true&wait")
          ? "wait"
          : line.includes("wait=true")
            ? "self"
            : "list";
    const all = replies[kind];
    const reply = all[Math.min(counts[kind]++, all.length - 1)];
    if (reply === undefined) throw new Error(`nothing scripted for ${line}`);
    return reply;
  };
}

const SELF = { id: "a1", cluster: "a=http://a:1" };
const A = ["a1", "a=http://a:1", 5] as const;
const B = ["b2", "b=http://b:1", 6] as const;
const C = ["c3", "c=http://c:1", 7] as const;

describe("compared with a recording of etcd 2.3.8", () => {
  const { connections } = JSON.parse(readFileSync(FIXTURE, "utf8")) as Transcript;
  const own = [
    { id: "9edfbf04fdbf3aa5", name: "d1", url: "http://127.0.0.1:22711" },
    { id: "7b719ad963cc4887", name: "d2", url: "http://127.0.0.1:22721" },
  ];
  const found = "d1=http://127.0.0.1:22711,d2=http://127.0.0.1:22721";

  test.each([0, 1])("member %i sends the same requests and finds the same cluster", async (n) => {
    const exchanges = connections[n]?.exchanges ?? [];
    await using service = await Service.start(replayed(exchanges));
    const { id, name, url } = own[n] ?? { id: "", name: "", url: "" };

    // The recorded IDs derive from the recorded token URL.
    expect(memberId([url], `http://127.0.0.1:22702${TOKEN}`, null)).toBe(id);
    const cluster = await joinThroughDiscovery(service.options(), { id, cluster: `${name}=${url}` });

    expect(cluster).toBe(found);
    expect(service.lines).toStrictEqual(linesOf(exchanges));
    expect(service.bodies).toStrictEqual([`value=${encodeURIComponent(`${name}=${url}`)}`]);
    expect(service.bodies[0]).toHaveLength(exchanges[2]?.request.bodyLength ?? 0);
  });

  test("the third member finds the cluster full without registering", async () => {
    const exchanges = connections[2]?.exchanges ?? [];
    await using service = await Service.start(replayed(exchanges));

    await expect(
      joinThroughDiscovery(service.options(), { id: "d3", cluster: "d3=http://127.0.0.1:1" }),
    ).rejects.toMatchObject({ code: "E_DISCOVERY_FULL", message: "discovery: cluster is full" });
    expect(service.lines).toStrictEqual(linesOf(exchanges));
  });

  test("a proxy uses the first two members", async () => {
    const exchanges = connections[3]?.exchanges ?? [];
    await using service = await Service.start(replayed(exchanges));

    expect(await readDiscovery(service.options())).toBe(found);
    expect(service.lines).toStrictEqual(linesOf(exchanges));
  });
});

function linesOf(exchanges: readonly Exchange[]): readonly string[] {
  return exchanges.map(({ request }) => request.line.replace(" HTTP/1.1", ""));
}

function replayed(exchanges: readonly Exchange[]) {
  return (n: number): Reply => {
    const response = exchanges[n]?.response;
    if (response === undefined) throw new Error("more requests than were recorded");
    const status = Number(response.line.split(" ")[1]);
    return { status, body: response.body, index: Number(response.headers["X-Etcd-Index"]) };
  };
}

test("orders members by registration, not by list order", async () => {
  await using service = await Service.start(
    script({
      size: [size("3")],
      list: [list(5), list(7, C, A, B)],
      put: [event("/a1", "a=http://a:1", 5)],
      self: [event("/a1", "a=http://a:1", 5)],
      wait: [],
    }),
  );

  expect(await joinThroughDiscovery(service.options(), SELF)).toBe("a=http://a:1,b=http://b:1,c=http://c:1");
  expect(service.log).toStrictEqual([
    "N found self a1 in the cluster",
    "N found peer b2 in the cluster",
    "N found peer c3 in the cluster",
    "N found 3 needed peer(s)",
  ]);
});

test("resumes the watch after each event and ignores deletions and duplicate keys", async () => {
  await using service = await Service.start(
    script({
      size: [size("3")],
      list: [list(4), list(5, A)],
      put: [event("/a1", "a=http://a:1", 5)],
      self: [event("/a1", "a=http://a:1", 5)],
      wait: [
        event("/b2", "b=http://b:1", 6),
        { status: 200, body: "" },
        event("/b2", "b=http://b:1", 8),
        event("/x", "", 9),
        event("/c3", "c=http://c:1", 12),
      ],
    }),
  );

  expect(await joinThroughDiscovery(service.options(), SELF)).toBe("a=http://a:1,b=http://b:1,c=http://c:1");
  const waits = service.lines.filter((line) => line.includes("recursive=true&wait"));
  expect(waits.map((line) => line.split("waitIndex=")[1])).toStrictEqual(["6", "7", "7", "9", "10"]);
});

test.each(["/b2", ""])(
  "drops a member that is deleted during the watch (token%s), because later members will not see it",
  async (gone) => {
    const [c, d] = [
      ["c3", "c=http://c:1", 8],
      ["d4", "d=http://d:1", 9],
    ] as const;
    await using service = await Service.start(
      script({
        size: [size("3")],
        list: [list(4), list(6, A, B), list(9, A, c, d)],
        put: [event("/a1", "a=http://a:1", 5)],
        self: [event("/a1", "a=http://a:1", 5)],
        wait: [event(gone, "", 7), event("/c3", "c=http://c:1", 8)],
      }),
    );

    expect(await joinThroughDiscovery(service.options(), SELF)).toBe(
      "a=http://a:1,c=http://c:1,d=http://d:1",
    );
  },
);

test("lists the members again after a watch is interrupted", async () => {
  await using service = await Service.start(
    script({
      size: [size("2")],
      list: [list(4), list(5, A), list(6, A, B)],
      put: [event("/a1", "a=http://a:1", 5)],
      self: [event("/a1", "a=http://a:1", 5)],
      wait: ["cut"],
    }),
  );

  expect(await joinThroughDiscovery(service.options(), SELF)).toBe("a=http://a:1,b=http://b:1");
  expect(service.pauses).toStrictEqual([2_000]);
});

test("does not increase the backoff when watches are interrupted repeatedly", async () => {
  await using service = await Service.start(
    script({
      size: [size("2")],
      list: [list(4), list(5, A), list(5, A), list(5, A), list(6, A, B)],
      put: [event("/a1", "a=http://a:1", 5)],
      self: [event("/a1", "a=http://a:1", 5)],
      wait: [{ status: 504, body: "" }, { status: 504, body: "" }, "cut"],
    }),
  );

  expect(await joinThroughDiscovery(service.options(), SELF)).toBe("a=http://a:1,b=http://b:1");
  expect(service.pauses).toStrictEqual([2_000, 2_000, 2_000]);
});

test("lists the members again after the event history is cleared", async () => {
  await using service = await Service.start(
    script({
      size: [size("2")],
      list: [list(4), list(5, A), list(2_000, A, B)],
      put: [event("/a1", "a=http://a:1", 5)],
      self: [event("/a1", "a=http://a:1", 5)],
      wait: [errorReply(400, 401, "The event in requested index is outdated and cleared")],
    }),
  );

  expect(await joinThroughDiscovery(service.options(), SELF)).toBe("a=http://a:1,b=http://b:1");
});

test("reports a full cluster after losing the race to register", async () => {
  await using service = await Service.start(
    script({
      size: [size("1")],
      list: [list(4), list(6, ["b2", "b=http://b:1", 4], A)],
      put: [event("/a1", "a=http://a:1", 5)],
      self: [event("/a1", "a=http://a:1", 5)],
      wait: [],
    }),
  );

  await expect(joinThroughDiscovery(service.options(), SELF)).rejects.toMatchObject({
    code: "E_DISCOVERY_FULL",
  });
});

test("retries an unreachable service with exponential backoff from 2 to 256 seconds", async () => {
  const failures = 10;
  await using service = await Service.start((n) =>
    n < failures ? { status: 503, body: "" } : n === failures ? size("1") : list(4, B),
  );

  expect(await readDiscovery(service.options())).toBe("b=http://b:1");
  expect(service.pauses.map((ms) => ms / 1_000)).toStrictEqual([2, 4, 8, 16, 32, 64, 128, 256, 256, 256]);
  expect(service.log.slice(0, 2)).toStrictEqual([
    "E error #0: server returned status 503 [code=discovery-unreachable]",
    `I cluster status check: error connecting to ${service.url}, retrying in 2s`,
  ]);
});

test("logs a refused connection in Go's wording", async () => {
  const gone = await Service.start(() => "cut");
  await gone[Symbol.asyncDispose]();
  const stop = new Error("enough");

  await expect(readDiscovery(gone.options(TOKEN, { pause: () => Promise.reject(stop) }))).rejects.toBe(stop);
  expect(gone.log[0]).toBe(
    `E error #0: dial tcp ${gone.url.slice("http://".length)}: connect: connection refused [code=discovery-unreachable]`,
  );
});

describe("errors", () => {
  const registered = { put: [event("/a1", "", 5)], self: [event("/a1", "", 5)], wait: [] };

  test.each([
    [
      "no size",
      { size: [errorReply(404, 100, "Key not found")], list: [] },
      "100: Key not found (/disc/tok) [9]",
    ],
    ["a bad size", { size: [size("abc")], list: [] }, "discovery: size key is bad"],
    ["size 0", { size: [size("0")], list: [] }, "discovery: size key is bad"],
    ["no v2 API", { size: [{ status: 200, body: "<html>" }], list: [] }, "discovery: bad discovery endpoint"],
    [
      "a duplicate name",
      { size: [size("2")], list: [list(4), list(6, A, ["b2", "a=http://b:1", 6])] },
      "discovery: found duplicate name",
    ],
    [
      "a registration that is not a URL",
      { size: [size("2")], list: [list(4), list(6, A, ["b2", "nonsense", 6])] },
      "discovery: invalid URL",
    ],
  ])("fails on %s", async (_name, replies, message) => {
    await using service = await Service.start(script({ ...registered, ...replies }));

    await expect(joinThroughDiscovery(service.options(), SELF)).rejects.toThrow(message);
    expect(service.pauses).toStrictEqual([]);
  });

  test("fails if the ID is already registered", async () => {
    await using service = await Service.start(
      script({
        ...registered,
        size: [size("2")],
        list: [list(4, A)],
        put: [errorReply(412, 105, "Key already exists")],
      }),
    );

    await expect(joinThroughDiscovery(service.options(), SELF)).rejects.toMatchObject({
      code: "E_DISCOVERY_DUPLICATE_ID",
      message: "discovery: found duplicate id",
    });
  });

  test("does not retry a registration whose response is lost", async () => {
    await using service = await Service.start(
      script({ ...registered, size: [size("2")], list: [list(4)], put: ["cut"] }),
    );

    await expect(joinThroughDiscovery(service.options(), SELF)).rejects.toMatchObject({
      code: "E_DISCOVERY",
    });
    expect(service.bodies).toHaveLength(1);
  });

  test.each(["garbage", "ftp://h/x", "http://"])("rejects the discovery URL %j", async (url) => {
    await expect(
      readDiscovery({ url, proxy: null, logger: recordingLogger([]), pause: () => Promise.resolve() }),
    ).rejects.toThrow(`invalid discovery URL "${url}"`);
  });

  test.each(["%%%", "htp://127.0.0.1:1"])("rejects the proxy address %s", async (proxy) => {
    await expect(
      readDiscovery({
        url: "http://127.0.0.1:1/t",
        proxy,
        logger: recordingLogger([]),
        pause: () => Promise.resolve(),
      }),
    ).rejects.toThrow(`invalid proxy address "${proxy}"`);
  });
});

test.each(["http://", ""])("sends absolute URLs to an HTTP proxy given as %sHOST:PORT", async (scheme) => {
  await using proxy = await Service.start((n) => (n === 0 ? size("1") : list(4, B)));
  const url = "http://discovery.invalid/token/";

  const cluster = await readDiscovery(
    proxy.options("", { url, proxy: proxy.url.replace("http://", scheme) }),
  );

  expect(cluster).toBe("b=http://b:1");
  expect(proxy.lines).toStrictEqual([
    "GET http://discovery.invalid/token/_config/size?quorum=false&recursive=false&sorted=false",
    "GET http://discovery.invalid/token?quorum=false&recursive=false&sorted=false",
  ]);
});

test.each(["directly", "through a proxy"])(
  "gives each address of a distant service enough time to connect, %s",
  async (route) => {
    await using service = await Service.start((n) => (n === 0 ? size("1") : list(4, B)));
    using connect = vi.spyOn(net, "connect");

    await readDiscovery(service.options(TOKEN, { proxy: route === "directly" ? null : service.url }));

    expect(connect).toHaveBeenCalledWith(expect.objectContaining({ autoSelectFamilyAttemptTimeout: 1_250 }));
  },
);

test("resolves the service with the lookup that keeps late DNS results", async () => {
  await using service = await Service.start((n) => (n === 0 ? size("1") : list(4, B)));
  using lookup = vi.spyOn(systemHosts, "lookup");
  const options = service.options(TOKEN);

  await readDiscovery({ ...options, url: options.url.replace("127.0.0.1", "localhost") });

  expect(lookup).toHaveBeenCalledWith("localhost", expect.anything(), expect.anything());
});

test("follows redirects", async () => {
  await using service = await Service.start((n) => (n === 0 ? size("1") : list(4, B)));
  await using redirector = await Service.start((_, line) => ({
    status: 307,
    body: "",
    location: service.url + line.split(" ")[1],
  }));

  expect(await readDiscovery(redirector.options())).toBe("b=http://b:1");
});
