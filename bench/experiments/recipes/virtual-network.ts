// Connects clients to an in-memory server in simulated time, so that latency does not depend on the machine's load.
// Messages take time to travel, and computation takes none.

import { PassThrough } from "node:stream";
import { setImmediate as nextIteration } from "node:timers/promises";
import type {
  ClientOptions,
  TransportRequest,
  TransportResponse,
} from "../../../packages/client/src/index.ts";
import { EventQueue } from "../../../packages/raft/src/sim/event-queue.ts";
import { isStream, stopSource } from "../../../packages/http/src/engine/response-body.ts";
import { bodyOf, fakeRequest } from "../../../packages/server/test/support/http/fake-request.ts";
import { silentLogger as logger } from "../../../packages/http/test/support/silent-logger.ts";
import { clientHandler, createMemoryServer } from "../../../packages/server/src/index.ts";

const URL = "http://server.invalid:2379";
const DELAY_MS = 10;
const JITTER_MS = 5;
/** Heartbeats keep time moving, so this limit is what ends a workload that never finishes. */
const DURATION_MAX_MS = 3_600_000;

/** One server with its clock. Time advances only during `run`. */
export class VirtualNetwork {
  nowMs = 0;
  readonly #events = new EventQueue();
  readonly #random: () => number;
  readonly #handler: ReturnType<typeof clientHandler>;

  constructor(featureLevel: 0 | 3, random: () => number) {
    this.#random = random;
    const epochMs = Date.now();
    const unixMs = (): number => epochMs + Math.floor(this.nowMs);
    const clock = {
      now: () => this.nowMs,
      unixMs,
      unixNanos: () => BigInt(unixMs()) * 1_000_000n,
      after: this.#after,
      defer: (callback: () => void) => void this.#after(0, callback),
    };
    const server = createMemoryServer(
      { name: "a", advertiseClientUrls: [URL], featureLevel },
      { logger, clock },
    );
    this.#handler = clientHandler(server, { logger, now: clock.unixNanos });
  }

  /** The options that put a client on this network. */
  get clientOptions(): ClientOptions {
    return {
      endpoints: [URL],
      clock: { after: this.#after, monotonicMs: () => this.nowMs },
      random: this.#random,
      transport: { send: (request) => this.#send(request), close: async () => {} },
    };
  }

  sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => void this.#after(delayMs, resolve));
  }

  /** Advances time until `work` has settled. */
  async run<T>(work: Promise<T>): Promise<T> {
    const settled = new AbortController();
    void Promise.allSettled([work]).then(() => settled.abort());
    for (await nextIteration(); !settled.signal.aborted; await nextIteration()) {
      const event = this.#events.pop();
      if (event === null || event.timeMs > DURATION_MAX_MS) throw new Error("the workload does not finish");
      this.nowMs = event.timeMs;
      event.run();
    }
    return work;
  }

  readonly #after = (delayMs: number, callback: () => void): (() => void) => {
    let pending: (() => void) | null = callback;
    this.#events.push(this.nowMs + Math.max(0, delayMs), () => pending?.());
    return () => void (pending = null);
  };

  #send({ method, path, headers, body: text, signal }: TransportRequest): Promise<TransportResponse> {
    const { promise, resolve, reject } = Promise.withResolvers<TransportResponse>();
    // One delay for all parts of a response keeps them in order.
    const delayMs = DELAY_MS + JITTER_MS * this.#random();
    const deliver = (callback: () => void): void => void this.#after(delayMs, callback);
    const body = new PassThrough();
    const disconnected = new AbortController();
    const abort = (): void => void body.destroy(signal.reason);
    if (signal.aborted) return Promise.reject(signal.reason);
    signal.addEventListener("abort", abort);
    body.on("error", reject).on("close", () => {
      signal.removeEventListener("abort", abort);
      deliver(() => disconnected.abort());
    });
    const serve = async (): Promise<void> => {
      const options = { headers, signal: disconnected.signal, ...(text === null ? {} : { body: text }) };
      const response = await this.#handler(fakeRequest(method, path, options));
      const received = new Headers(response.headers.map((pair) => [...pair]));
      deliver(() => resolve({ status: response.status, header: (name) => received.get(name), body }));
      if (isStream(response.body)) {
        const source = response.body[Symbol.asyncIterator]();
        disconnected.signal.addEventListener("abort", () => stopSource(source));
        for await (const chunk of { [Symbol.asyncIterator]: () => source }) {
          const bytes = Buffer.from(chunk);
          deliver(() => body.write(bytes));
        }
      }
      const rest = isStream(response.body) ? "" : await bodyOf(response);
      deliver(() => body.end(rest));
    };
    deliver(() => void serve().catch((error: Error) => body.destroy(error)));
    return promise;
  }
}
