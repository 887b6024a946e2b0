import { Message, MessageType, type NodeId } from "@kv/raft";
import { encodeMessage, parseNodeId } from "@kv/raft/codec";
import * as fc from "fast-check";
import { afterEach, describe, expect, test } from "vitest";
import type { SpoolSnapshot } from "./body-reader.ts";
import { LINK_HEARTBEAT } from "./frames.ts";
import { HttpBodyError, type HttpRequest, type HttpResponse } from "./http.ts";
import {
  CLUSTER,
  EventLog,
  ManualClock,
  RecordingReceiver,
  recordingLogger,
  spoolInMemory,
} from "../test/support/member.ts";
import { HttpTransport } from "./transport.ts";

const US = parseNodeId("a");
const PEER = parseNodeId("b");
const REMOVED = parseNodeId("dead");

const SENDER = {
  "x-etcd-cluster-id": CLUSTER,
  "x-server-from": PEER,
  "x-server-version": "2.3.8",
  "x-min-cluster-version": "2.2.0",
};
const DIALLER = { ...SENDER, "x-raft-to": US };

interface RequestSpec {
  readonly method?: string;
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array;
  readonly bodyError?: HttpBodyError;
  readonly chunks?: readonly Uint8Array[];
}

const opened: HttpTransport[] = [];
afterEach(async () => {
  await Promise.all(opened.splice(0).map((transport) => transport.close()));
});

// Listed in the order of etcd 2.3.8's checks. Each case passes all earlier checks.
const POSTS: readonly (RequestSpec & { name: string; status: number; text: string })[] = [
  { name: "another method", method: "GET", path: "/raft", status: 405, text: "Method Not Allowed\n" },
  {
    name: "an old version",
    path: "/raft",
    headers: without("x-server-version"),
    status: 412,
    text: "incompatible version\n",
  },
  {
    name: "an invalid version",
    path: "/raft",
    headers: { ...SENDER, "x-server-version": "x" },
    status: 412,
    text: "incompatible version\n",
  },
  {
    name: "too new a version",
    path: "/raft",
    headers: { ...SENDER, "x-min-cluster-version": "3.0.0" },
    status: 412,
    text: "incompatible version\n",
  },
  {
    name: "no cluster",
    path: "/raft",
    headers: without("x-etcd-cluster-id"),
    status: 412,
    text: "cluster ID mismatch\n",
  },
  {
    name: "another cluster",
    path: "/raft",
    headers: { ...SENDER, "x-etcd-cluster-id": "c2" },
    status: 412,
    text: "cluster ID mismatch\n",
  },
  {
    name: "an aborted body",
    path: "/raft",
    headers: SENDER,
    bodyError: new HttpBodyError("aborted", ""),
    status: 400,
    text: "error reading raft message\n",
  },
  {
    name: "a body that is too large",
    path: "/raft",
    headers: SENDER,
    bodyError: new HttpBodyError("too_large", ""),
    status: 400,
    text: "error reading raft message\n",
  },
  {
    name: "an undecodable body",
    path: "/raft",
    headers: SENDER,
    body: Buffer.from("nonsense"),
    status: 400,
    text: "error unmarshaling raft message\n",
  },
  {
    name: "a removed sender",
    path: "/raft",
    headers: SENDER,
    body: heartbeat(REMOVED, US),
    status: 403,
    text: '{"message":"cannot process message from removed member"}',
  },
  {
    name: "a misaddressed message",
    path: "/raft",
    headers: SENDER,
    body: heartbeat(PEER, parseNodeId("c")),
    status: 500,
    text: "error processing raft message\n",
  },
  {
    name: "an empty body, a Hup",
    path: "/raft",
    headers: SENDER,
    body: new Uint8Array(0),
    status: 204,
    text: "",
  },
  { name: "a message", path: "/raft", headers: SENDER, body: heartbeat(PEER, US), status: 204, text: "" },
];

