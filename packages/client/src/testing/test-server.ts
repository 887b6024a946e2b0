// An in-process test server. It is the real server with an in-memory raft log, so it behaves like a
// single-member cluster. Only this entry point imports @kv/server.

import { clientHandler, createMemoryServer, newRequest, type EtcdServer, type Logger } from "@kv/server";
import { Client } from "../client.ts";
import { ClientError } from "../errors.ts";
import { WRITE_ID_HEADER, WRITE_ID_QUESTION } from "../transport/transport.ts";
import { FaultyListener } from "./faulty-listener.ts";
import { RunningClock } from "./running-clock.ts";

/** The interval at which the server proposes SYNC entries, which expire keys. */
const SYNC_INTERVAL_MS = 500;

// Discards the server's log output to keep test output readable.
const SILENT: Logger = {
  debug: () => {},
  info: () => {},
  notice: () => {},
  warn: () => {},
  error: () => {},
  child: () => SILENT,
};

/** A running, initially empty test server. */
export interface TestServer extends AsyncDisposable {
  /** A client for this server. It is closed with the server. */
  readonly client: Client;
  /**
   * The server's URL, on 127.0.0.1 with an ephemeral port. Use it for your own clients or other processes.
   */
  readonly url: string;
  /**
   * Advances the server's clock by `ms` milliseconds, and resolves once the keys that expire in that time are
   * deleted. Client clocks are unaffected, so leases, locks and registrations send no heartbeats for the skipped
   * time.
   *
   * @throws {ClientError} E_CONFIG unless `ms` is a non-negative integer, or E_CLOSED after `close`
   */
  advance(ms: number): Promise<void>;
  /**
   * Closes all connections, and rejects every request as `unavailable` until {@link endOutage}. The server keeps its
   * data, and its clock keeps running.
   */
  startOutage(): Promise<void>;
  /** Serves requests again. */
  endOutage(): void;
  /**
   * Applies the next write of a `Client`, and then closes its connection before the response is complete. The client
   * repeats the write, unless it has `rounds: 1`. At feature level 0 it cannot, and a heartbeat also counts as a write.
   */
  loseNextResponse(): void;
  /** Closes the client, all connections and the server. Idempotent. */
  close(): Promise<void>;
}

/**
 * Starts an in-memory server and resolves when it accepts writes, which takes a few milliseconds.
 *
 * It has the real store and HTTP API, including TTLs, watches, transactions, leases, authentication and
 * statistics. Its data is discarded on close. Any number of servers can run concurrently.
 */
export async function startTestServer(
  options: {
    /** Level 0 rejects leases and transactions that write. Every other value means 4. Default: 4. */
    readonly featureLevel?: 0 | 1 | 2 | 3 | 4;
  } = {},
): Promise<TestServer> {
  const clock = new RunningClock();
  const started = Promise.withResolvers<ReturnType<typeof clientHandler>>();
  // Listen first, because the member needs its URL in order to publish it.
  const listener = new FaultyListener(async (request) => (await started.promise)(request), SILENT);
  const url = await listener.url();
  const config = {
    name: "test",
    advertiseClientUrls: [url],
    featureLevel: options.featureLevel ?? 4,
  };
  const server = createMemoryServer(config, { logger: SILENT, clock });
  started.resolve(clientHandler(server, { logger: SILENT, now: () => clock.unixNanos() }));
  while (!isSettled(server)) await nextWrite(server);
  return new MemoryTestServer({ server, listener, url, clock });
}

/**
 * Returns whether the member has applied its own startup writes, so that tests always start at the same
 * index.
 */
function isSettled(server: EtcdServer): boolean {
  return server.clusterVersion !== null && server.members().every(({ clientUrls }) => clientUrls.length > 0);
}

/** Sends a quorum read through the raft log, and so resolves once all earlier proposals are applied. */
async function nextWrite(server: EtcdServer): Promise<void> {
  await server.do(newRequest("QGET", "/1"));
}

class MemoryTestServer implements TestServer {
  readonly client: Client;
  readonly url: string;
  readonly #server: EtcdServer;
  readonly #listener: FaultyListener;
  readonly #clock: RunningClock;
  #closing: Promise<void> | null = null;

  constructor(parts: { server: EtcdServer; listener: FaultyListener; url: string; clock: RunningClock }) {
    this.#server = parts.server;
    this.#listener = parts.listener;
    this.#clock = parts.clock;
    this.url = parts.url;
    this.client = new Client({ endpoints: [this.url] });
  }

  async advance(ms: number): Promise<void> {
    if (!Number.isSafeInteger(ms) || ms < 0) {
      throw new ClientError("E_CONFIG", `milliseconds must be a whole number, 0 or more, got ${ms}`);
    }
    this.#checkOpen();
    await this.#step(ms);
    // One SYNC entry expires a limited number of leases.
    while (this.#server.hasLeaseBacklog) await this.#step(1);
  }

  async startOutage(): Promise<void> {
    this.#checkOpen();
    this.#listener.isDown = true;
    await this.#listener.disconnect();
  }

  endOutage(): void {
    this.#listener.isDown = false;
  }

  loseNextResponse(): void {
    // Where writes have IDs, the header distinguishes them from heartbeats and from transactions that only read.
    const hasWriteIds = this.#server.writePosition !== null;
    this.#listener.losesResponseOf = (request) =>
      !["GET", "HEAD"].includes(request.method) &&
      (!hasWriteIds || ![undefined, WRITE_ID_QUESTION].includes(request.header(WRITE_ID_HEADER)));
  }

  close(): Promise<void> {
    this.#closing ??= this.#end();
    return this.#closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #checkOpen(): void {
    if (this.#closing !== null) throw new ClientError("E_CLOSED", "the test server is closed");
  }

  async #step(ms: number): Promise<void> {
    // Drain pending proposals first, because the jump would time them out.
    do await nextWrite(this.#server);
    while (this.#server.metrics().proposalsPending > 0);
    this.#clock.advance(ms, SYNC_INTERVAL_MS);
    this.#server.syncAfterClockJump(ms);
    await nextWrite(this.#server);
  }

  async #end(): Promise<void> {
    await this.client.close();
    await this.#listener.close();
    await this.#server.close();
  }
}
