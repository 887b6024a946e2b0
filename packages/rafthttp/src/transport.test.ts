import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";
import { EntryType, Message, MessageType, type NodeId } from "@kv/raft";
import { parseNodeId } from "@kv/raft/codec";
import { describe, expect, test } from "vitest";
import { connectedPair, EventLog, portOf, TestMember } from "../test/support/member.ts";
import { QUICK_REDIAL_MS, REDIAL_MS, STREAM_READ_TIMEOUT_MS } from "./stream-reader.ts";
import { LINK_HEARTBEAT_MS, STREAM_QUEUE_LIMIT } from "./stream-writer.ts";

const A = parseNodeId("a");
const B = parseNodeId("b");
const C = parseNodeId("c");

describe("between two connected members", () => {
  test("sends appends on the append stream and other messages on the message stream", async () => {
    await using pair = await connectedPair();
    const { a, b } = pair;
    const sent = [append(A, B, 4, 2), append(A, B, 6, 1), append(A, B, 7, 0), heartbeat(A, B, 7)];

    a.transport.send(sent);
    await b.events.until(/^process 3/, 3);
    await b.events.until(/^process 8/);

    const appends = b.events.list.filter(({ what }) => what.startsWith("process 3"));
    expect(appends.map(({ message }) => message)).toEqual(sent.slice(0, 3));
    expect((await b.events.until(/^process 8/)).message).toEqual(sent[3]);
    expect(b.events.count(/POST/)).toBe(0);
    expect(a.events.count(/^sent append b/)).toBe(3);
    expect(b.events.count(/^received append a/)).toBe(3);
    expect(a.transport.activeSince(B)).not.toBeNull();
  });

  test("delivers messages in both directions and in order", async () => {
    await using pair = await connectedPair();
    const { a, b } = pair;

    for (let i = 0; i < 50; i++) a.transport.send([append(A, B, i, 1)]);
    b.transport.send([new Message(MessageType.HeartbeatResp, A, B, 5)]);

    await b.events.until(/^process 3 from a/, 50);
    await a.events.until(/^process 9 from b/);
    const indexes = b.events.list
      .filter(({ message }) => message !== null)
      .map(({ message }) => message?.index);
    expect(indexes).toEqual(Array.from({ length: 50 }, (_, i) => i));
  });

  test("delivers a 3 MiB entry on the append stream", async () => {
    await using pair = await connectedPair();
    const { a, b } = pair;
    const message = append(A, B, 1, 0);
    message.entries = [{ term: 3, index: 2, type: EntryType.Normal, data: new Uint8Array(3 << 20).fill(7) }];

    a.transport.send([message]);

    const received = (await b.events.until(/^process 3/)).message;
    expect(received?.entries[0]?.data?.length).toBe(3 << 20);
    expect(received?.entries[0]?.data?.every((byte) => byte === 7)).toBe(true);
  });

  test("POSTs a snapshot and reports its delivery", async () => {
    await using pair = await connectedPair();
    const { a, b } = pair;

    a.transport.send([snapshot(A, B)]);

    await a.events.until(/^snapshot b delivered/);
    expect(b.events.count(/^204 POST \/raft$/)).toBe(1);
    expect((await b.events.until(/^process 7/)).message?.snapshot.data).toEqual(
      new Uint8Array(100_000).fill(1),
    );
  });

  test("reconnects to a restarted peer", async () => {
    await using pair = await connectedPair();
    const { a, b } = pair;
    const port = b.port;
    await b[Symbol.asyncDispose]();
    await a.events.until(/^timer 20$/, 2);
    expect(a.events.count(/^warn stream is down/)).toBe(1); // the second warning is rate-limited
    expect(a.transport.activeSince(B)).toBeNull();

    await using again = await TestMember.start("b", port);
    again.transport.addPeer(A, [a.url]);
    a.clock.advance(REDIAL_MS);
    await again.events.until(/^200 GET \/raft\/stream\/message\/a/);
    await a.events.until(/^200 GET \/raft\/stream\/message\/b/, 2);
    a.transport.send([heartbeat(A, B, 3)]);
    again.transport.send([heartbeat(B, A, 4)]);

    await again.events.until(/^process 8 from a/);
    await a.events.until(/^process 8 from b/);
  });

  test("a peer is reported down once, after it closed its last stream and refused a new connection", async () => {
    await using pair = await connectedPair();
    const { a, b } = pair;
    b.transport.send([heartbeat(B, A, 1), append(B, A, 1, 1)]);
    await a.events.until(/^process \d from b/, 2);

    b.server.close();
    b.server.closeAllConnections(); // the streams that b dialled stay open
    await a.events.until(/^timer 20$/, 2);
    a.clock.advance(QUICK_REDIAL_MS);
    await a.events.until(/^timer 100$/, 2);
    await b.transport.close();
    await a.events.until(/^unreachable b/, 2);
    expect(a.events.count(/^b has ended/)).toBe(0);

    a.clock.advance(REDIAL_MS);
    await a.events.until(/^timer 100$/, 4);
    expect(a.events.count(/^b has ended/)).toBe(1);
  });

  test("a peer is not reported down if all connections are reset and it accepts new ones", async () => {
    await using pair = await connectedPair();
    const { a, b } = pair;

    for (const { server } of [a, b]) server.closeAllConnections();
    await a.events.until(/^timer 20$/, 2);
    await a.events.until(/^unreachable b/, 2);
    a.clock.advance(QUICK_REDIAL_MS);

    await a.events.until(/^info peer became active/, 2);
    expect(a.events.count(/^b has ended/)).toBe(0);
  });

  test("messages fall back to the pipeline if the peer reports that our stream is not arriving", async () => {
    await using a = await TestMember.start("a");
    await using b = await TestMember.start("b");
    await using firewall = await HangingServer.start();
    b.transport.addPeer(A, [firewall.url]);
    a.transport.addPeer(B, [b.url]);
    await b.events.until(/^200 GET \/raft\/stream/, 2);
    // A stream that stays open at a's end, but that b does not read.
    using _ = await openStream(a, B, "message");
    const exchangeLinkHeartbeat = async (round: number): Promise<void> => {
      a.clock.advance(LINK_HEARTBEAT_MS + 1);
      b.clock.advance(LINK_HEARTBEAT_MS + 1);
      b.transport.send([heartbeat(B, A, round)]);
      await a.events.until(/^process 8 from b/, round);
    };

    for (const round of [1, 2]) await exchangeLinkHeartbeat(round);
    expect(a.events.count(/not receiving/)).toBe(0); // the report may predate the stream
    await exchangeLinkHeartbeat(3);
    expect(a.events.count(/not receiving/)).toBe(1);
    a.transport.send([new Message(MessageType.HeartbeatResp, B, A, 3)]);

    await b.events.until(/^204 POST \/raft$/);
  });

  test("does not report a peer as down if its streams only time out", async () => {
    await using pair = await connectedPair();
    const { a, b } = pair;
    b.clock.advance(STREAM_READ_TIMEOUT_MS); // b's readers time out
    await a.events.until(/^info peer became inactive/);

    a.clock.advance(STREAM_READ_TIMEOUT_MS);
    await a.events.until(/^timer 100$/, 2);

    expect(a.events.count(/^b has ended/)).toBe(0);
  });

  test("redials a stream after 5 s without data", async () => {
    await using pair = await connectedPair();
    const { a, b } = pair;

    a.clock.advance(STREAM_READ_TIMEOUT_MS); // b's clock is paused, so it sends no link heartbeats
    await a.events.until(/^warn stream is down .*read timed out after 5000 ms/);
    await a.events.until(/^timer 100$/, 2);
    await b.events.until(/^info peer became inactive/);
    a.clock.advance(REDIAL_MS);

    await b.events.until(/^200 GET \/raft\/stream\/message\/a/, 2);
  });

  test("keeps a stream open with link heartbeats and does not pass them to raft", async () => {
    await using pair = await connectedPair();
    const { a, b } = pair;

    for (let i = 1; i <= 6; i++) {
      b.clock.advance(LINK_HEARTBEAT_MS);
      // These messages arrive after b's link heartbeats.
      b.transport.send([heartbeat(B, A, i), append(B, A, i, 1)]);
      await a.events.until(/^process 8 from b/, i);
      await a.events.until(/^process 3 from b/, i);
      a.clock.advance(LINK_HEARTBEAT_MS);
    }

    expect(a.events.count(/stream is down/)).toBe(0);
    expect(a.events.count(/^process/)).toBe(12);
  });

  test("disconnects a removed peer, drops messages to it and rejects its streams", async () => {
    await using pair = await connectedPair();
    const { a, b } = pair;

    a.receiver.removed.add(B);
    a.transport.removePeer(B);
    a.transport.send([heartbeat(A, B, 1)]);
    await b.events.until(/^timer 20$/, 2);
    b.clock.advance(REDIAL_MS);

    await b.events.until(/^removed by cluster/);
    expect(a.events.count(/^410 GET/)).toBeGreaterThan(0);
    expect(b.events.count(/^process/)).toBe(0);
    expect(a.transport.activeSince(B)).toBeNull();
  });

  test("warns about a vote request to a member that was never added", async () => {
    await using pair = await connectedPair();
    const { a } = pair;

    a.transport.send([heartbeat(A, C, 7)]);
    expect(a.events.count(/^warn/)).toBe(0);
    for (const type of [MessageType.PreVote, MessageType.Vote])
      a.transport.send([new Message(type, C, A, 5)]);

    expect(a.events.count(/^warn .*unknown-vote-recipient/)).toBe(1);
  });

  test("leaves no timers or connections after close", async () => {
    await using pair = await connectedPair();
    const { a, b } = pair;
    await a.transport.close();
    await a.transport.close();
    await b[Symbol.asyncDispose]();

    expect(a.clock.timerCount).toBe(0);
    expect(b.clock.timerCount).toBe(0);
    expect(() => a.transport.addPeer(B, ["http://127.0.0.1:1"])).toThrow(
      expect.objectContaining({ code: "E_CLOSED" }),
    );
  });
});

