// HTTP between @kv/client and the members' real client handlers, directly or through a round-robin load balancer.
// Each request has its own simulated TCP connection.

import { PassThrough } from "node:stream";
import type { HttpHandler } from "@kv/rafthttp";
import { isStream, stopSource } from "../../../packages/http/src/engine/response-body.ts";
import { bodyOf, fakeRequest } from "../../../packages/server/test/support/http/fake-request.ts";
import { simulatedClientHandler } from "../client-port.ts";
import type { Host, Socket } from "../environment/network.ts";
import type { SimProcess } from "../environment/process.ts";
import type { World } from "../environment/world.ts";
import type { Incarnation, Machine } from "../machine.ts";
import type { Recoveries } from "../recoveries.ts";
import type { RandomStream } from "../shared.ts";
import type { TransportRequest, TransportResponse } from "./library.ts";
import { PROTECTED, type Login } from "./login.ts";

export const BALANCER_URL = "http://balancer.invalid:2379";

/** The process that sends a request. */
export interface Caller {
  readonly host: Host;
  readonly process: SimProcess;
  /** The password that the client port checks, if any. */
  readonly login: Login | null;
  /** The user that the client certificate names. Default: no certificate. */
  readonly commonName?: string;
  /** What a proxy in front of this process withholds from a watch: a stream's body, or also all headers. */
  buffers: "body" | "headers" | null;
  /** Called with the request's path for each chunk of a streamed response. */
  onChunk: (path: string) => void;
}

/** The client's end of a response. */
interface Receiver {
  head(status: number, headers: Headers): void;
  chunk(bytes: Uint8Array): void;
  end(text: string): void;
}

/** The client ports of all members, and the load balancer. */
export class ClientHttp {
  /** The member that last streamed a chunk through the load balancer. */
  streaming: Machine | null = null;
  readonly #recoveries: Recoveries;
  readonly #world: World;
  readonly #random: RandomStream;
  readonly #handlers = new Map<Incarnation, HttpHandler>();
  /** The connections that the load balancer has opened since it last failed. */
  readonly #balanced: Socket[] = [];
  /** The callers that have reached a member through the load balancer. Others would rightly distrust its proxy. */
  readonly #balancedCallers = new Set<Caller>();
  #failingUntilMs = 0;
  #tlsFailingUntilMs = 0;
  #slow = { untilMs: 0, delayMs: 0 };
  #refreshDelayMs = 0;
  readonly #refreshedKeys = new Set<string>();

  constructor(recoveries: Recoveries) {
    this.#recoveries = recoveries;
    this.#world = recoveries.cluster.world;
    this.#random = this.#world.random("balancer");
  }

  failBalancer(durationMs: number): void {
    this.#failingUntilMs = this.#world.nowMs + durationMs;
    this.#resetBalanced();
  }

  failTlsProxy(durationMs: number): void {
    this.#tlsFailingUntilMs = this.#world.nowMs + durationMs;
    this.#resetBalanced();
  }

  slowDown(durationMs: number, delayMs: number): void {
    this.#slow = { untilMs: this.#world.nowMs + durationMs, delayMs };
  }

  delayRefreshes(delayMs: number): void {
    this.#refreshDelayMs = delayMs;
  }