describe("POST /raft", () => {
  test.each(POSTS)("returns $status for $name", async (spec) => {
    const { transport, events } = member();

    const response = await transport.handler(request({ method: "POST", ...spec }));

    expect(response.status).toBe(spec.status);
    expect(response.body ?? "").toBe(spec.text);
    expect(headerOf(response, "Allow")).toBe(spec.status === 405 ? "POST" : undefined);
    expect(headerOf(response, "X-Etcd-Cluster-ID")).toBe(spec.status === 405 ? undefined : CLUSTER);
    expect(events.count(/^process/)).toBe(spec.name === "a message" ? 1 : 0);
  });

  test("accepts snapshots larger than the maximum string length", async () => {
    const { transport } = member();
    const spec = { method: "POST", path: "/raft", headers: SENDER };
    const limits: number[] = [];
    const body = (limit: number): Promise<Uint8Array> => {
      limits.push(limit);
      return Promise.resolve(encodeMessage(snapshot()));
    };

    const response = await transport.handler({ ...request(spec), body });

    expect(response.status).toBe(204);
    expect(limits).toEqual([4 * 1024 ** 3]);
  });

  test("returns 500 if the receiver throws", async () => {
    const { transport, receiver } = member();
    receiver.process = () => {
      throw new Error("stopped");
    };

    const response = await transport.handler(
      request({ method: "POST", path: "/raft", headers: SENDER, body: heartbeat(PEER, US) }),
    );

    expect(response).toMatchObject({ status: 500, body: "error processing raft message\n" });
  });

  test("does not pass local message types to raft", async () => {
    const { transport, events } = member();
    const internal = [
      MessageType.Hup,
      MessageType.Beat,
      MessageType.Unreachable,
      MessageType.SnapStatus,
      MessageType.CheckQuorum,
      MessageType.StorageAppendResp,
      MessageType.StorageApplyResp,
    ];

    for (const type of internal) {
      const body = encodeMessage(new Message(type, US, PEER, 1));
      expect(
        await transport.handler(request({ method: "POST", path: "/raft", headers: SENDER, body })),
      ).toMatchObject({
        status: 204,
      });
    }

    expect(events.count(/^process/)).toBe(0);
  });

  test("copies a body that is a view of a larger buffer", async () => {
    const { transport, events } = member();
    const message = new Message(MessageType.Prop, US, PEER);
    message.entries = [{ term: 0, index: 0, type: 0, data: new Uint8Array(10) }];
    const encoded = encodeMessage(message);
    const slab = new Uint8Array(65_536);
    slab.set(encoded, 100);

    const body = slab.subarray(100, 100 + encoded.length);
    await transport.handler(request({ method: "POST", path: "/raft", headers: SENDER, body }));

    const received = (await events.until(/^process/)).message;
    expect(received?.entries[0]?.data?.buffer.byteLength).toBe(encoded.length);
  });
});

const STREAMS: readonly (RequestSpec & { name: string; status: number; text: string })[] = [
  {
    name: "another method",
    method: "POST",
    path: "/raft/stream/msgapp/b",
    status: 405,
    text: "Method Not Allowed\n",
  },
  {
    name: "an old version",
    path: "/raft/stream/msgapp/b",
    headers: { "x-etcd-cluster-id": CLUSTER },
    status: 412,
    text: "incompatible version\n",
  },
  {
    name: "another cluster",
    path: "/raft/stream/msgapp/b",
    headers: { ...DIALLER, "x-etcd-cluster-id": "c2" },
    status: 412,
    text: "cluster ID mismatch\n",
  },
  {
    name: "an unknown kind",
    path: "/raft/stream/other/b",
    headers: DIALLER,
    status: 404,
    text: "invalid path\n",
  },
  {
    name: "a kind that is too deep",
    path: "/raft/stream/msgapp/b/c",
    headers: DIALLER,
    status: 404,
    text: "invalid path\n",
  },
  {
    name: "the etcd 2.0 stream",
    path: "/raft/stream/b",
    headers: DIALLER,
    status: 404,
    text: "invalid path\n",
  },
  {
    name: "an invalid ID",
    path: "/raft/stream/msgapp/xyz",
    headers: DIALLER,
    status: 404,
    text: "invalid from\n",
  },
  { name: "no id", path: "/raft/stream/msgapp/", headers: DIALLER, status: 404, text: "invalid from\n" },
  {
    name: "a removed member",
    path: "/raft/stream/message/dead",
    headers: DIALLER,
    status: 410,
    text: "removed member\n",
  },
  {
    name: "an unknown member",
    path: "/raft/stream/message/c",
    headers: DIALLER,
    status: 404,
    text: "error sender not found\n",
  },
  {
    name: "a wrong X-Raft-To",
    path: "/raft/stream/message/b",
    headers: { ...DIALLER, "x-raft-to": "c" },
    status: 412,
    text: "to field mismatch\n",
  },
  {
    name: "a missing X-Raft-To",
    path: "/raft/stream/message/b",
    headers: SENDER,
    status: 412,
    text: "to field mismatch\n",
  },
];