describe("without streams", () => {
  test("POSTs messages to a peer that does not know this member", async () => {
    await using a = await TestMember.start("a");
    await using b = await TestMember.start("b");
    a.transport.addPeer(B, [b.url]);

    a.transport.send([heartbeat(A, B, 1), append(A, B, 1, 1)]);

    await b.events.until(/^process 8/);
    await b.events.until(/^process 3/);
    await a.events.until(/^succeeded b/);
    expect(b.events.count(/^204 POST \/raft$/)).toBe(2);
    expect(b.events.count(/^404 GET \/raft\/stream/)).toBe(2);
  });

  test("keeps a peer active while it rejects streams with 404", async () => {
    await using a = await TestMember.start("a");
    await using b = await TestMember.start("b");
    a.transport.addPeer(B, [b.url]);

    for (let round = 1; round <= 3; round++) {
      await a.events.until(/^timer 100$/, 2 * round); // both dials were rejected
      a.transport.send([append(A, B, round, 0)]);
      await a.events.until(/^succeeded b/, round);
      a.clock.advance(REDIAL_MS);
    }

    await a.events.until(/^timer 100$/, 8);
    expect(b.events.count(/^404 GET/)).toBe(8);
    expect(a.events.count(/^info peer became inactive/)).toBe(0);
  });

  test("POSTs to an unknown member at the URLs from its stream request", async () => {
    await using a = await TestMember.start("a");
    await using b = await TestMember.start("b");
    a.transport.addPeer(B, [b.url]);
    await b.events.until(/^404 GET \/raft\/stream/);

    b.transport.send([new Message(MessageType.AppResp, A, B, 2)]);

    await a.events.until(/^process 4 from b/);
  });

  test("prefers a peer to a remote with the same ID", async () => {
    await using a = await TestMember.start("a");
    await using b = await TestMember.start("b");
    a.transport.addRemote(B, ["http://127.0.0.1:1"]);
    a.transport.addPeer(B, [b.url]);

    a.transport.send([heartbeat(A, B, 1)]);

    await b.events.until(/^process 8/);
  });

  test("fails over to the next URL", async () => {
    await using a = await TestMember.start("a");
    await using b = await TestMember.start("b");
    a.transport.addRemote(B, [await closedUrl(), b.url].toSorted());

    do a.transport.send([heartbeat(A, B, 1)]);
    while (await firstOf(a.events.until(/^unreachable/, 1), b.events.until(/^process 8/)));
    a.transport.send([heartbeat(A, B, 1)]);

    await b.events.until(/^process 8/);
  });

  test("resolves a host name in a peer URL", async () => {
    await using a = await TestMember.start("a");
    await using b = await TestMember.start("b");
    a.transport.addRemote(B, [`http://localhost:${b.port}`]);

    a.transport.send([heartbeat(A, B, 1)]);

    await b.events.until(/^process 8/);
  });

  test("reports an undeliverable snapshot as lost", async () => {
    await using a = await TestMember.start("a");
    a.transport.addRemote(B, [await closedUrl()]);

    a.transport.send([snapshot(A, B)]);

    await a.events.until(/^snapshot b lost/);
    expect(a.events.count(/^unreachable b/)).toBe(1);
  });

  test("reports a snapshot for an unknown member as lost", async () => {
    await using a = await TestMember.start("a");

    a.transport.send([snapshot(A, B)]);

    expect(a.events.count(/^snapshot b lost/)).toBe(1);
  });

  test.each(["addPeer", "addRemote"] as const)(
    "reports a snapshot in flight as lost if the member is removed after %s",
    async (add) => {
      await using a = await TestMember.start("a");
      await using b = await TestMember.start("b");
      await using hung = await HangingServer.start();
      a.transport[add](B, [b.url]);
      a.transport.send([snapshot(A, B)]);
      await a.events.until(/^snapshot b delivered/);
      a.transport.removePeer(B);
      expect(a.events.count(/^snapshot b lost/)).toBe(0);
      a.transport[add](B, [hung.url]);
      a.transport.send([snapshot(A, B)]);

      a.transport.removePeer(B);

      expect(a.events.count(/^snapshot b lost/)).toBe(1);
    },
  );

  test("does not time out a slow snapshot that makes progress", async () => {
    await using a = await TestMember.start("a");
    await using b = await TestMember.start("b");
    a.transport.addRemote(B, [b.url]);

    a.transport.send([snapshotOf(3, async () => a.clock.advance(299_000))]);

    await a.events.until(/^snapshot b/);
    expect(a.events.count(/^snapshot b delivered/)).toBe(1);
  });

  test("reports removal from the cluster on a 403", async () => {
    await using a = await TestMember.start("a");
    await using b = await TestMember.start("b");
    b.receiver.removed.add(A);
    a.transport.addRemote(B, [b.url]);

    a.transport.send([heartbeat(A, B, 1)]);

    await a.events.until(/^removed by cluster/);
    expect(b.events.count(/^403 POST \/raft$/)).toBe(1);
    expect(b.events.count(/^process/)).toBe(0);
  });

  test("ignores a 403 or 410 without our cluster ID", async () => {
    await using a = await TestMember.start("a");
    await using proxy = await HangingServer.start((line) => {
      const status = line.startsWith("POST") ? "403 Forbidden" : line.startsWith("GET") ? "410 Gone" : null;
      return status === null ? "" : `HTTP/1.1 ${status}\r\nContent-Length: 0\r\n\r\n`;
    });
    a.transport.addPeer(B, [proxy.url]);

    a.transport.send([heartbeat(A, B, 1)]);

    await a.events.until(/^unreachable b/);
    await a.events.until(/^timer 100$/, 2); // both streams are redialled
    expect(a.events.count(/^removed by cluster/)).toBe(0);
  });

  test("reuses connections", async () => {
    await using a = await TestMember.start("a");
    await using b = await TestMember.start("b");
    let connectionCount = 0;
    b.server.on("connection", () => connectionCount++);
    a.transport.addRemote(B, [b.url]);

    for (let i = 1; i <= 5; i++) {
      a.transport.send([append(A, B, i, 0)]);
      await a.events.until(/^succeeded b/, i);
    }

    expect(connectionCount).toBeLessThanOrEqual(2); // the first may still be busy when success is reported
  });
});

