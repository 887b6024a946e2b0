// Test fixtures: a manual clock, an event log, and members with a minimal HTTP engine on node:http.

import { once } from "node:events";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { Server as HttpsServer } from "node:https";
import { Readable } from "node:stream";
import type { AddressInfo } from "node:net";
import type { Message, NodeId } from "@kv/raft";
import { parseNodeId } from "@kv/raft/codec";
import type { PeerProtocol } from "../../src/capabilities.ts";
import type { Clock } from "../../src/clock.ts";
import { HttpBodyError, type HttpHandler, type HttpRequest } from "../../src/http.ts";
import type { Logger } from "../../src/log.ts";
import type { RaftReceiver } from "../../src/receiver.ts";
import type { PeerStats } from "../../src/stats.ts";
import type { SpoolSnapshot } from "../../src/body-reader.ts";
import { HttpTransport, type HttpTransportOptions } from "../../src/transport.ts";

export const CLUSTER: NodeId = parseNodeId("c1");

/** Stands in for the disk that receives a snapshot. */
export const spoolInMemory: SpoolSnapshot = async (state) => {
  const chunks: Uint8Array[] = [];
  for await (const chunk of state) chunks.push(Buffer.from(chunk));
  return { sizeBytes: Buffer.concat(chunks).length, read: () => Readable.from(chunks) };
};

/** A clock that moves only in `advance`. */
export class ManualClock implements Clock {
  #now = 1000;
  readonly #events: EventLog;
  #timers: { readonly at: number; readonly callback: () => void }[] = [];

  constructor(events: EventLog) {
    this.#events = events;
  }

  now(): number {
    return this.#now;
  }

  unixMs(): number {
    return 1_800_000_000_000 + this.#now;
  }

  get timerCount(): number {
    return this.#timers.length;
  }

  after(delayMs: number, callback: () => void): () => void {
    const timer = { at: this.#now + delayMs, callback };
    this.#timers.push(timer);
    this.#events.add(`timer ${delayMs}`);
    return () => {
      this.#timers = this.#timers.filter((other) => other !== timer);
    };
  }

  advance(ms: number): void {
    const end = this.#now + ms;
    for (;;) {
      const due = this.#timers.filter((timer) => timer.at <= end).toSorted((a, b) => a.at - b.at)[0];
      if (due === undefined) break;
      this.#timers = this.#timers.filter((timer) => timer !== due);
      this.#now = Math.max(this.#now, due.at);
      due.callback();
    }
    this.#now = end;
  }
}

/** A recorded event: a line of text and, for a received message, the message. */
export interface RecordedEvent {
  readonly what: string;
  readonly message: Message | null;
}

/** Records a member's events in order and lets tests wait for them. */
export class EventLog {
  readonly list: RecordedEvent[] = [];
  #waiting: (() => void)[] = [];

  add(what: string, message: Message | null = null): void {
    this.list.push({ what, message });
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const wake of waiting) wake();
  }

  count(pattern: RegExp): number {
    return this.list.filter(({ what }) => pattern.test(what)).length;
  }

  /** Resolves with the nth event that matches `pattern`, counting past events. */
  async until(pattern: RegExp, times: number = 1): Promise<RecordedEvent> {
    for (;;) {
      const found = this.list.filter(({ what }) => pattern.test(what))[times - 1];
      if (found !== undefined) return found;
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    }
  }
}

/** A receiver that records every call as an event. */
export class RecordingReceiver implements RaftReceiver, PeerStats {
  readonly removed: Set<NodeId> = new Set();
  readonly #events: EventLog;

  constructor(events: EventLog) {
    this.#events = events;
  }

  process(message: Message): void {
    this.#events.add(`process ${message.type} from ${message.from}`, message);
  }

  isRemoved(id: NodeId): boolean {
    return this.removed.has(id);
  }

  reportUnreachable(id: NodeId): void {
    this.#events.add(`unreachable ${id}`);
  }

  reportSnapshot(id: NodeId, delivered: boolean): void {
    this.#events.add(`snapshot ${id} ${delivered ? "delivered" : "lost"}`);
  }

  peerDialect(id: NodeId, dialect: PeerProtocol): void {
    this.#events.add(`${id} reads ${dialect}`);
  }

  processEnded(id: NodeId): void {
    this.#events.add(`${id} has ended`);
  }

  removedByCluster(): void {
    this.#events.add("removed by cluster");
  }

  probed(id: NodeId, roundTripMs: number, clockDifferenceMs: number): void {
    this.#events.add(`probed ${id} in ${roundTripMs} ms, ahead by ${clockDifferenceMs} ms`);
  }

  sentAppend(to: NodeId, sizeBytes: number): void {
    this.#events.add(`sent append ${to} ${sizeBytes}`);
  }

  receivedAppend(from: NodeId, sizeBytes: number): void {
    this.#events.add(`received append ${from} ${sizeBytes}`);
  }

  followerSucceeded(id: NodeId, latencyMs: number): void {
    this.#events.add(`succeeded ${id} ${latencyMs}`);
  }

  followerFailed(id: NodeId): void {
    this.#events.add(`failed ${id}`);
  }
}

/** Returns a logger that records every line as an event. */
export function recordingLogger(events: EventLog): Logger {
  const at =
    (level: string) =>
    (message: string, fields: object = {}): void =>
      events.add(`${level} ${message} ${JSON.stringify(fields)}`);
  return { debug: at("debug"), info: at("info"), warn: at("warn"), error: at("error") };
}

