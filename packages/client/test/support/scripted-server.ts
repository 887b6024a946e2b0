// Test doubles: a scripted HTTP server and manually driven clocks.

import { createServer } from "node:http";
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Clock } from "../../src/runtime/clock.ts";

/** A request that the server received. */
export interface SeenRequest {
  readonly method: string;
  /** The path and query, as sent. */
  readonly url: string;
  readonly authorization: string | null;
  readonly contentType: string | null;
  readonly body: string;
}

/** Handles one request. */
export type Step = (response: ServerResponse, request: SeenRequest) => void;

/**
 * A server on an ephemeral port that handles the nth request with the nth step, and repeats the last step.
 */
export class ScriptedServer implements AsyncDisposable {
  readonly url: string;
  readonly seen: SeenRequest[] = [];
  /** The steps for requests outside the script, by the start of their URL. Such requests are not in `seen`. */
  readonly routes: Map<string, Step> = new Map();
  readonly #server: ReturnType<typeof createServer>;

  private constructor(server: ReturnType<typeof createServer>) {
    this.#server = server;
    const address = server.address();
    if (address === null || typeof address === "string")
      throw new Error("the server does not listen on a port");
    this.url = `http://127.0.0.1:${address.port}`;
  }

  static async start(...steps: readonly Step[]): Promise<ScriptedServer> {
    const server = createServer();
    await new Promise<void>((resolve) => void server.listen(0, "127.0.0.1", resolve));
    const scripted = new ScriptedServer(server);
    server.on("request", (request, response) => {
      // Like etcd, the server knows no write IDs. A write's own question about them takes no step.
      if (request.method === "GET" && /write-id(?:":"|=)[\w-]/.test(JSON.stringify(request.headers)))
        return void response.writeHead(404).end();
      void readRequest(request).then((seen) => {
        const route = [...scripted.routes].find(([prefix]) => seen.url.startsWith(prefix));
        if (route !== undefined) return route[1](response, seen);
        const step = steps[Math.min(scripted.seen.length, steps.length - 1)];
        scripted.seen.push(seen);
        step?.(response, seen);
      });
    });
    return scripted;
  }

  /** The method, path and query of each request so far. */
  get lines(): string[] {
    return this.seen.map((request) => `${request.method} ${request.url}`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#server.closeAllConnections();
    await new Promise((resolve) => this.#server.close(resolve));
  }
}

/** Responds with JSON, by default with status 200 and store index 7. */
export function json(value: unknown, status = 200, index: number | null = 7): Step {
  return (response) => {
    const headers = index === null ? {} : { "x-etcd-index": String(index) };
    response
      .writeHead(status, { "content-type": "application/json", ...headers })
      .end(`${JSON.stringify(value)}\n`);
  };
}

/** Responds with plain text. */
export function text(body: string, status = 200): Step {
  return (response) => void response.writeHead(status, { "content-type": "text/plain" }).end(body);
}

/** Destroys the connection without responding. */
export const cut: Step = (response) => void response.destroy();

/** Sends the headers of a watch response at this store index, then destroys the connection. */
export function cutAfterHead(index: number): Step {
  return (response) => {
    response.writeHead(200, { "content-type": "application/json", "x-etcd-index": String(index) });
    response.flushHeaders();
    setImmediate(() => response.destroy());
  };
}

/** Never responds. */
export const silence: Step = () => undefined;

/** Returns a URL that refuses connections. */
export async function deadEndpoint(): Promise<string> {
  const server = await ScriptedServer.start();
  await server[Symbol.asyncDispose]();
  return server.url;
}

/** Returns the body of a `set` event at this index. */
export function setEvent(key: string, value: string, index: number): unknown {
  return { action: "set", node: { key, value, modifiedIndex: index, createdIndex: index } };
}

/** A clock that records the requested delays and fires timers only when the test calls `fire`. */
export class ManualClock implements Clock {
  readonly delays: number[] = [];
  readonly #pending = new Set<() => void>();
  readonly #waiters: (() => void)[] = [];

  after(delayMs: number, callback: () => void): () => void {
    this.delays.push(delayMs);
    this.#pending.add(callback);
    return () => {
      this.#pending.delete(callback);
      if (this.#pending.size === 0) for (const waiter of this.#waiters.splice(0)) waiter();
    };
  }

  get pendingCount(): number {
    return this.#pending.size;
  }

  /** Fires all pending timers. */
  fire(): void {
    const due = [...this.#pending];
    this.#pending.clear();
    for (const callback of due) callback();
  }

  /** Resolves when no timer is pending. */
  async noTimer(): Promise<void> {
    if (this.#pending.size > 0) await new Promise<void>((resolve) => void this.#waiters.push(resolve));
  }
}

/**
 * Returns a clock that skips backoff: delays below `limitMs` fire on the next event-loop iteration, and
 * others never fire.
 */
export function instantClock(limitMs: number): Clock & { readonly delays: number[] } {
  const delays: number[] = [];
  return {
    delays,
    after(delayMs, callback) {
      if (delayMs >= limitMs) return () => undefined;
      delays.push(delayMs);
      const immediate = setImmediate(callback);
      return () => clearImmediate(immediate);
    },
  };
}

async function readRequest(request: IncomingMessage): Promise<SeenRequest> {
  let body = "";
  for await (const chunk of request.setEncoding("utf8")) body += String(chunk);
  return {
    method: request.method ?? "",
    url: request.url ?? "",
    authorization: request.headers.authorization ?? null,
    contentType: request.headers["content-type"] ?? null,
    body,
  };
}

/** Reads an iterable to its end. */
export async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const collected: T[] = [];
  for await (const item of items) collected.push(item);
  return collected;
}
