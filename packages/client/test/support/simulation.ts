// A seeded simulation for tests: virtual time, an in-memory model of the keys API, and a network that drops
// requests, responses and connections.

import { Client } from "../../src/client.ts";
import type { Clock } from "../../src/runtime/clock.ts";
import { ClientError } from "../../src/errors.ts";
import type { Transport, TransportRequest, TransportResponse } from "../../src/transport/transport.ts";

const EXPIRE_EVERY_MS = 500;

/** A virtual clock that fires the next timer once all pending work has run. */
export class SimulatedTime implements Clock {
  nowMs: number = 0;
  readonly #timers = new Set<{ readonly atMs: number; readonly callback: () => void }>();

  after(delayMs: number, callback: () => void): () => void {
    const timer = { atMs: this.nowMs + delayMs, callback };
    this.#timers.add(timer);
    return () => this.#timers.delete(timer);
  }

  monotonicMs(): number {
    return this.nowMs;
  }

  delay(delayMs: number): Promise<void> {
    return new Promise((resolve) => void this.after(delayMs, resolve));
  }

  /** Advances time until `work` settles. Throws if virtual time would pass `limitMs`. */
  async run<T>(work: Promise<T>, limitMs = 3_600_000): Promise<T> {
    let isDone = false;
    const done = work.finally(() => (isDone = true));
    done.catch(() => undefined); // Awaited below.
    for (;;) {
      await new Promise((resolve) => void setImmediate(resolve));
      if (isDone) return done;
      const [next] = [...this.#timers].toSorted((a, b) => a.atMs - b.atMs);
      if (next === undefined) throw new Error("deadlock: no timer is pending");
      if (next.atMs > limitMs) throw new Error(`not done after ${limitMs} ms of virtual time`);
      this.#timers.delete(next);
      this.nowMs = next.atMs;
      next.callback();
    }
  }
}

/** Returns a seeded generator of numbers in [0, 1), using mulberry32. */
export function seededRandom(seed: number): () => number {
  let state = seed;
  return () => {
    state = (state + 0x6d2b79f5) | 0;
    let mixed = Math.imul(state ^ (state >>> 15), state | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 4_294_967_296;
  };
}

/** A stored file. */
export interface File {
  readonly value: string;
  readonly createdIndex: number;
  readonly modifiedIndex: number;
  /** The expiry in virtual time, or Infinity if there is no TTL. */
  readonly expiresAtMs: number;
}

/** A node in wire format. */
export interface WireNode {
  readonly key: string;
  readonly value?: string;
  readonly dir?: true;
  readonly nodes?: readonly WireNode[];
  readonly expiration?: string;
  readonly ttl?: number;
  readonly createdIndex: number;
  readonly modifiedIndex: number;
}

/** An event in wire format. */
export interface WireEvent {
  readonly action: string;
  readonly node: WireNode;
  readonly isRefresh: boolean;
}

/** A response. For a watch, the headers are available immediately and the body resolves later. */
export interface WireAnswer {
  readonly status: number;
  readonly index: number;
  readonly body: Promise<string>;
}

/** A model server with files, TTLs, comparisons, in-order keys and a bounded event history. */
export class SimulatedServer {
  readonly files: Map<string, File> = new Map();
  /** All events so far. Watches see only the last `historyLimit`. */
  readonly log: WireEvent[] = [];
  index: number = 0;
  readonly #time: SimulatedTime;
  readonly #historyLimit: number;
  readonly #watchers = new Set<(event: WireEvent) => void>();

  constructor(time: SimulatedTime, historyLimit: number) {
    this.#time = time;
    this.#historyLimit = historyLimit;
    const expire = (): void => {
      this.#expire();
      time.after(EXPIRE_EVERY_MS, expire);
    };
    expire();
  }

  /** Writes a file directly, bypassing the network. */
  put(key: string, value: string): void {
    const { signal } = new AbortController();
    const path = `/v2/keys${key}`;
    this.reply({ method: "PUT", endpoint: "", path, headers: {}, body: `value=${value}`, signal });
  }

  /** Executes a request immediately. */
  reply(request: TransportRequest): WireAnswer {
    const url = new URL(request.path, "http://server");
    if (url.pathname === "/kv/txn")
      return { status: 404, index: this.index, body: Promise.resolve("404 page not found") };
    const key = decodeURIComponent(url.pathname.slice("/v2/keys".length)).replace(/\/$/, "");
    const query = url.searchParams;
    if (request.method === "GET" || request.method === "HEAD") {
      return query.get("wait") === "true" ? this.#watch(key, query) : this.#get(key);
    }
    const form = new URLSearchParams(request.body ?? "");
    return this.#write(request.method, key, (name) => query.get(name) ?? form.get(name));
  }

  /** Deletes a file directly, bypassing the network. */
  remove(key: string, action = "delete"): void {
    const file = this.files.get(key);
    if (file === undefined) return;
    this.index++;
    this.files.delete(key);
    const node = { key, createdIndex: file.createdIndex, modifiedIndex: this.index };
    this.#record({ action, node, isRefresh: false });
  }

  #get(key: string): WireAnswer {
    const file = this.files.get(key);
    if (file !== undefined) {
      return this.#ok({ action: "get", node: { ...wireNode(key, file), ...this.#timeLeft(file) } });
    }
    const node = this.#directory(key);
    return node === null ? this.#errorResponse(404, 100, key) : this.#ok({ action: "get", node });
  }

  /** Returns the TTL fields. Like a real server, it omits a `ttl` of 0. */
  #timeLeft({ expiresAtMs }: File): Pick<WireNode, "expiration" | "ttl"> {
    if (expiresAtMs === Infinity) return {};
    const ttl = Math.ceil((expiresAtMs - this.#time.nowMs) / 1_000);
    return { expiration: new Date(expiresAtMs).toISOString(), ...(ttl === 0 ? {} : { ttl }) };
  }

  #directory(key: string): WireNode | null {
    const names = new Set(
      [...this.files.keys()]
        .filter((file) => file.startsWith(`${key}/`))
        .map((file) => file.slice(key.length + 1).split("/", 1)[0] ?? ""),
    );
    if (names.size === 0) return null;
    const listed = [...names].filter((name) => !name.startsWith("_"));
    const nodes = listed.map((name) => {
      const file = this.files.get(`${key}/${name}`);
      const directory = this.#directory(`${key}/${name}`);
      return file === undefined && directory !== null ? directory : wireNode(`${key}/${name}`, file);
    });
    return { key, dir: true, nodes, createdIndex: 1, modifiedIndex: 1 };
  }

  #write(method: string, path: string, parameter: (name: string) => string | null): WireAnswer {
    const key = method === "POST" ? `${path}/${String(this.index + 1).padStart(20, "0")}` : path;
    const file = this.files.get(key);
    const prevValue = parameter("prevValue");
    const prevIndex = parameter("prevIndex");
    const prevExist = parameter("prevExist");
    const isCompare = prevValue !== null || prevIndex !== null;
    if (file === undefined && (isCompare || prevExist === "true" || method === "DELETE")) {
      return this.#errorResponse(404, 100, key);
    }
    if (file !== undefined && prevExist === "false") return this.#errorResponse(412, 105, key);
    const cause = [
      [prevValue, file?.value],
      [prevIndex, String(file?.modifiedIndex)],
    ]
      .filter(([sent, current]) => sent !== null && sent !== current)
      .map(([sent, current]) => `[${sent} != ${current}]`);
    if (cause.length > 0) return this.#errorResponse(412, 101, cause.join(" "));

    if (method === "DELETE") {
      this.remove(key, isCompare ? "compareAndDelete" : "delete");
      return this.#ok({ action: "delete", node: wireNode(key, undefined) });
    }
    this.index++;
    const isRefresh = parameter("refresh") === "true";
    const ttl = parameter("ttl");
    const keepsCreation = isCompare || prevExist === "true";
    const written = {
      value: isRefresh ? (file?.value ?? "") : (parameter("value") ?? ""),
      createdIndex: keepsCreation && file !== undefined ? file.createdIndex : this.index,
      modifiedIndex: this.index,
      expiresAtMs: ttl === null ? Infinity : this.#time.nowMs + Number(ttl) * 1_000,
    };
    this.files.set(key, written);
    const event = { action: "set", node: wireNode(key, written), isRefresh };
    this.#record(event);
    return this.#ok(event);
  }

