// Checks that kv-only messages are sent only on a stream whose own request carried the capability header.

import { once } from "node:events";
import { createServer, request, type IncomingMessage, type Server } from "node:http";
import { Message, MessageType, type NodeId } from "@kv/raft";
import { decodeMessage, encodeMessage, parseNodeId } from "@kv/raft/codec";
import { describe, expect, test } from "vitest";
import { CAPABILITY_HEADER, Capabilities, protocolOf } from "./capabilities.ts";
import { CLUSTER, connectedPair, portOf, TestMember } from "../test/support/member.ts";
import { REDIAL_MS } from "./stream-reader.ts";

const A = parseNodeId("a");
const B = parseNodeId("b");
/** The network message types that etcd 2.3.8 does not have. */
const ONLY_FOR_KV = [13, 14, 15, 16, 17, 18] as const;

describe("the capability header", () => {
  test.each([
    ["1", "kv"],
    ["2", "kv"],
    ["17", "kv"],
    ["0", "etcd2"],
    ["", "etcd2"],
    ["01", "etcd2"],
    ["yes", "etcd2"],
    [undefined, "etcd2"],
    [["1", "1"], "etcd2"],
  ] as const)("maps %j to %s", (value, dialect) => {
    expect(protocolOf(value)).toBe(dialect);
  });
});

function capabilities(): { readonly reported: string[]; readonly known: Capabilities } {
  const reported: string[] = [];
  return { reported, known: new Capabilities((dialect) => reported.push(dialect)) };
}

describe("Capabilities", () => {
  test("starts unknown and then follows the latest header", () => {
    const { reported, known } = capabilities();

    expect(known.dialect).toBeNull();
    for (const dialect of ["kv", "kv", "etcd2", "kv"] as const) known.observe(dialect);

    expect(known.dialect).toBe("kv");
    expect(reported).toEqual(["kv", "etcd2", "kv"]);
  });

  test("keeps the last protocol after the peer's streams close", () => {
    const { reported, known } = capabilities();
    const stream = {};

    known.opened(stream, "kv");
    known.closed(stream);

    expect(known.dialect).toBe("kv");
    expect(reported).toEqual(["kv"]);
  });

  test("reports etcd2 while any open stream lacks the header", () => {
    const { reported, known } = capabilities();
    const silent = {};

    known.opened(silent, "etcd2");
    known.opened({}, "kv");
    known.observe("kv");
    expect(known.dialect).toBe("etcd2");
    known.closed(silent);

    expect(known.dialect).toBe("kv");
    expect(reported).toEqual(["etcd2", "kv"]);
  });
});

describe("between kv members", () => {
  test.each(ONLY_FOR_KV)("sends message type %i on the message stream", async (type) => {
    await using pair = await connectedPair();
    const { a, b } = pair;

    a.transport.send([new Message(type, B, A, 4)]);

    await b.events.until(new RegExp(`^process ${type} from a`));
    expect(b.events.count(/POST/)).toBe(0);
    expect(a.transport.droppedCount(B)).toBe(0);
    expect(a.transport.dialect(B)).toBe("kv");
    expect(a.events.count(/^b reads/)).toBe(1);
  });
});

test("sets the capability header on every raft request and response", async () => {
  await using peer = await ScriptedPeer.start();
  await using a = await TestMember.start("a");
  a.transport.addPeer(B, [peer.url]);
  a.transport.send([new Message(MessageType.Vote, B, A, 2)]);
  await peer.until(/^POST/);
  await peer.until(/msgapp/);
  await peer.until(/message/);

  const requests = peer.requests.filter(({ line }) => !line.includes("/raft/probing")); // probes omit it
  expect(requests.map(({ headers }) => headers[CAPABILITY_HEADER])).toEqual(["5", "5", "5"]);

  const from = { "x-server-from": "b" };
  const responses = await Promise.all([
    sendRequest(a, "POST", "/raft", {
      headers: from,
      body: encodeMessage(new Message(MessageType.Vote, A, B, 2)),
    }),
    sendRequest(a, "POST", "/raft", { headers: from, body: new Uint8Array([255]) }),
    sendRequest(a, "GET", "/raft/stream/message/c"),
    sendRequest(a, "GET", "/raft/stream/message/b", { headers: { "x-raft-to": "c" } }),
    sendRequest(a, "GET", "/raft/stream/message/b"),
    sendRequest(a, "POST", "/raft/snapshot", { body: new Uint8Array(8) }),
  ]);
  expect(responses.map(({ statusCode }) => statusCode)).toEqual([204, 400, 404, 412, 200, 400]);
  expect(responses.map(({ headers }) => headers[CAPABILITY_HEADER])).toEqual(Array(6).fill("5"));
  for (const response of responses) response.destroy();
});