  /** Implements `Transport.send`. */
  async send(caller: Caller, request: TransportRequest): Promise<TransportResponse> {
    const { endpoint, method, path, signal } = request;
    signal.throwIfAborted();
    const { cluster } = this.#recoveries;
    const isBalanced = endpoint === BALANCER_URL;
    if (isBalanced && this.#world.nowMs < this.#tlsFailingUntilMs) {
      this.#world.count("tlsProxyFailed");
      const hasFallback = this.#balancedCallers.has(caller) && this.#random.chance(0.5);
      const code = hasFallback ? "DEPTH_ZERO_SELF_SIGNED_CERT" : "ECONNRESET";
      await new Promise<void>((resolve) => void caller.process.after(1, resolve));
      throw Object.assign(new Error(code), { code });
    }
    const isFailing = isBalanced && this.#world.nowMs < this.#failingUntilMs;
    const machine = isBalanced
      ? cluster.machine(this.#balanced.length)
      : cluster.machines.find(({ clientUrl }) => clientUrl === endpoint)!;
    const [near, far] = cluster.network.connect(caller.host, caller.process, machine);
    if (isBalanced) this.#balanced.push(near);
    const trace = (what: string | number): void =>
      this.#world.trace(`  ${caller.host.address} > ${machine.name} ${method} ${path}: ${what}`);

    const response = Promise.withResolvers<TransportResponse>();
    const body = new PassThrough();
    let hasHead = false;
    const respond = (status: number, headers: Headers): void => {
      trace(status);
      hasHead = true;
      // The client's own probes do not count as contact.
      if (
        headers.has("x-etcd-index") &&
        PROTECTED.test(path) &&
        !path.startsWith("/v2/keys/_") &&
        status < 400
      ) {
        if (caller.login !== null) caller.login.hasWorked = true;
        if (isBalanced) this.#balancedCallers.add(caller);
      }
      response.resolve({ status, header: (name) => headers.get(name), body });
    };
    const badGateway = (): void => {
      this.#world.count("badGatewayReturned");
      near.close();
      respond(502, new Headers({ "content-type": "text/html" }));
      body.end("<h1>502 Bad Gateway</h1>");
    };
    const abort = (): void => void body.destroy(signal.reason);
    signal.addEventListener("abort", abort);
    body.on("error", response.reject).on("close", () => {
      signal.removeEventListener("abort", abort);
      near.close();
    });
    near.onClosed = (code) => {
      trace(code);
      if (isBalanced && !hasHead) badGateway();
      else body.destroy(Object.assign(new Error(code), { code }));
    };
    const isWatchStream = path.startsWith("/kv/watch");
    const holdsHead = caller.buffers === "headers" && (isWatchStream || path.includes("wait=true"));
    let flushHead: (() => void) | undefined;
    const receiver: Receiver = {
      head(status, headers) {
        if (isFailing) badGateway();
        else if (holdsHead) flushHead = () => respond(status, headers);
        else respond(status, headers);
      },
      chunk: (bytes) => {
        if (isBalanced) this.streaming = machine;
        if (isWatchStream && caller.buffers !== null) return this.#world.count("streamBuffered");
        caller.onChunk(path);
        body.write(bytes);
      },
      end(text) {
        flushHead?.();
        near.release();
        body.end(text);
      },
    };
    trace(`sent ${request.body?.slice(0, 1_000) ?? ""}`);
    if (isFailing && this.#random.chance(0.5)) near.reset();
    near.send(() => void this.#serve(machine, far, caller, request, receiver));
    return response.promise;
  }

  #resetBalanced(): void {
    for (const socket of this.#balanced.splice(0)) {
      socket.reset();
      socket.other.reset();
    }
  }

  /** Does the work of an HTTP engine, in the member's process. */
  async #serve(
    { running }: Machine,
    socket: Socket,
    { login, commonName }: Caller,
    request: TransportRequest,
    to: Receiver,
  ): Promise<void> {
    if (running === null || running.isStopping) return socket.close();
    const disconnected = new AbortController();
    socket.onClosed = () => disconnected.abort();
    const { method, path, headers, body } = request;
    const options = { headers, signal: disconnected.signal, ...(body === null ? {} : { body }) };
    const handler = this.#isLate(request) ? await this.#stalledHandlerOf(running) : this.#handlerOf(running);
    const received = fakeRequest(method, path, options);
    const remote = { ...received.remote, ...(commonName !== undefined && { commonName }) };
    const response = login?.check(request) ?? (await handler({ ...received, remote }));
    if (this.#world.nowMs < this.#slow.untilMs) await this.#world.sleep(this.#slow.delayMs);
    socket.send(() => to.head(response.status, new Headers(response.headers.map((pair) => [...pair]))));
    if (isStream(response.body)) {
      const source = response.body[Symbol.asyncIterator]();
      if (socket.isClosed) return stopSource(source);
      disconnected.signal.addEventListener("abort", () => stopSource(source));
      try {
        for await (const chunk of { [Symbol.asyncIterator]: () => source }) {
          const bytes = Buffer.from(chunk);
          socket.send(() => to.chunk(bytes));
        }
      } catch {
        return socket.close(); // a body throws to make the engine abort the connection
      }
    }
    const text = isStream(response.body) || method === "HEAD" ? "" : await bodyOf(response);
    socket.send(() => to.end(text));
    socket.release();
  }

  #isLate({ path, body }: TransportRequest): boolean {
    if (this.#refreshDelayMs === 0 || !`${path}${body}`.includes("refresh=true")) return false;
    const key = path.replace(/\?.*/, "");
    if (this.#refreshedKeys.has(key)) return false;
    this.#refreshedKeys.add(key);
    return true;
  }

  /** Resolves after the delay, with a handler that computes expirations from the time before it. */
  async #stalledHandlerOf({ server, process }: Incarnation): Promise<HttpHandler> {
    const receivedAt = process.unixNanos();
    await new Promise<void>((resolve) => void process.after(this.#refreshDelayMs, resolve));
    return simulatedClientHandler(server, { now: () => receivedAt });
  }

  #handlerOf(member: Incarnation): HttpHandler {
    const handler =
      this.#handlers.get(member) ??
      simulatedClientHandler(member.server, { now: () => member.process.unixNanos(), clientCertUser: true });
    this.#handlers.set(member, handler);
    return handler;
  }
}