describe("a hung peer", () => {
  test("does not block send: 68 POSTs are accepted and time out, and the rest are reported as dropped", async () => {
    await using a = await TestMember.start("a");
    await using hung = await HangingServer.start();
    a.transport.addPeer(B, [hung.url]);

    a.transport.send(Array.from({ length: 100 }, (_, i) => append(A, B, i, 0)));
    a.transport.send([snapshot(A, B)]);

    expect(a.events.count(/^unreachable b/)).toBe(100 - 68 + 1);
    expect(a.events.count(/^snapshot b lost/)).toBe(1);
    expect(a.transport.droppedCount(B)).toBe(100 - 68 + 1);

    await hung.events.until(/^POST/, 4);
    a.clock.advance(10_000);
    await a.events.until(/^unreachable b/, 33 + 4);
    await hung.events.until(/^POST/, 8); // the next four start
  });

  test("fails a snapshot after five minutes without progress, whatever its size", async () => {
    await using a = await TestMember.start("a");
    await using hung = await HangingServer.start();
    a.transport.addRemote(B, [hung.url]);
    const [stuck, over] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const message = snapshotOf(2_000, async (chunk) => {
      if (chunk === 0) return;
      stuck.resolve();
      await over.promise;
    });

    a.transport.send([message]);
    await stuck.promise;
    a.clock.advance(300_000);

    await a.events.until(/^snapshot b lost/);
    over.resolve();
  });

  test.each(["dials", "posts"])("fails a snapshot once a new process of the peer %s", async (contact) => {
    await using a = await TestMember.start("a");
    await using hung = await HangingServer.start();
    await using first = await TestMember.start("b");
    await using second = await TestMember.start("b");
    const contactFrom = ({ transport }: TestMember): void => {
      if (contact === "dials") return transport.addPeer(A, [a.url]);
      transport.addRemote(A, [a.url]);
      transport.send([heartbeat(B, A, 0)]);
    };
    a.transport.addPeer(B, [hung.url]);
    contactFrom(first);
    await a.events.until(/^20[04] (POST|GET .*stream)/, contact === "dials" ? 2 : 1);
    a.transport.send([snapshot(A, B)]);
    await hung.events.until(/^POST/);
    expect(a.events.count(/^snapshot b/)).toBe(0);

    contactFrom(second);

    await a.events.until(/^snapshot b lost/);
    expect(a.events.count(/failed to send snapshot/)).toBe(0);
  });

  test("fails a snapshot once a new process of a peer that cannot dial accepts a stream", async () => {
    await using a = await TestMember.start("a");
    await using hung = await HangingServer.start();
    await using first = await TestMember.start("b");
    await using second = await TestMember.start("b");
    for (const b of [first, second]) b.transport.addPeer(A, [hung.url]);
    a.transport.addPeer(B, [first.url]);
    await a.events.until(/^info peer became active/);
    a.transport.updatePeer(B, [hung.url]);
    a.transport.send([snapshot(A, B)]);
    await hung.events.until(/^POST/);
    a.transport.updatePeer(B, [second.url]);

    await first[Symbol.asyncDispose]();
    await a.events.until(/stream is down/);
    expect(a.events.count(/^snapshot b/)).toBe(0);
    a.clock.advance(REDIAL_MS);

    await a.events.until(/^snapshot b lost/);
  });

  test("loses its stream after not reading for 5 s, and the queue bounds memory", async () => {
    await using a = await TestMember.start("a");
    await using b = await TestMember.start("b");
    a.transport.addPeer(B, [b.url]);
    await b.events.until(/^404 GET/, 2); // the test dials a in place of b
    using socket = await openStream(a, B);
    socket.pause();
    const data = new Uint8Array(8 << 20);
    const large = Array.from({ length: STREAM_QUEUE_LIMIT + 10 }, (_, index) => {
      const message = append(A, B, index, 0);
      message.entries = [{ term: 3, index: index + 1, type: EntryType.Normal, data }];
      return message;
    });

    a.transport.send(large);
    expect(a.events.count(/^unreachable b/)).toBe(10);
    await a.events.until(/^sent append b/);
    // The kernel accepts part of the first message, until the socket buffers are full.
    while (a.events.count(/^info peer became inactive .*write timed out after 5000 ms/) === 0) {
      await new Promise(setImmediate);
      a.clock.advance(LINK_HEARTBEAT_MS);
    }

    expect(a.events.count(/^unreachable b/)).toBe(11);
    expect(a.events.count(/^sent append b/)).toBeLessThan(20);
  });
});