  #watch(key: string, query: URLSearchParams): WireAnswer {
    const from = Number(query.get("waitIndex") ?? this.index + 1);
    const history = this.log.slice(-this.#historyLimit);
    const oldest = history[0]?.node.modifiedIndex ?? 0;
    if (from < oldest) return this.#errorResponse(400, 401, `[${oldest}/${from}]`);
    const isRecursive = query.get("recursive") === "true";
    const matches = ({ node, isRefresh }: WireEvent): boolean =>
      !isRefresh && (node.key === key || (isRecursive && node.key.startsWith(`${key}/`)));
    const retained = history.find((event) => event.node.modifiedIndex >= from && matches(event));
    if (retained !== undefined) return this.#ok(retained);

    const { promise, resolve } = Promise.withResolvers<string>();
    const watcher = (event: WireEvent): void => {
      if (event.node.modifiedIndex < from || !matches(event)) return;
      this.#watchers.delete(watcher);
      resolve(`${JSON.stringify(event)}\n`);
    };
    this.#watchers.add(watcher);
    return { status: 200, index: this.index, body: promise };
  }

  #record(event: WireEvent): void {
    this.log.push(event);
    for (const watcher of this.#watchers) watcher(event);
  }

  #expire(): void {
    for (const [key, file] of this.files) {
      if (file.expiresAtMs <= this.#time.nowMs) this.remove(key, "expire");
    }
  }