describe("if the peer has not sent the capability header", () => {
  test.each(ONLY_FOR_KV)("does not write message type %i to its stream", async (type) => {
    await using a = await TestMember.start("a");
    a.transport.addPeer(B, ["http://127.0.0.1:1"]);
    const stream = await openMessageStream(a, null);

    a.transport.send([new Message(type, B, A, 4), new Message(MessageType.Vote, B, A, 4)]);

    expect(await firstType(stream)).toBe(MessageType.Vote);
    expect(a.transport.droppedCount(B)).toBe(1);
    expect(a.events.count(/^unreachable b/)).toBeGreaterThan(0);
    expect(a.transport.dialect(B)).toBe("etcd2");
    stream.destroy();
  });

  test("does not POST a pre-vote, even if the peer sent the header earlier", async () => {
    await using peer = await ScriptedPeer.start();
    await using a = await TestMember.start("a");
    a.transport.addPeer(B, [peer.url]);
    peer.announces = true;
    await a.events.until(/^b reads kv/);

    a.transport.send([
      new Message(MessageType.PreVote, B, A, 4),
      new Message(MessageType.PreVoteResp, B, A, 4),
      new Message(MessageType.Vote, B, A, 5),
    ]);
    await peer.until(/^POST/);

    expect(peer.posted.map(({ type }) => type)).toEqual([MessageType.Vote]);
    expect(a.transport.droppedCount(B)).toBe(2);
  });

  test("does not POST a pre-vote to a remote", async () => {
    await using peer = await ScriptedPeer.start();
    await using a = await TestMember.start("a");
    a.transport.addRemote(B, [peer.url]);

    a.transport.send([new Message(MessageType.PreVote, B, A, 4), new Message(MessageType.Vote, B, A, 5)]);
    await peer.until(/^POST/);

    expect(peer.posted.map(({ type }) => type)).toEqual([MessageType.Vote]);
  });

  test("stops pre-votes when such a stream replaces a kv stream, and resumes on the next kv stream", async () => {
    await using a = await TestMember.start("a");
    a.transport.addPeer(B, ["http://127.0.0.1:1"]);

    expect(a.transport.canReceivePreVote(B)).toBe(false);
    const first = await openMessageStream(a, "4");
    expect(a.transport.canReceivePreVote(B)).toBe(true);
    a.transport.send([new Message(MessageType.PreVote, B, A, 4)]);
    expect(await firstType(first)).toBe(MessageType.PreVote);

    const second = await openMessageStream(a, null);
    a.transport.send([new Message(MessageType.PreVote, B, A, 5), new Message(MessageType.Vote, B, A, 6)]);
    expect(await firstType(second)).toBe(MessageType.Vote);
    expect([a.transport.dialect(B), a.transport.canReceivePreVote(B)]).toEqual(["etcd2", false]);

    const third = await openMessageStream(a, "4");
    a.transport.send([new Message(MessageType.PreVote, B, A, 7)]);
    expect(await firstType(third)).toBe(MessageType.PreVote);
    expect(a.transport.dialect(B)).toBe("kv");
    for (const stream of [first, second, third]) stream.destroy();
  });
});

