// Enforces the connection limit of a group of listeners. If a new connection exceeds the limit, the evictor
// closes a connection of the client with the most connections. A client that leaks connections therefore
// cannot lock out other clients or health probes.
//
// The victim comes from a sample, so requests update no shared index, and an eviction costs the same at any limit.

import type { Server, Socket } from "node:net";
import { Server as TlsServer, TLSSocket } from "node:tls";
import { systemClock } from "@kv/rafthttp";
import { WarningLimiter } from "@kv/rafthttp/internal";
import { clientIdentity, hasUnverifiedLogin, verifiedUser } from "../runtime/client-identity.ts";
import { ChurnMap } from "../runtime/churn-map.ts";
import type { Logger } from "../runtime/logger.ts";

const SAMPLE_SIZE = 512;

/** An eviction takes about 0.1 ms, so a lowered limit is reached in steps of this size. */
const EVICTIONS_PER_STEP = 16;

/**
 * Up to this many idle connections count as a client's connection pool. The evictor closes the client's
 * watches before its pool.
 */
const POOL_SIZE = 8;

/** `unused` has sent no request yet. `reading` serves a GET, such as a watch, and `busy` any other request. */
export type Activity = "unused" | "idle" | "reading" | "busy";

/** An engine's view of a connection. */
export interface ConnectionState {
  readonly activity: Activity;
  /** Whether no request has reached the handler yet. The first one may be queued. */
  readonly isNew: boolean;
  /** The `performance.now()` of the latest request. */
  readonly usedAtMs: number;
}

/** The resident memory that all connections may take, and the cost of one. */
export interface ConnectionMemory {
  readonly limitBytes: number;
  readonly plainBytes: number;
  readonly tlsBytes: number;
  /** The heap that `charge` may count. The limit on the number of connections covers only HTTP/1.1. Default: no limit. */
  readonly heapLimitBytes?: number;
}

/** What a protocol adds to the cost of a connection. */
export interface ConnectionCost {
  readonly residentBytes: number;
  readonly heapBytes: number;
}

const UNLIMITED_MEMORY: ConnectionMemory = { limitBytes: Infinity, plainBytes: 0, tlsBytes: 0 };

interface Connection {
  costBytes: number;
  heapBytes: number;
  /** The TCP socket, and after a handshake the TLS socket. */
  socket: Socket;
  state: ConnectionState;
  /** Read on demand, because it costs a system call. */
  address: string | undefined;
  /** The index in `#connections`, or -1 after removal. */
  position: number;
}

/** The open connections of the listeners that share a limit. */
export class ConnectionEvictor {
  readonly #max: number;
  #memory: ConnectionMemory;
  readonly #warnings: WarningLimiter;
  readonly #connections: Connection[] = [];
  /** Connections without an engine's state. A TLS socket does not expose its TCP socket, so its key is `tupleOf`. */
  readonly #unattached = new ChurnMap<Socket | string, Connection>();
  #usedBytes = 0;
  #usedHeapBytes = 0;
  /** The cost of a connection to the most expensive listener. */
  #largestCostBytes = 0;

  constructor(max: number, logger: Logger, memory: ConnectionMemory = UNLIMITED_MEMORY) {
    this.#memory = memory;
    this.#max = max;
    this.#warnings = new WarningLimiter(logger, systemClock);
  }

  get size(): number {
    return this.#connections.length;
  }

