// TCP keepalive for connections that can idle for hours, such as those of watches. The probes detect a peer that has
// rebooted or disappeared, and keep the state of firewalls and load balancers that drop idle connections.

import type { Socket } from "node:net";

/** The idle time before the first probe, and the interval between probes, as in etcd. */
export const PROBE_INTERVAL_MS = 30_000;

/** The number of unanswered probes that closes the connection. It survives an outage of under five minutes. */
const PROBES_MAX = 9;

/**
 * The idle time on runtimes that cannot set the interval and count, such as Node.js before 26.4. They close the
 * connection ten seconds after the first probe, so probing starts as late as a four-minute idle timeout allows.
 */
const FALLBACK_IDLE_MS = 210_000;

/** Enables TCP keepalive on a socket. */
export function enableKeepAlive(socket: Socket): void {
  if (socket.setKeepAlive.length < 4) socket.setKeepAlive(true, FALLBACK_IDLE_MS);
  else socket.setKeepAlive(true, PROBE_INTERVAL_MS, PROBE_INTERVAL_MS, PROBES_MAX);
}