test("a new stream replaces the previous one of the same kind, which ends cleanly", async () => {
  await using a = await TestMember.start("a");
  await using b = await TestMember.start("b");
  a.transport.addPeer(B, [b.url]);
  using first = await openStream(a, B);
  const firstBytes = readAll(first);

  using second = await openStream(a, B);
  a.transport.send([append(A, B, 1, 1)]);

  expect((await firstBytes).toString("latin1")).toMatch(/^0\r\n\r\n$/);
  const [chunk] = await once(second, "data");
  expect(String(chunk)).toContain("\x02");
});

test("closes and redials a stream that carries a malformed frame", async () => {
  await using a = await TestMember.start("a");
  await using faulty = await HangingServer.start((line) =>
    line.startsWith("GET /raft/stream/msgapp")
      ? "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n9\r\n\x01\xff\xff\xff\xff\xff\xff\xff\xff\r\n"
      : "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n8\r\n\x00\x00\x00\x00\x7f\xff\xff\xff\r\n",
  );

  a.transport.addPeer(B, [faulty.url]);
  await a.events.until(/^timer 100$/, 2);
  a.clock.advance(REDIAL_MS);

  await faulty.events.until(/^GET \/raft\/stream/, 4);
  expect(a.events.count(/^process/)).toBe(0);
  // the second is rate-limited
  expect(a.events.count(/^warn stream is down .*exceeds the limit/)).toBe(1);
});

