// A scripted raft peer. It dials kvd's two streams and serves its own two, sends the exact bytes that a test
// supplies, and records what it receives.

import { once } from "node:events";
import { createServer, get } from "node:http";
import type { IncomingMessage, Server, ServerResponse } from "node:http";
import { buffer } from "node:stream/consumers";
import { setTimeout as delay } from "node:timers/promises";
import { inspect } from "node:util";
import { until } from "./until.ts";
import { decodeWireMessage, encodeWireMessage, WireType } from "./wire-message.ts";
import type { WireFields, WireMessage } from "./wire-message.ts";

/** The two rafthttp stream types. */
export type StreamKind = "msgapp" | "message";

/** A frame received from kvd: a full message, or entries that continue the append stream. */
export type Frame =
  | ({ readonly kind: "message"; readonly by: "post" | StreamKind } & WireMessage)
  | { readonly kind: "entries"; readonly count: number; readonly commit: bigint };

/** The identities of the fake peer and of the kvd member under test. */
export interface FakePeerOptions {
  readonly id: string;
  readonly url: string;
  readonly peerId: string;
  readonly peerUrl: string;
  /** The request headers from the recording. */
  readonly headers: Readonly<Record<string, string>>;
  /** Response bodies for non-raft requests, by path. */
  readonly responses: Readonly<Record<string, string>>;
}

const REDIAL_MS = 100;
const HEARTBEAT_MS = 100;

/** A fake peer. `listen` starts its server and `dial` its streams; both run until it is disposed of. */
export class FakePeer implements AsyncDisposable {
  readonly received: Frame[] = [];
  /** The headers of each append stream that kvd has opened. */
  readonly dials: IncomingMessage["headers"][] = [];
  readonly #options: FakePeerOptions;
  readonly #server: Server;
  readonly #streams = new Map<StreamKind, ServerResponse>();
  readonly #dialled = new Set<IncomingMessage>();
  readonly #dialling = Promise.withResolvers<void>();
  #heartbeat: Uint8Array | null = null;
  #isFollowing = false;
  #isClosed = false;
  /** The term and last index of the peer's log while it follows. */
  #term = 0n;
  #index = 0n;