/** A member without raft: a transport, a listener, a clock and an event log. */
export class TestMember {
  readonly id: NodeId;
  readonly events: EventLog = new EventLog();
  readonly clock: ManualClock = new ManualClock(this.events);
  readonly receiver: RecordingReceiver = new RecordingReceiver(this.events);
  readonly server: Server;
  readonly transport: HttpTransport;

  private constructor(server: Server, options: HttpTransportOptions) {
    this.id = options.id;
    this.server = server;
    this.transport = new HttpTransport(options, {
      receiver: this.receiver,
      stats: this.receiver,
      clock: this.clock,
      logger: recordingLogger(this.events),
    });
    serve(server, this.transport.handler, this.events);
  }

  /** Starts a member on `port`, by default an ephemeral one. */
  static async start(
    id: string,
    port: number = 0,
    options: Partial<HttpTransportOptions> = {},
  ): Promise<TestMember> {
    const server = createServer();
    server.listen(port, "127.0.0.1");
    await once(server, "listening");
    return new TestMember(server, {
      id: parseNodeId(id),
      clusterId: CLUSTER,
      peerUrls: [urlOf(server)],
      version: "2.3.8",
      minClusterVersion: "2.2.0",
      ...options,
    });
  }

  get url(): string {
    return urlOf(this.server);
  }

  get port(): number {
    return portOf(this.server);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.transport.close();
    this.server.closeAllConnections();
    if (!this.server.listening) return;
    this.server.close();
    await once(this.server, "close");
  }
}

/** Starts two members that are each other's peers, and waits until all four streams are open. */
export async function connectedPair(): Promise<
  AsyncDisposable & { readonly a: TestMember; readonly b: TestMember }
> {
  const a = await TestMember.start("a");
  const b = await TestMember.start("b");
  a.transport.addPeer(b.id, [b.url]);
  b.transport.addPeer(a.id, [a.url]);
  await a.events.until(/^200 GET \/raft\/stream\/msgapp\/b/);
  await a.events.until(/^200 GET \/raft\/stream\/message\/b/);
  await b.events.until(/^200 GET \/raft\/stream\/msgapp\/a/);
  await b.events.until(/^200 GET \/raft\/stream\/message\/a/);
  return {
    a,
    b,
    async [Symbol.asyncDispose]() {
      await a[Symbol.asyncDispose]();
      await b[Symbol.asyncDispose]();
    },
  };
}

/** Returns the TCP port of a listening server. */
export function portOf(server: { address(): AddressInfo | string | null }): number {
  const address = server.address();
  if (address === null || typeof address === "string") throw new Error("the server listens on a port");
  return address.port;
}

function urlOf(server: Server): string {
  return `http://127.0.0.1:${portOf(server)}`;
}

/** A minimal HTTP engine. It records `<status> <method> <path>` for each response. */
export function serve(server: Server | HttpsServer, handler: HttpHandler, events: EventLog): void {
  server.on("request", (incoming, outgoing) => {
    void respond(handler, incoming, outgoing, events).catch((error: unknown) => {
      events.add(`cut ${incoming.method} ${incoming.url} ${String(error)}`);
      outgoing.destroy();
    });
  });
}

async function respond(
  handler: HttpHandler,
  incoming: IncomingMessage,
  outgoing: ServerResponse,
  events: EventLog,
): Promise<void> {
  const gone = new AbortController();
  outgoing.on("close", () => gone.abort());
  const request: HttpRequest = {
    method: incoming.method ?? "",
    path: incoming.url ?? "",
    rawPath: incoming.url ?? "",
    query: "",
    header: (name) => incoming.headers[name]?.toString(),
    headers: Object.entries(incoming.headers).map(([name, value]) => [name, String(value)]),
    body: (limit) => readBody(incoming, limit),
    latin1: async (limit) => Buffer.from(await readBody(incoming, limit)).toString("latin1"),
    chunks: incoming,
    remote: { address: incoming.socket.remoteAddress ?? "" },
    signal: gone.signal,
  };
  const response = await handler(request);
  outgoing.writeHead(
    response.status,
    response.headers.map(([name, value]): [string, string] => [name, value]).flat(),
  );
  events.add(`${response.status} ${request.method} ${request.path}`);
  const { body } = response;
  if (body === null || typeof body === "string" || body instanceof Uint8Array) {
    outgoing.end(body ?? undefined);
    return;
  }
  outgoing.flushHeaders();
  for await (const chunk of body) {
    if (gone.signal.aborted) break;
    if (!outgoing.write(chunk)) await drained(outgoing);
  }
  outgoing.end();
}

/** Resolves when the response can take more data, or has closed. */
function drained(outgoing: ServerResponse): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      outgoing.off("drain", done).off("close", done);
      resolve();
    };
    outgoing.on("drain", done).on("close", done);
  });
}

async function readBody(incoming: IncomingMessage, limit: number): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  let size = 0;
  try {
    for await (const chunk of incoming) {
      if (!(chunk instanceof Uint8Array)) throw new Error("requests are read as bytes");
      size += chunk.length;
      if (size > limit) throw new HttpBodyError("too_large", "the body is too large");
      chunks.push(chunk);
    }
  } catch (error) {
    if (error instanceof HttpBodyError) throw error;
    throw new HttpBodyError("aborted", "the client went away");
  }
  return Buffer.concat(chunks);
}
