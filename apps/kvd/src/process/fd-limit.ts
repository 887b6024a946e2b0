// How many file descriptors this process may open, how many it has open, and how many of them may be
// connections. Without one for the next snapshot a member has to stop, so clients do not get them all.

import { readdirSync, readFileSync, statSync } from "node:fs";
import { getHeapStatistics } from "node:v8";
import { ConnectionLimit } from "@kv/server";
import type { Logger } from "./logger.ts";

/** Kept back for the log, snapshots and members, as etcd does; of a high limit a tenth. */
const RESERVED_MIN = 150;
const RESERVED_SHARE = 0.1;
/** Of a very low limit clients still get this much. */
const CLIENTS_SHARE_MIN = 0.25;

/** A client that waits for a change takes 8 KiB, a busy one more. */
const CLIENT_BYTES = 16_384;
const HEAP_SHARE = 0.5;

const LOOK_EVERY_MS = 5_000;
const REPEAT_MS = 60_000;
const MUCH = 0.8;

/** The soft limit; 0 where the system does not tell, or when there is none. */
export function fileDescriptorLimit(): number {
  const limits = readIfThere("/proc/self/limits");
  return Number(/^Max open files\s+(\d+)/m.exec(limits)?.[1] ?? 0);
}

/** null where the system does not tell. */
export function openFileDescriptors(): number | null {
  try {
    // Linux counts them since 6.2; before, they have to be listed, and one of them is open for the list itself.
    return statSync("/proc/self/fd").size || readdirSync("/proc/self/fd").length - 1;
  } catch {
    return null; // not on this system
  }
}

/**
 * How many connections there may be to the client ports and to the peer ports; `limit` as `fileDescriptorLimit`
 * gives it. A small heap is full before the descriptors are used up.
 */
export function connectionsWithin(
  limit: number,
  heapLimitBytes: number,
): { readonly clients: number; readonly peers: number } {
  const inMemory = Math.floor((heapLimitBytes * HEAP_SHARE) / CLIENT_BYTES);
  if (limit === 0) return { clients: inMemory, peers: Number.POSITIVE_INFINITY };
  const wanted = Math.max(RESERVED_MIN, Math.floor(limit * RESERVED_SHARE));
  const clients = Math.max(limit - wanted, Math.floor(limit * CLIENTS_SHARE_MIN));
  return { clients: Math.min(clients, inMemory), peers: Math.floor((limit - clients) / 2) };
}

/**
 * The limits of this process, when each client takes `perClient` descriptors. From here on the log says when
 * descriptors or connections of clients run short.
 */
export function openConnectionLimits(
  logger: Logger,
  { perClient = 1 }: { readonly perClient?: number } = {},
): {
  readonly clients: ConnectionLimit;
  readonly peers: ConnectionLimit;
} {
  const limit = fileDescriptorLimit();
  const { clients, peers } = connectionsWithin(limit, getHeapStatistics().heap_size_limit);
  const limits = {
    clients: new ConnectionLimit(Math.floor(clients / perClient)),
    peers: new ConnectionLimit(peers),
  };
  if (limit === 0) return limits;
  if (limit <= RESERVED_MIN) {
    logger.warn(
      `file descriptor limit[${limit}] of etcd process is too low, and should be set higher than ${RESERVED_MIN} to ensure internal usage`,
    );
  }
  watch(limit, limits.clients, logger);
  return limits;
}

/** Looks every few seconds, and speaks once a minute. */
function watch(limit: number, clients: ConnectionLimit, logger: Logger): void {
  let toldAt = Number.NEGATIVE_INFINITY;
  let toldRefused = 0;
  setInterval(() => {
    if (performance.now() - toldAt < REPEAT_MS) return;
    const refused = clients.refusedCount - toldRefused;
    const text = shortageOf({ limit, used: openFileDescriptors() ?? 0, clients, refused });
    if (text === null) return;
    logger.warn(text);
    toldAt = performance.now();
    toldRefused = clients.refusedCount;
  }, LOOK_EVERY_MS).unref();
}

interface Usage {
  readonly limit: number;
  readonly used: number;
  readonly clients: Pick<ConnectionLimit, "open" | "max">;
  /** Connections since the last line. */
  readonly refused: number;
}

/** What is short, or null. */
export function shortageOf({ limit, used, clients, refused }: Usage): string | null {
  const cure = "raise LimitNOFILE= of the unit, or ulimit -n; with little memory also --max-old-space-size";
  if (refused > 0) {
    return `refused ${refused} connections of clients: there may be ${clients.max} with a file descriptor limit of ${limit}; ${cure}`;
  }
  if (used >= limit * MUCH) {
    return `80% of the file descriptor limit is used [used = ${used}, limit = ${limit}]; ${cure}`;
  }
  if (clients.open < clients.max * MUCH) return null;
  return `80% of the connections for clients are used [used = ${clients.open}, limit = ${clients.max}]; ${cure}`;
}

function readIfThere(path: string): string {
  try {
    return readFileSync(path, "latin1");
  } catch {
    return ""; // not on this system
  }
}