  private constructor(options: FakePeerOptions, server: Server) {
    this.#options = options;
    this.#server = server;
    server.on("request", (request, response) => void this.#serve(request, response));
  }

  static async listen(options: FakePeerOptions): Promise<FakePeer> {
    const server = createServer();
    const standIn = new FakePeer(options, server);
    const { hostname, port } = new URL(options.url);
    server.listen(Number(port), hostname);
    await once(server, "listening");
    return standIn;
  }

  /** Dials both streams, and redials whenever one closes. Until then, kvd's streams get no response. */
  dial(): void {
    this.#dialling.resolve();
    void this.#dial("msgapp");
    void this.#dial("message");
  }

  /** Waits until kvd has dialed the stream, then writes to it. */
  async write(kind: StreamKind, bytes: Uint8Array): Promise<void> {
    const stream = await until(`a ${kind} stream`, () => this.#streams.get(kind) ?? null);
    stream.write(bytes);
  }

  /** Resolves when kvd has dialed the append stream `count` times. */
  async appendStreams(count: number): Promise<void> {
    await until(`append stream ${count}`, () => (this.dials.length >= count ? true : null));
  }

  /** Posts an encoded message and returns the response status. */
  async post(message: Uint8Array): Promise<number> {
    const { peerUrl, headers } = this.#options;
    const { "Content-Length": _, Host: __, ...sent } = headers;
    const response = await fetch(`${peerUrl}/raft`, {
      method: "POST",
      headers: { ...sent, "Content-Type": "application/protobuf" },
      body: Uint8Array.from(message),
    });
    await response.text();
    return response.status;
  }

  /** Encodes a message from this peer and posts it to kvd. */
  send(fields: WireFields): Promise<number> {
    const { id, peerId } = this.#options;
    return this.post(encodeWireMessage({ from: BigInt(`0x${id}`), to: BigInt(`0x${peerId}`), ...fields }));
  }

  /** Sends a heartbeat frame periodically, so that kvd does not campaign. Pass null to stop. */
  repeat(heartbeat: Uint8Array | null): void {
    const isRunning = this.#heartbeat !== null;
    this.#heartbeat = heartbeat;
    if (!isRunning) void this.#beat();
  }

  /** Starts acknowledging every append, as a follower whose log ends at `index`. */
  follow(term: bigint, index: bigint): void {
    this.#isFollowing = true;
    this.#term = term;
    this.#index = index;
  }

  /** Waits for a matching frame, which may have been received already. */
  waitFor<T extends Frame>(what: string, matches: (received: Frame) => received is T): Promise<T>;
  waitFor(what: string, matches: (received: Frame) => boolean): Promise<Frame>;
  async waitFor(what: string, matches: (received: Frame) => boolean): Promise<Frame> {
    try {
      return await until(what, () => this.received.find(matches) ?? null);
    } catch (cause) {
      throw new Error(`${what} was not received; got ${inspect(this.received)}`, { cause });
    }
  }

  /** Waits for a message with exactly these hex-encoded bytes. */
  waitForBytes(what: string, raw: string): Promise<Frame> {
    return this.waitFor(what, (received) => received.kind === "message" && received.raw === raw);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    this.#heartbeat = null;
    for (const stream of this.#dialled) stream.destroy();
    this.#server.closeAllConnections();
    this.#server.close();
    await once(this.#server, "close");
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const path = request.url ?? "";
    const { headers, responses, peerId } = this.#options;
    response.setHeader("X-Etcd-Cluster-Id", headers["X-Etcd-Cluster-Id"] ?? "");
    response.setHeader("X-Server-Version", "2.3.8");
    const kind = /^\/raft\/stream\/(msgapp|message)\/([0-9a-f]+)$/.exec(path);
    if (kind !== null && kind[2] === peerId) {
      await this.#dialling.promise;
      if (response.destroyed) return;
      response.flushHeaders();
      const stream = kind[1] === "msgapp" ? "msgapp" : "message";
      this.#streams.set(stream, response);
      if (stream === "msgapp") this.dials.push(request.headers);
      response.on("close", () => {
        if (this.#streams.get(stream) === response) this.#streams.delete(stream);
      });
      return;
    }
    if (path === "/raft") {
      const body = await buffer(request);
      response.writeHead(204).end();
      this.#record("post", body);
      return;
    }
    const payload = responses[path];
    if (payload === undefined) response.writeHead(404);
    response.end(payload);
  }

  async #dial(kind: StreamKind): Promise<void> {
    const { id, peerUrl, headers } = this.#options;
    while (!this.#isClosed) {
      try {
        const url = `${peerUrl}/raft/stream/${kind}/${id}`;
        const { "Content-Length": _, Host: __, ...sent } = headers;
        const [response] = (await once(
          get(url, { headers: { ...sent, "X-Raft-To": this.#options.peerId }, agent: false }),
          "response",
        )) as [IncomingMessage];
        this.#dialled.add(response);
        if (response.statusCode === 200) await this.#read(kind, response);
        response.destroy();
        this.#dialled.delete(response);
      } catch {
        // kvd is not listening yet or has closed the stream. Redial.
      }
      await delay(REDIAL_MS);
    }
  }

  async #read(kind: StreamKind, stream: AsyncIterable<Buffer>): Promise<void> {
    let rest = Buffer.alloc(0);
    for await (const chunk of stream) {
      rest = Buffer.concat([rest, chunk]);
      for (let size = this.#take(kind, rest); size > 0; size = this.#take(kind, rest)) {
        rest = rest.subarray(size);
      }
    }
  }

  /** Consumes the first frame of `bytes` and returns its size, or 0 if it is incomplete. */
  #take(kind: StreamKind, bytes: Buffer): number {
    const start = kind === "message" ? 0 : 1;
    if (bytes.length === 0) return 0;
    if (start === 1 && bytes[0] === 0) return 1; // link heartbeat
    if (bytes.length < start + 8) return 0;
    const count = Number(bytes.readBigUInt64BE(start));
    if (start === 1 && bytes[0] === 1) return this.#takeEntries(bytes, count);
    const end = start + 8 + count;
    if (bytes.length < end) return 0;
    this.#record(kind, bytes.subarray(start + 8, end));
    return end;
  }

  #takeEntries(bytes: Buffer, count: number): number {
    let at = 9;
    for (let i = 0; i < count; i++) {
      if (bytes.length < at + 8) return 0;
      at += 8 + Number(bytes.readBigUInt64BE(at));
    }
    if (bytes.length < at + 8) return 0;
    this.received.push({ kind: "entries", count, commit: bytes.readBigUInt64BE(at) });
    this.#index += BigInt(count);
    if (this.#isFollowing) void this.#acknowledge();
    return at + 8;
  }

  #record(by: "post" | StreamKind, bytes: Uint8Array): void {
    const message = decodeWireMessage(bytes);
    if (message.from === 0n && message.type === WireType.Heartbeat) return; // link heartbeat
    this.received.push({ kind: "message", by, ...message });
    if (!this.#isFollowing || message.type !== WireType.App) return;
    this.#index = message.index + BigInt(message.entryCount);
    void this.#acknowledge();
  }

  async #acknowledge(): Promise<void> {
    try {
      await this.send({ type: WireType.AppResp, term: this.#term, index: this.#index });
    } catch {
      // kvd has exited. Treat the response as lost in the network.
    }
  }

  async #beat(): Promise<void> {
    while (this.#heartbeat !== null) {
      this.#streams.get("message")?.write(this.#heartbeat);
      await delay(HEARTBEAT_MS);
    }
  }
}
