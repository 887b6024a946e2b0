// Derives connection limits from the file descriptor and memory limits, and monitors their use. A member stops if it
// cannot open a snapshot file, so clients must not exhaust the descriptors.

import { readdirSync, readFileSync, statSync } from "node:fs";
import { getHeapStatistics } from "node:v8";
import { systemClock } from "@kv/rafthttp";
import { WarningLimiter } from "@kv/rafthttp/internal";
import { ConnectionLimit } from "@kv/server";
import type { ErrorFields, ServerMetrics } from "@kv/server";
import { connectionHeapBytes, connectionLimitBytes, processLimits } from "@kv/server/internal/memory";
import type { EngineName } from "../config/types.ts";
import type { Logger } from "../log/logger.ts";

/** Descriptors reserved for the WAL, snapshots and peers: 150 as in etcd, or a tenth of a high limit. */
const RESERVED_MIN = 150;
const RESERVED_SHARE = 0.1;
/** The share that clients get even if the limit is very low. */
const CLIENTS_SHARE_MIN = 0.25;

/** The heap budget per HTTP/1.1 client. An idle watcher uses 8 KiB, and a busy client uses more. */
const CLIENT_BYTES = 16_384;
const HEAP_SHARE = 0.5;

/** The resident cost of a connection, including its kernel socket. See docs/reference/resource-limits.md. */
const PLAIN_BYTES: Readonly<Record<EngineName, number>> = { kv: 12 * 1024, node: 24 * 1024 };
const TLS_BYTES = 80 * 1024;

/** What a proxy's connection to a member adds. */
const UPSTREAM_BYTES = { plain: 16 * 1024, tls: 128 * 1024 };

const POLL_INTERVAL_MS = 5_000;

const MEMORY_INTERVAL_MS = 1_000;

const WARN_RATIO = 0.8;

/** Returns the soft limit on open files, or 0 if it is unknown or unlimited. */
export function fileDescriptorLimit(): number {
  try {
    return Number(/^Max open files\s+(\d+)/m.exec(readFileSync("/proc/self/limits", "latin1"))?.[1] ?? 0);
  } catch {
    return 0; // no /proc
  }
}

/** Returns the number of open file descriptors, or null if it is unknown. */
export function openFileDescriptors(): number | null {
  try {
    // Linux 6.2 and later report the count as the directory's size. Otherwise list it, which uses one
    // descriptor itself.
    return statSync("/proc/self/fd").size || readdirSync("/proc/self/fd").length - 1;
  } catch {
    return null; // no /proc
  }
}

/**
 * Returns the maximum number of client and peer connections. `limit` is the result of `fileDescriptorLimit`.
 * With a small heap, memory limits the clients before descriptors do.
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

/** How a process serves its clients. */
interface Serving {
  readonly engine: EngineName;
  /** Set for a proxy, which has no store and opens a connection to a member for each client. */
  readonly upstream?: keyof typeof UPSTREAM_BYTES;
}

/** Returns the memory for client connections, and the cost of one. */
export function connectionMemory(
  limits: ReturnType<typeof processLimits>,
  { engine, upstream }: Serving,
): Readonly<Record<"limitBytes" | "heapLimitBytes" | "plainBytes" | "tlsBytes", number>> {
  const upstreamBytes = upstream === undefined ? 0 : UPSTREAM_BYTES[upstream];
  return {
    limitBytes: connectionLimitBytes(limits, upstream === undefined ? 0 : null),
    heapLimitBytes: connectionHeapBytes(limits, 0),
    plainBytes: PLAIN_BYTES[engine] + upstreamBytes,
    tlsBytes: TLS_BYTES + upstreamBytes,
  };
}

/** Creates the connection limits of this process, and starts a monitor that warns when they run low. */
export function openConnectionLimits(
  logger: Logger,
  serving: Serving,
): {
  readonly clients: ConnectionLimit;
  readonly peers: ConnectionLimit;
} {
  const limit = fileDescriptorLimit();
  const { clients, peers } = connectionsWithin(limit, getHeapStatistics().heap_size_limit);
  const max = serving.upstream === undefined ? clients : Math.floor(clients / 2);
  const limits = {
    clients: ConnectionLimit.evicting(max, logger, connectionMemory(processLimits(), serving)),
    peers: new ConnectionLimit(peers),
  };
  if (limit === 0) return limits;
  if (limit <= RESERVED_MIN) {
    logger.warn(
      `file descriptor limit[${limit}] of etcd process is too low, and should be set higher than ${RESERVED_MIN} to ensure internal usage`,
      { code: "fd-limit-low" },
    );
  }
  monitorUsage(limit, limits.clients, logger);
  return limits;
}

/** Keeps giving `clients` the memory that the member's store leaves. */
export function followStoreMemory(
  clients: ConnectionLimit,
  metrics: () => Pick<ServerMetrics, "memory">,
): void {
  setInterval(() => {
    const { keysBytes = 0, historyBytes = 0, raftLogBytes = 0 } = metrics().memory?.used ?? {};
    const [limits, storeBytes] = [processLimits(), keysBytes + historyBytes];
    clients.setMemoryLimit(
      connectionLimitBytes(limits, storeBytes + raftLogBytes),
      connectionHeapBytes(limits, storeBytes),
    );
  }, MEMORY_INTERVAL_MS).unref();
}

/** Polls the usage and logs each kind of warning at most once a minute. */
function monitorUsage(limit: number, clients: ConnectionLimit, logger: Logger): void {
  const limiter = new WarningLimiter(logger, systemClock);
  setInterval(() => {
    const shortage = shortageOf({ limit, used: openFileDescriptors() ?? 0, clients });
    if (shortage === null || !limiter.admit(shortage.fields.code)) return;
    logger.warn(shortage.message, shortage.fields);
  }, POLL_INTERVAL_MS).unref();
}

interface Usage {
  readonly limit: number;
  readonly used: number;
  readonly clients: Pick<ConnectionLimit, "open" | "capacity">;
}

/** Returns the warning for the most urgent shortage, or null if there is none. */
export function shortageOf({
  limit,
  used,
  clients,
}: Usage): { readonly message: string; readonly fields: ErrorFields } | null {
  if (used >= limit * WARN_RATIO) {
    return {
      message: `80% of the file descriptor limit is used [used = ${used}, limit = ${limit}]`,
      fields: { code: "fd-usage-high" },
    };
  }
  if (clients.open < clients.capacity * WARN_RATIO) return null;
  return {
    message: "80% of the client connection limit is used",
    fields: { code: "client-connections-high", open: clients.open, max: clients.capacity },
  };
}