function append(from: NodeId, to: NodeId, index: number, entryCount: number): Message {
  const message = new Message(MessageType.App, to, from, 3);
  message.logTerm = 3;
  message.index = index;
  message.commit = index;
  message.entries = Array.from({ length: entryCount }, (_, i) => ({
    term: 3,
    index: index + i + 1,
    type: EntryType.Normal,
    data: new Uint8Array([1, 2, 3]),
  }));
  return message;
}

test("in an etcd 3 cluster, sends snapshots only to members that are known to be kv", async () => {
  const release = { version: "3.4.23", minClusterVersion: "3.0.0" };
  await using a = await TestMember.start("a", 0, release);
  await using b = await TestMember.start("b", 0, release);
  await using silent = await TestMember.start("c", 0, release); // never dials, so its protocol is unknown
  a.transport.addPeer(B, [b.url]);
  a.transport.addPeer(C, [silent.url]);
  b.transport.addPeer(A, [a.url]);
  await a.events.until(/^b reads kv/);

  a.transport.send([snapshot(A, C), snapshot(A, B)]);

  await a.events.until(/^snapshot b delivered/);
  expect(a.events.count(/^snapshot c lost/)).toBe(1);
  expect(silent.events.count(/POST/)).toBe(0);
});

function heartbeat(from: NodeId, to: NodeId, commit: number): Message {
  const message = new Message(MessageType.Heartbeat, to, from, 3);
  message.commit = commit;
  return message;
}