describe("GET /raft/stream", () => {
  test.each(STREAMS)("returns $status for $name", async (spec) => {
    const { transport } = member();

    const response = await transport.handler(request({ method: "GET", ...spec }));

    expect(response.status).toBe(spec.status);
    expect(response.body).toBe(spec.text);
    expect(headerOf(response, "Allow")).toBe(spec.status === 405 ? "GET" : undefined);
    expect(headerOf(response, "X-Server-Version")).toBe(spec.status === 405 ? undefined : "2.3.8");
  });

  test.each(["msgapp", "message"])(
    "returns 200 and a streaming body for a peer's %s stream",
    async (kind) => {
      const { transport } = member();

      const response = await transport.handler(
        request({ method: "GET", path: `/raft/stream/${kind}/b`, headers: DIALLER }),
      );

      expect(response.status).toBe(200);
      expect(headerOf(response, "X-Etcd-Cluster-ID")).toBe(CLUSTER);
      expect(headerOf(response, "X-Server-Version")).toBe("2.3.8");
      expect(typeof response.body).toBe("object");
    },
  );

  test("registers at most 64 unknown members as remotes", async () => {
    const { transport, events } = member();
    for (let i = 0; i < 100; i++) {
      const headers = {
        ...DIALLER,
        "x-peerurls": i % 10 === 0 ? "nonsense" : "http://127.0.0.1:1,http://127.0.0.1:2",
      };
      await transport.handler(request({ method: "GET", path: `/raft/stream/msgapp/f${i}`, headers }));
    }

    transport.send(
      Array.from({ length: 100 }, (_, i) => new Message(MessageType.AppResp, parseNodeId(`f${i}`), US, 1)),
    );

    expect(events.count(/^debug message to an unknown member/)).toBe(100 - 64);
  });
});

test("warns if two processes alternately dial as the same member", async () => {
  const { transport, events } = member();
  const dial = async (process: string): Promise<void> => {
    const headers = { ...DIALLER, "x-kv-process": process };
    await transport.handler(request({ method: "GET", path: `/raft/stream/message/${PEER}`, headers }));
  };

  for (const process of ["1", "2", "1"]) await dial(process);
  expect(events.count(/^warn .*duplicate-peer-process/)).toBe(0);
  await dial("2");

  expect(events.count(/^warn .*duplicate-peer-process/)).toBe(1);
});

test("returns a proposal to the receiver while the message stream may reopen, then POSTs it", async () => {
  const { transport, receiver } = member();
  const reported: string[] = [];
  Object.assign(receiver, {
    proposalKept: ({ term }: Message) => reported.push(`kept ${term}`),
    proposalPosted: ({ term }: Message) => reported.push(`posted ${term}`),
    streamOpened: (id: NodeId) => reported.push(`opened by ${id}`),
  });
  const propose = (term: number): void => transport.send([new Message(MessageType.Prop, PEER, US, term)]);
  const path = `/raft/stream/message/${PEER}`;

  propose(1);
  const { body } = await transport.handler(request({ method: "GET", path, headers: DIALLER }));
  propose(2);
  await transport.handler(request({ method: "GET", path, headers: DIALLER })); // replaces the first stream

  expect(reported).toEqual(["kept 1", `opened by ${PEER}`, "kept 2", `opened by ${PEER}`]);
  expect(body).not.toBeNull();

  const other = member();
  Object.assign(other.receiver, {
    proposalKept: () => reported.push("kept"),
    proposalPosted: () => reported.push("posted"),
  });
  other.clock.advance(2_000);
  other.transport.send([new Message(MessageType.Prop, PEER, US, 3)]);
  expect(reported.at(-1)).toBe("posted");
});

