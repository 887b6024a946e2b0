// Limits the total connections of several listeners, to reserve file descriptors for the process's own use.
// An excess connection is closed as soon as it is accepted, so that its client fails over instead of waiting.
// kvd's client and metrics listeners close an older connection instead (connection-evictor.ts).

import type { Server, Socket } from "node:net";
import type { Logger } from "../runtime/logger.ts";
import { ConnectionEvictor } from "./connection-evictor.ts";
import type { ConnectionCost, ConnectionMemory, ConnectionState } from "./connection-evictor.ts";

/** A connection limit shared by all listeners of one kind. */
export class ConnectionLimit {
  readonly max: number;
  readonly #openPerServer = new Map<Server, number>();
  #evictor: ConnectionEvictor | null = null;
  #open = 0;
  #refusedCount = 0;

  constructor(max: number) {
    this.max = max;
  }

  /** @internal Returns a limit that admits a new connection by evicting from the client with the most connections. */
  static evicting(max: number, logger: Logger, memory?: ConnectionMemory): ConnectionLimit {
    const limit = new ConnectionLimit(max);
    limit.#evictor = new ConnectionEvictor(max, logger, memory);
    return limit;
  }

  /** @internal Lets an evicting limit see what a connection is doing. */
  attach(socket: Socket, state: ConnectionState): void {
    this.#evictor?.attach(socket, state);
  }

  /** @internal Adds to the memory that an evicting limit counts for a connection. */
  charge(socket: Socket, cost: ConnectionCost): void {
    this.#evictor?.charge(socket, cost);
  }

  /** @internal Counts the open connections of each address. Only an evicting limit knows them. */
  openByAddress(): Iterable<[address: string, count: number]> {
    return this.#evictor?.openByAddress() ?? [];
  }

  /** @internal Changes the memory limits of an evicting limit. */
  setMemoryLimit(limitBytes: number, heapLimitBytes?: number): void {
    this.#evictor?.setMemoryLimit(limitBytes, heapLimitBytes);
  }

  /** @internal The effective limit, which is below `max` if memory runs out first. */
  get capacity(): number {
    return this.#evictor?.capacity ?? this.max;
  }

  /** Number of open connections. */
  get open(): number {
    return this.#evictor?.size ?? this.#open;
  }

  /** Total number of connections rejected because of the limit. */
  get refusedCount(): number {
    return this.#refusedCount;
  }

  /** Starts counting the connections of `server` and applies the limit to it. */
  add(server: Server): void {
    if (this.#evictor !== null) return this.#evictor.add(server);
    this.#openPerServer.set(server, 0);
    server.prependListener("connection", (socket: Socket) => {
      this.#count(server, 1);
      socket.once("close", () => this.#count(server, -1));
    });
    server.on("drop", () => this.#refusedCount++);
    server.once("close", () => this.#openPerServer.delete(server));
    this.#share();
  }

  #count(server: Server, change: 1 | -1): void {
    this.#open += change;
    this.#openPerServer.set(server, (this.#openPerServer.get(server) ?? 0) + change);
    this.#share();
  }

  #share(): void {
    const left = this.max - this.#open;
    // Older Node versions treat 0 as unlimited.
    for (const [server, open] of this.#openPerServer) server.maxConnections = Math.max(1, open + left);
  }
}