function snapshot(from: NodeId, to: NodeId): Message {
  const message = new Message(MessageType.Snap, to, from, 3);
  const confState = {
    voters: [from, to],
    learners: [],
    votersOutgoing: [],
    learnersNext: [],
    autoLeave: false,
  };
  message.snapshot = { meta: { index: 9, term: 3, confState }, data: new Uint8Array(100_000).fill(1) };
  return message;
}

/** Returns a snapshot whose data is read in 1 MB chunks. `before` is awaited before each chunk. */
function snapshotOf(chunkCount: number, before: (chunk: number) => Promise<void>): Message {
  const message = snapshot(A, B);
  const chunk = new Uint8Array(1_000_000);
  const source = {
    sizeBytes: chunkCount * chunk.length,
    read: async function* () {
      for (let i = 0; i < chunkCount; i++) {
        await before(i);
        yield chunk;
      }
    },
  };
  message.snapshot = { meta: message.snapshot.meta, data: null, source };
  return message;
}

async function firstOf(lost: Promise<unknown>, arrived: Promise<unknown>): Promise<boolean> {
  return Promise.race([lost.then(() => false), arrived.then(() => false)]);
}

// Returns the URL of a port that was just closed.
async function closedUrl(): Promise<string> {
  const server = createServer();
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const port = portOf(server);
  server.close();
  await once(server, "close");
  return `http://127.0.0.1:${port}`;
}

// Requests a stream on a raw socket and returns once the response headers arrive.
async function openStream(member: TestMember, from: NodeId, kind = "msgapp"): Promise<Socket & Disposable> {
  const socket = connect(member.port, "127.0.0.1");
  const head = [
    `GET /raft/stream/${kind}/${from} HTTP/1.1`,
    "Host: localhost",
    "X-Etcd-Cluster-ID: c1",
    "X-Server-Version: 2.3.8",
    "X-Min-Cluster-Version: 2.2.0",
    `X-Raft-To: ${member.id}`,
  ];
  socket.write(`${head.join("\r\n")}\r\n\r\n`);
  const [response] = await once(socket, "data");
  expect(String(response)).toMatch(/^HTTP\/1\.1 200 /);
  return Object.assign(socket, { [Symbol.dispose]: () => void socket.destroy() });
}