const SNAPSHOTS: readonly (RequestSpec & { name: string; status: number; text: string })[] = [
  {
    name: "another method",
    method: "PUT",
    path: "/raft/snapshot",
    status: 405,
    text: "Method Not Allowed\n",
  },
  { name: "an old version", path: "/raft/snapshot", status: 412, text: "incompatible version\n" },
  {
    name: "another cluster",
    path: "/raft/snapshot",
    headers: { ...SENDER, "x-etcd-cluster-id": "" },
    status: 412,
    text: "cluster ID mismatch\n",
  },
  {
    name: "nothing",
    path: "/raft/snapshot",
    headers: SENDER,
    chunks: [],
    status: 400,
    text: "failed to decode raft message (unexpected EOF)\n",
  },
  {
    name: "half a message",
    path: "/raft/snapshot",
    headers: SENDER,
    chunks: [framed(snapshot()).subarray(0, 30)],
    status: 400,
    text: "failed to decode raft message (unexpected EOF)\n",
  },
  {
    name: "another message",
    path: "/raft/snapshot",
    headers: SENDER,
    chunks: [framed(LINK_HEARTBEAT)],
    status: 400,
    text: "wrong raft message type\n",
  },
  {
    name: "a snapshot and a database",
    path: "/raft/snapshot",
    headers: SENDER,
    chunks: [framed(snapshot()), new Uint8Array(99)],
    status: 204,
    text: "",
  },
];

describe("POST /raft/snapshot", () => {
  test.each(SNAPSHOTS)("returns $status for $name", async (spec) => {
    const { transport, events } = member();

    const response = await transport.handler(request({ method: "POST", ...spec }));

    expect(response.status).toBe(spec.status);
    expect(response.body ?? "").toBe(spec.text);
    expect(events.count(/^process 7/)).toBe(spec.status === 204 ? 1 : 0);
  });

  test("returns 400 for an oversized length without reading further", async () => {
    const { transport } = member();
    const chunks = [Buffer.from("7fffffffffffffff", "hex")];

    const response = await transport.handler(
      request({ method: "POST", path: "/raft/snapshot", headers: SENDER, chunks }),
    );

    expect(response.status).toBe(400);
  });

  test("returns 500 for a database above 8 GiB", async () => {
    const { transport } = member();
    const large = new Uint8Array(64 << 20);
    const chunks = [framed(snapshot()), ...Array.from({ length: 129 }, () => large)];

    const response = await transport.handler(
      request({ method: "POST", path: "/raft/snapshot", headers: SENDER, chunks }),
    );

    expect(response.status).toBe(500);
  });

  test("returns 500 if the sender disconnects during the database", async () => {
    const { transport, events } = member();
    const broken = request({ method: "POST", path: "/raft/snapshot", headers: SENDER });
    const response = await transport.handler({ ...broken, chunks: brokenOff() });

    expect(response.status).toBe(500);
    expect(events.count(/^process/)).toBe(0);
  });
});

test("either passes a spooled snapshot to raft, or discards it and logs the rejection", async () => {
  const cases = fc.record({
    isMerged: fc.boolean(),
    from: fc.constantFrom(PEER, REMOVED),
    to: fc.constantFrom(US, PEER),
    fault: fc.constantFrom(null, "receiver", "connection"),
  });
  await fc.assert(
    fc.property(cases, async ({ isMerged, from, to, fault }) => {
      const { transport, events, receiver } = member();
      const spoolSnapshot: SpoolSnapshot = async (state, meta) => {
        const source = await spoolInMemory(state, meta);
        events.add("spooled");
        const discard = (): void => events.add("discarded");
        return { ...source, spool: { isDiscarded: () => false, claim: () => {}, discard } };
      };
      Object.assign(receiver, { spoolSnapshot });
      if (fault === "receiver") receiver.process = () => expect.fail("the member is stopping");
      const message = Object.assign(snapshot(), { from, to });
      async function* chunks(): AsyncGenerator<Uint8Array> {
        yield isMerged ? framed(message) : encodeMessage(message);
        if (fault === "connection") throw new HttpBodyError("aborted", "the client went away");
      }
      const headers = { ...SENDER, "transfer-encoding": "chunked" };
      const head = request({ method: "POST", path: isMerged ? "/raft/snapshot" : "/raft", headers });

      const { status } = await transport.handler({ ...head, chunks: chunks() });

      const isAccepted = from === PEER && to === US && fault === null;
      expect(status === 204).toBe(isAccepted);
      expect(events.count(/^(process|discarded)/)).toBe(events.count(/^spooled/));
      expect(events.count(/^warn .*(snapshot-rejected|peer-message-invalid)/)).toBe(isAccepted ? 0 : 1);
    }),
  );
});

test("responds to any probe with the wall-clock time", async () => {
  const { transport } = member();

  const response = await transport.handler(request({ method: "GET", path: "/raft/probing" }));

  expect(response.status).toBe(200);
  expect(response.body).toBe('{"OK":true,"Now":"2027-01-15T08:00:01.000Z"}\n');
});