  #ok(body: object): WireAnswer {
    return { status: 200, index: this.index, body: Promise.resolve(`${JSON.stringify(body)}\n`) };
  }

  #errorResponse(status: number, errorCode: number, cause: string): WireAnswer {
    const error = { errorCode, message: `error ${errorCode}`, cause, index: this.index };
    return { status, index: this.index, body: Promise.resolve(JSON.stringify(error)) };
  }
}

/** The probability of each fault, per request. */
export interface Faults {
  /** The connection is refused, so the request never reaches the server. */
  readonly refused: number;
  /** The connection breaks before or after the server applies the request. */
  readonly broken: number;
  /** The connection breaks, and the server applies the request later. */
  readonly late: number;
  /** A proxy responds with its own 503 page. */
  readonly unavailable: number;
  /** A watch response is truncated, with or without a connection error. */
  readonly cutOff: number;
}

/** Creates a seeded simulation. Its clients have two endpoints that lead to the same server. */
export function simulate(
  seed: number,
  faults: Faults,
  { historyLimit = 1_000 }: { readonly historyLimit?: number } = {},
): Simulation {
  const random = seededRandom(seed);
  const time = new SimulatedTime();
  const server = new SimulatedServer(time, historyLimit);
  const connect = (network?: FaultyNetwork): Client => {
    const transport = network ?? new FaultyNetwork(server, time, random, faults);
    return new Client({ endpoints: ["http://a", "http://b"], transport, clock: time, random });
  };
  return { random, time, server, connect };
}

/** See {@link simulate}. */
export interface Simulation {
  readonly random: () => number;
  readonly time: SimulatedTime;
  readonly server: SimulatedServer;
  /** Creates another client for the same server. */
  readonly connect: (network?: FaultyNetwork) => Client;
}