test("above level 0, closes the stream of etcd and rejects its requests", async () => {
  await using a = await TestMember.start("a");
  a.transport.addPeer(B, ["http://127.0.0.1:1"]);
  const stream = await openMessageStream(a, null);
  const ended = once(stream.resume(), "end");

  a.transport.requireFeatureLevel(3);

  await ended;
  const body = encodeMessage(new Message(MessageType.HeartbeatResp, A, B, 2));
  const headers = { "x-min-cluster-version": "100.3.0" };
  const responses = await Promise.all([
    sendRequest(a, "POST", "/raft", { body, announcement: null }),
    openMessageStream(a, null),
    sendRequest(a, "POST", "/raft", { body, headers, announcement: "4" }),
  ]);
  expect(responses.map(({ statusCode }) => statusCode)).toEqual([412, 412, 204]);
  for (const response of responses) response.destroy();
});

test("above level 0, announces a minimum version that etcd rejects", async () => {
  await using peer = await ScriptedPeer.start();
  await using a = await TestMember.start("a");
  a.transport.requireFeatureLevel(3);
  a.transport.addRemote(B, [peer.url]);

  a.transport.send([new Message(MessageType.Vote, B, A, 5)]);
  await peer.until(/^POST/);

  expect(peer.requests.map(({ headers }) => headers["x-min-cluster-version"])).toEqual(["100.3.0"]);
});

describe.each([
  ["1", false],
  ["2", false],
  ["3", false],
  ["4", true],
  ["5", true],
])("a kv peer that announces %s may send raft messages: %s", (announcement, isAccepted) => {
  const vote = new Message(MessageType.Vote, A, B, 2);

  test("in its own requests, even at level 0", async () => {
    await using a = await TestMember.start("a");
    a.transport.addPeer(B, ["http://127.0.0.1:1"]);

    const posted = await sendRequest(a, "POST", "/raft", { body: encodeMessage(vote), announcement });
    const stream = await openMessageStream(a, announcement);
    stream.destroy();

    expect([posted.statusCode, stream.statusCode]).toEqual(isAccepted ? [204, 200] : [412, 412]);
    expect(a.events.count(/peer-release-too-old/)).toBe(isAccepted ? 0 : 1);
  });

  test("on a stream that it serves", async () => {
    const frame = Buffer.concat([Buffer.alloc(8), encodeMessage(vote)]);
    frame.writeUInt32BE(frame.length - 8, 4);
    await using server = createServer((incoming, outgoing) => {
      if (incoming.url !== "/raft/stream/message/a") return; // only this stream ends
      outgoing.writeHead(200, { "x-etcd-cluster-id": CLUSTER, [CAPABILITY_HEADER]: announcement }).end(frame);
    }).listen(0, "127.0.0.1");
    await once(server, "listening");
    await using a = await TestMember.start("a");

    a.transport.addPeer(B, [`http://127.0.0.1:${portOf(server)}`]);
    const { what } = await a.events.until(/peer-stream-down/);

    expect(what.includes("upgrade it to 1.5")).toBe(!isAccepted);
    expect(a.events.count(/^process /) > 0).toBe(isAccepted);
  });
});

describe("protocol detection", () => {
  test("uses the header of a POST that identifies its sender", async () => {
    await using a = await TestMember.start("a");
    a.transport.addPeer(B, ["http://127.0.0.1:1"]);
    const body = encodeMessage(new Message(MessageType.HeartbeatResp, A, B, 2));

    for (const announcement of ["4", null, "4"]) {
      await sendRequest(a, "POST", "/raft", { headers: { "x-server-from": "b" }, body, announcement });
    }
    // Requests that cannot be attributed to a peer are ignored.
    await sendRequest(a, "POST", "/raft", { headers: { "x-server-from": "c" }, body });
    await sendRequest(a, "POST", "/raft", { body });

    const reported = a.events.list.map(({ what }) => what).filter((what) => what.includes(" reads "));
    expect(reported).toEqual(["b reads kv", "b reads etcd2", "b reads kv"]);
    expect(a.transport.dialect(parseNodeId("c"))).toBeNull();
  });

  test("uses stream responses, including errors, only if they carry our cluster ID", async () => {
    await using peer = await ScriptedPeer.start();
    await using a = await TestMember.start("a");
    peer.clusterId = null;
    a.transport.addPeer(B, [peer.url]);
    await a.events.until(/^timer 100$/, 2);
    expect(a.transport.dialect(B)).toBeNull();

    peer.clusterId = CLUSTER;
    a.clock.advance(REDIAL_MS);
    await a.events.until(/^b reads etcd2/);
    peer.announces = true;
    await a.events.until(/^timer 100$/, 4);
    a.clock.advance(REDIAL_MS);

    await a.events.until(/^b reads kv/);
  });
});