async function readAll(socket: Socket): Promise<Buffer> {
  const chunks: Buffer[] = [];
  socket.on("data", (chunk: Buffer) => chunks.push(chunk));
  const ended = new Promise<void>((resolve) => {
    socket.on("data", () => {
      if (Buffer.concat(chunks).toString("latin1").endsWith("0\r\n\r\n")) resolve();
    });
  });
  await Promise.race([ended, once(socket, "close")]);
  return Buffer.concat(chunks);
}

// A TCP server that reads requests and sends a canned response, by default none.
class HangingServer {
  readonly events = new EventLog();
  readonly #sockets = new Set<Socket>();
  readonly #server = createServer();

  static async start(response: (line: string) => string = () => ""): Promise<HangingServer> {
    const self = new HangingServer();
    self.#server.on("connection", (socket) => {
      self.#sockets.add(socket);
      socket.on("error", () => {}); // the client resets the connection
      socket.on("close", () => self.events.add("closed"));
      socket.on("data", (data) => {
        const line = data.toString("latin1").split("\r\n")[0] ?? "";
        self.events.add(line);
        socket.write(response(line), "latin1");
      });
    });
    self.#server.listen(0, "127.0.0.1");
    await once(self.#server, "listening");
    return self;
  }

  get url(): string {
    return `http://127.0.0.1:${portOf(this.#server)}`;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    this.#server.close();
    await once(this.#server, "close");
  }
}

describe("members with different log IDs", () => {
  test("reject each other's POSTs and streams, without reporting a removal", async () => {
    await using a = withLogId(await TestMember.start("a"), "1");
    await using b = withLogId(await TestMember.start("b"), "2");
    b.receiver.removed.add(A);
    a.transport.addPeer(B, [b.url]);
    a.transport.send([snapshot(A, B)]);

    await a.events.until(/^snapshot b lost/);
    await a.events.until(/^handshake b different/, 2);
    expect(b.events.count(/^412 /)).toBe(3);
    expect(a.events.count(/^removed by cluster/)).toBe(0);
  });

  test("report a removal if only a forced recovery separates the logs", async () => {
    await using a = withLogId(await TestMember.start("a"), "1");
    await using b = withLogId(await TestMember.start("b"), "2");
    Object.assign(b.receiver, { isRelatedLog: (logId: string) => logId === "1" });
    a.transport.addPeer(B, [b.url]);
    await a.events.until(/^handshake b different/, 2);
    expect(a.events.count(/^removed by cluster/)).toBe(0);

    await using removed = withLogId(await TestMember.start("a"), "1");
    b.receiver.removed.add(A);
    removed.transport.addPeer(B, [b.url]);
    await removed.events.until(/^removed by cluster/);
  });

  test("exchange nothing on the streams that were opened before one of them knew its ID", async () => {
    await using a = withLogId(await TestMember.start("a"), "1");
    await using b = withLogId(await TestMember.start("b"), null);
    a.transport.addPeer(B, [b.url]);
    b.transport.addPeer(A, [a.url]);
    for (const { events } of [a, b]) await events.until(/^handshake . unknown/, 2);
    a.transport.send([snapshot(A, B)]);
    await b.events.until(/^process 7/);
    expect(b.events.count(/^handshake a unknown/)).toBe(3);

    withLogId(b, "2");
    a.transport.send([heartbeat(A, B, 7)]);
    b.transport.send([heartbeat(B, A, 7)]);

    await a.events.until(/^412 POST|^process 8/);
    await b.events.until(/^timer 100$|^process 8/);
    expect([a, b].map(({ events }) => events.count(/^process 8/))).toEqual([0, 0]);
  });
});

function withLogId(member: TestMember, logId: string | null): TestMember {
  const handshake = (id: NodeId, result: string) => member.events.add(`handshake ${id} ${result}`);
  Object.assign(member.receiver, { logId: () => logId, handshake });
  return member;
}
