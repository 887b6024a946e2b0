// Allocates addresses that do not collide with other tests. Each test process uses its own loopback hosts
// (Linux routes all of 127.0.0.0/8 to loopback), and the kernel picks the ports.

import { once } from "node:events";
import { createServer, type Server } from "node:net";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { onTestFinished } from "vitest";

let hostCount = 0;

/** Returns an unused loopback host on Linux, and 127.0.0.1 elsewhere. */
export function nextHost(): string {
  if (process.platform !== "linux") return "127.0.0.1";
  hostCount++;
  const own = process.pid % (254 * 256);
  return `127.${1 + Math.floor(own / 256)}.${own % 256}.${1 + (hostCount % 254)}`;
}

/** The results of `freePorts`, as `host:port`. The kernel considers them free while their program is not running. */
const reserved = new Set<string>();

/** Listens on a port that `freePorts` has not returned for `host`, and returns it. */
export async function listenOnUnreservedPort(server: Server, host: string): Promise<number> {
  for (;;) {
    await once(server.listen(0, host), "listening");
    const address = server.address();
    if (address === null || typeof address === "string") throw new Error("the server has no port");
    if (!reserved.has(`${host}:${address.port}`)) return address.port;
    await once(server.close(), "close");
  }
}

/** Returns distinct ports that are currently free on `host`, and reserves them within this process. */
export async function freePorts(host: string, count: number): Promise<readonly number[]> {
  const servers = Array.from({ length: count }, () => createServer());
  const ports = await Promise.all(servers.map((server) => listenOnUnreservedPort(server, host)));
  for (const port of ports) reserved.add(`${host}:${port}`);
  for (const server of servers) {
    server.close();
    await once(server, "close");
  }
  return ports;
}

const LOCK_RETRY_MS = 50;

/**
 * Locks the addresses used in the recordings until the test finishes. Member IDs derive from these addresses,
 * so they are fixed, and only one test per machine can use them at a time.
 */
export async function lockRecordedAddresses(): Promise<void> {
  for (;;) {
    // The lock is an abstract socket, which the kernel releases however the process exits.
    const lock = createServer().listen("\0kv-recorded-addresses");
    try {
      await once(lock, "listening");
      onTestFinished(() => void lock.close());
      return;
    } catch (error) {
      if (!(error instanceof Error && "code" in error && error.code === "EADDRINUSE")) throw error;
      await sleep(LOCK_RETRY_MS);
    }
  }
}