interface RequestOptions {
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array;
  readonly announcement?: string | null;
}

/** Sends a request as member b and resolves once the response headers arrive. */
async function sendRequest(
  member: TestMember,
  method: string,
  path: string,
  { headers = {}, body, announcement = null }: RequestOptions = {},
): Promise<IncomingMessage> {
  const outgoing = request(`${member.url}${path}`, {
    method,
    headers: {
      "x-etcd-cluster-id": CLUSTER,
      "x-server-version": "2.3.8",
      "x-min-cluster-version": "2.2.0",
      "x-raft-to": member.id,
      ...(announcement === null ? {} : { [CAPABILITY_HEADER]: announcement }),
      ...headers,
    },
  });
  outgoing.end(body);
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    outgoing.once("response", resolve);
    outgoing.once("error", reject);
  });
  response.on("error", () => {}); // the member or the test resets the connection
  if (method === "POST") response.resume();
  return response;
}

async function openMessageStream(member: TestMember, announcement: string | null): Promise<IncomingMessage> {
  return sendRequest(member, "GET", "/raft/stream/message/b", { announcement });
}

/** Returns the type of the first message on a message stream. */
async function firstType(stream: IncomingMessage): Promise<number> {
  const [chunk] = (await once(stream, "data")) as [Buffer];
  return decodeMessage(new Uint8Array(chunk.subarray(8, 8 + chunk.readUInt32BE(4)))).type;
}

/** A fake member b that rejects streams, accepts POSTs and optionally sends the capability header. */
class ScriptedPeer implements AsyncDisposable {
  readonly requests: { readonly line: string; readonly headers: IncomingMessage["headers"] }[] = [];
  readonly posted: Message[] = [];
  announces = false;
  clusterId: NodeId | null = CLUSTER;
  readonly #server: Server;
  #waiting: (() => void)[] = [];

  private constructor(server: Server) {
    this.#server = server;
    server.on("request", (incoming, outgoing) => {
      const body: Buffer[] = [];
      incoming.on("data", (chunk: Buffer) => body.push(chunk));
      incoming.on("end", () => {
        if (incoming.method === "POST") this.posted.push(decodeMessage(new Uint8Array(Buffer.concat(body))));
        if (this.clusterId !== null) outgoing.setHeader("x-etcd-cluster-id", this.clusterId);
        if (this.announces) outgoing.setHeader(CAPABILITY_HEADER, "4");
        outgoing.statusCode = incoming.method === "POST" ? 204 : 404;
        outgoing.end();
        this.requests.push({ line: `${incoming.method} ${incoming.url}`, headers: incoming.headers });
        for (const wake of this.#waiting.splice(0)) wake();
      });
    });
  }

  static async start(): Promise<ScriptedPeer> {
    const server = createServer();
    server.listen(0, "127.0.0.1");
    await once(server, "listening");
    return new ScriptedPeer(server);
  }

  get url(): string {
    return `http://127.0.0.1:${portOf(this.#server)}`;
  }

  async until(pattern: RegExp): Promise<void> {
    while (!this.requests.some(({ line }) => pattern.test(line))) {
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#server.closeAllConnections();
    this.#server.close();
    await once(this.#server, "close");
  }
}