/** No faults. */
export const NO_FAULTS: Faults = { refused: 0, broken: 0, late: 0, unavailable: 0, cutOff: 0 };
/** Fails about a third of all requests. */
export const FAULTY: Faults = { refused: 0.06, broken: 0.12, late: 0.04, unavailable: 0.06, cutOff: 0.2 };

/** A transport that injects faults. Tests may change `faults` at any time. */
export class FaultyNetwork implements Transport {
  faults: Faults;
  readonly #server: SimulatedServer;
  readonly #time: SimulatedTime;
  readonly #random: () => number;

  constructor(server: SimulatedServer, time: SimulatedTime, random: () => number, faults: Faults) {
    this.#server = server;
    this.#time = time;
    this.#random = random;
    this.faults = faults;
  }

  async send(request: TransportRequest): Promise<TransportResponse> {
    const { refused, broken, late, unavailable, cutOff } = this.faults;
    await this.#wait(1 + this.#random() * 20, request.signal);
    let draw = this.#random();
    const happens = (likelihood: number): boolean => (draw -= likelihood) < 0;
    if (happens(refused)) throw new ClientError("E_UNREACHABLE", "refused");
    if (happens(broken)) {
      if (this.#random() < 0.5) this.#server.reply(request);
      throw reset();
    }
    if (happens(late)) {
      this.#time.after(this.#random() * 3_000, () => void this.#server.reply(request));
      throw reset();
    }
    if (happens(unavailable)) return response(503, 0, Promise.resolve("<html>no server</html>"));

    const { status, index, body } = this.#server.reply(request);
    const isWatch = request.path.includes("wait=true") && status === 200;
    const whole = this.#within(request.signal, body);
    if (!isWatch || !happens(cutOff)) return response(status, index, whole);
    return response(status, index, this.#cut(whole));
  }

  close(): Promise<void> {
    return Promise.resolve();
  }

  /**
   * Interrupts a watch body after a random delay: with an error, in the middle of the event, or before it.
   */
  async #cut(body: Promise<string>): Promise<string> {
    const text = await Promise.race([body, this.#time.delay(this.#random() * 2_000).then(() => "")]);
    if (this.#random() < 0.5) throw reset();
    return text.slice(0, Math.floor(this.#random() * text.length));
  }

  async #wait(delayMs: number, signal: AbortSignal): Promise<void> {
    await this.#within(signal, this.#time.delay(delayMs));
  }

  async #within<T>(signal: AbortSignal, work: Promise<T>): Promise<T> {
    const { promise, reject } = Promise.withResolvers<never>();
    const abort = (): void => reject(new DOMException("aborted", "AbortError"));
    signal.addEventListener("abort", abort, { once: true });
    if (signal.aborted) abort();
    try {
      return await Promise.race([work, promise]);
    } finally {
      signal.removeEventListener("abort", abort);
    }
  }
}

/**
 * Aborts with "enough" after the server applies the first `method` request, before the client reads the
 * response.
 */
export function abortAfter(network: FaultyNetwork, method: string, controller: AbortController): void {
  const send = network.send.bind(network);
  network.send = async (request) => {
    const reply = await send(request);
    if (request.method === method) controller.abort("enough");
    return reply;
  };
}

function wireNode(key: string, file: File | undefined): WireNode {
  if (file === undefined) return { key, createdIndex: 1, modifiedIndex: 1 };
  const { value, createdIndex, modifiedIndex } = file;
  return { key, value, createdIndex, modifiedIndex };
}

function response(status: number, index: number, body: Promise<string>): TransportResponse {
  body.catch(() => undefined); // The error surfaces when the body is read.
  return {
    status,
    header: (name) => (name === "x-etcd-index" ? String(index) : null),
    body: (async function* () {
      yield Buffer.from(await body);
    })(),
  };
}

function reset(): Error {
  return Object.assign(new Error("read ECONNRESET"), { code: "ECONNRESET", syscall: "read" });
}