test.each(["/", "/members", "/version", "/raft/", "/raft/stream", "/raftx", "/leases", "/v2/keys"])(
  "returns 404 for %s",
  async (path) => {
    const { transport } = member();

    expect(await transport.handler(request({ method: "GET", path, headers: DIALLER }))).toMatchObject({
      status: 404,
      body: "404 page not found\n",
    });
  },
);

test("responds to arbitrary request bodies without throwing", async () => {
  const { transport } = member();
  await fc.assert(
    fc.property(
      fc.constantFrom("/raft", "/raft/snapshot"),
      fc.uint8Array({ maxLength: 300 }),
      async (path, body) => {
        const response = await transport.handler(
          request({ method: "POST", path, headers: SENDER, body, chunks: [body] }),
        );
        expect([204, 400, 403, 500]).toContain(response.status);
      },
    ),
    { numRuns: 1000 },
  );
});

test("responds to arbitrary paths, methods and headers without throwing", async () => {
  const { transport } = member();
  const text = fc.uint8Array({ maxLength: 20 }).map((bytes) => Buffer.from(bytes).toString("latin1"));
  const someHeaders = fc.record(
    {
      "x-etcd-cluster-id": text,
      "x-server-version": text,
      "x-min-cluster-version": text,
      "x-raft-to": text,
      "x-peerurls": text,
    },
    { requiredKeys: [] },
  );
  const path = fc.oneof(
    text,
    text.map((tail) => `/raft/stream/msgapp/${tail}`),
    fc.constant("/raft"),
  );
  await fc.assert(
    fc.property(fc.constantFrom("GET", "POST"), path, someHeaders, async (method, where, headers) => {
      const response = await transport.handler(
        request({ method, path: where, headers: { ...DIALLER, ...headers }, body: new Uint8Array(0) }),
      );
      expect(response.status).toBeGreaterThanOrEqual(200);
    }),
    { numRuns: 300 },
  );
});

function member(): {
  transport: HttpTransport;
  events: EventLog;
  receiver: RecordingReceiver;
  clock: ManualClock;
} {
  const events = new EventLog();
  const receiver = new RecordingReceiver(events);
  receiver.removed.add(REMOVED);
  const clock = new ManualClock(events);
  const transport = new HttpTransport(
    { id: US, clusterId: CLUSTER, peerUrls: [], version: "2.3.8", minClusterVersion: "2.2.0" },
    { receiver, stats: receiver, clock, logger: recordingLogger(events) },
  );
  transport.addPeer(PEER, ["http://127.0.0.1:1"]);
  opened.push(transport);
  return { transport, events, receiver, clock };
}

function request(spec: RequestSpec): HttpRequest {
  const { bodyError, body = new Uint8Array(0) } = spec;
  async function* chunks(): AsyncGenerator<Uint8Array> {
    yield* spec.chunks ?? [];
  }
  return {
    method: spec.method ?? "GET",
    path: spec.path,
    rawPath: spec.path,
    query: "",
    header: (name) => spec.headers?.[name],
    headers: Object.entries(spec.headers ?? {}),
    body: () => (bodyError === undefined ? Promise.resolve(body) : Promise.reject(bodyError)),
    latin1: () => Promise.reject(new Error("peers send bytes")),
    chunks: chunks(),
    remote: { address: "127.0.0.1" },
    signal: new AbortController().signal,
  };
}

async function* brokenOff(): AsyncGenerator<Uint8Array> {
  yield framed(snapshot());
  throw new HttpBodyError("aborted", "the client went away");
}

function headerOf(response: HttpResponse, name: string): string | undefined {
  return response.headers.find(([header]) => header === name)?.[1];
}

function without(name: string): Record<string, string> {
  return Object.fromEntries(Object.entries(SENDER).filter(([header]) => header !== name));
}

function heartbeat(from: NodeId, to: NodeId): Uint8Array {
  return encodeMessage(new Message(MessageType.Heartbeat, to, from, 3));
}

function snapshot(): Message {
  const message = new Message(MessageType.Snap, US, PEER, 3);
  const confState = { voters: [US], learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false };
  message.snapshot = { meta: { index: 9, term: 3, confState }, data: new Uint8Array(50) };
  return message;
}

function framed(message: Message): Uint8Array {
  const bytes = encodeMessage(message);
  const length = Buffer.alloc(8);
  length.writeBigUInt64BE(BigInt(bytes.length));
  return Buffer.concat([length, bytes]);
}