  /** The open connections, plus as many of the most expensive kind as still fit. */
  get capacity(): number {
    const freeBytes = this.#memory.limitBytes - this.#usedBytes;
    return Math.min(this.#max, this.size + Math.floor(freeBytes / this.#largestCostBytes));
  }

  /** Changes the memory limits, and closes connections until the others fit. */
  setMemoryLimit(limitBytes: number, heapLimitBytes: number = Infinity): void {
    this.#memory = { ...this.#memory, limitBytes, heapLimitBytes };
    const shed = (): void => {
      if (!this.#makeRoom(0, 0)) setImmediate(shed);
    };
    shed();
  }

  /** Starts to track the connections of `server`. */
  add(server: Server): void {
    const { plainBytes, tlsBytes } = this.#memory;
    const costBytes = server instanceof TlsServer ? tlsBytes : plainBytes;
    this.#largestCostBytes = Math.max(this.#largestCostBytes, costBytes);
    server.prependListener("connection", (socket: Socket) => {
      this.#makeRoom(1, costBytes);
      this.#usedBytes += costBytes;
      const state = { activity: "unused", isNew: true, usedAtMs: performance.now() } as const;
      const connection = { costBytes, heapBytes: 0, socket, state, address: undefined, position: this.size };
      const key = server instanceof TlsServer ? tupleOf(socket) : socket;
      this.#connections.push(connection);
      this.#unattached.set(key, connection);
      socket.once("close", () => {
        if (this.#unattached.get(key) === connection) this.#unattached.delete(key);
        this.#remove(connection);
      });
    });
  }

  /** Links a connection to the engine that serves it. */
  attach(socket: Socket, state: ConnectionState): void {
    const key = socket instanceof TLSSocket ? tupleOf(socket) : socket;
    const connection = this.#unattached.get(key);
    if (connection === undefined) return; // it has closed
    this.#unattached.delete(key);
    connection.socket = socket;
    connection.state = state;
  }

  /** Adds to the cost of an attached connection. The search is short for one that has just been accepted. */
  charge(socket: Socket, { residentBytes, heapBytes }: ConnectionCost): void {
    const connection = this.#connections.findLast((open) => open.socket === socket);
    if (connection === undefined) return;
    connection.costBytes += residentBytes;
    connection.heapBytes += heapBytes;
    this.#usedBytes += residentBytes;
    this.#usedHeapBytes += heapBytes;
    this.#makeRoom(0, 0);
  }

  /** Counts the open connections of each address. */
  openByAddress(): Map<string, number> {
    const counts = new Map<string, number>();
    for (const address of this.#connections.map(addressOf))
      counts.set(address, (counts.get(address) ?? 0) + 1);
    return counts;
  }

  /** Evicts until `count` more connections with `sizeBytes` fit. Returns false if that takes another step. */
  #makeRoom(count: number, sizeBytes: number): boolean {
    for (let i = 0; i < EVICTIONS_PER_STEP; i++) {
      const { limitBytes, heapLimitBytes = Infinity } = this.#memory;
      if (this.size + count > this.#max || this.#usedBytes + sizeBytes > limitBytes)
        this.#evict(this.#connections);
      else if (this.#usedHeapBytes <= heapLimitBytes) return true;
      else this.#evict(this.#connections.filter(({ heapBytes }) => heapBytes > 0));
    }
    return false;
  }

  #evict(all: readonly Connection[]): void {
    const sample =
      all.length <= SAMPLE_SIZE
        ? all
        : Array.from({ length: SAMPLE_SIZE }, () => all[Math.floor(Math.random() * all.length)]!);
    const victim = victimOf(largestClient(sample));
    if (victim === undefined) return;
    this.#warnings.warn("closing connections of the largest client at the connection limit", {
      code: "client-connections-rejected",
      address: addressOf(victim),
      user: verifiedUser(victim.socket)?.slice(0, 100) ?? "",
      max: all === this.#connections ? this.capacity : all.length,
    });
    this.#remove(victim);
    victim.socket.destroy();
  }

  #remove(connection: Connection): void {
    if (connection.position < 0) return;
    const last = this.#connections.pop()!;
    if (last !== connection) this.#connections[(last.position = connection.position)] = last;
    connection.position = -1;
    this.#usedBytes -= connection.costBytes;
    this.#usedHeapBytes -= connection.heapBytes;
  }
}

/**
 * Returns the connections of the client with the most connections. If one host has more than `POOL_SIZE` of
 * them, returns only that host's.
 */
function largestClient(connections: readonly Connection[]): Connection[] {
  const known = largestGroup(connections, ({ socket }) => clientIdentity(socket));
  // Connections whose user is not known yet count as one client, because one user can open them from many
  // hosts.
  const unknown = connections.filter(({ socket, state }) => state.isNew || hasUnverifiedLogin(socket));
  const client = unknown.length > Math.max(known.length, POOL_SIZE) ? unknown : known;
  const host = largestGroup(client, addressOf);
  return host.length > POOL_SIZE ? host : client;
}

function largestGroup(
  connections: readonly Connection[],
  keyOf: (connection: Connection) => string,
): Connection[] {
  const groups = new Map<string, Connection[]>();
  let largest: Connection[] = [];
  for (const connection of connections) {
    const key = keyOf(connection);
    let group = groups.get(key);
    if (group === undefined) groups.set(key, (group = []));
    if (group.push(connection) > largest.length) largest = group;
  }
  return largest;
}

/**
 * Selects the connection to close: the least recently used one of the kind that is cheapest for the client to
 * lose.
 */
function victimOf(connections: readonly Connection[]): Connection | undefined {
  const kinds: Record<Activity, Connection[]> = { unused: [], idle: [], reading: [], busy: [] };
  for (const connection of connections) kinds[connection.state.activity].push(connection);
  const { unused, idle, reading, busy } = kinds;
  const spare = unused.length > idle.length ? unused : idle;
  // Close excess busy connections, such as stalled uploads, before a new one, which may belong to another
  // user.
  const kind =
    [spare, reading, busy].find(({ length }) => length > POOL_SIZE) ??
    [idle, reading, unused, busy].find(({ length }) => length > 0);
  return kind?.reduce((oldest, next) => (next.state.usedAtMs < oldest.state.usedAtMs ? next : oldest));
}

function addressOf(connection: Connection): string {
  return (connection.address ??= connection.socket.remoteAddress ?? "");
}

function tupleOf({ remoteAddress, remotePort, localAddress, localPort }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress} ${localPort}`;
}
