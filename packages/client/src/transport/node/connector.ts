// Opens connections, with a second round for slow hosts. If a name has several addresses, Node.js tries each
// for at most 500 ms and never returns to it. One unreachable address, such as IPv6 without a route, then
// makes a distant host unreachable, as does a lost SYN.
//
//   try each address briefly ──► all failed, at least one by timeout ──► try each with a longer timeout

import { buildConnector } from "undici";
import { errorsIn } from "../../runtime/is-error.ts";

/**
 * The connect timeout per address in the first round. The second round cannot start while the last address
 * hangs, so this must cover an intercontinental round trip.
 */
const ATTEMPT_MS = 500;

/** The connect timeout per address in the second round. A lost SYN is retransmitted after one second. */
const RETRY_ATTEMPT_MS = 2_500;

/**
 * The TCP keepalive idle time and probe interval. A watch can idle for hours, and its connection dies
 * silently if this machine sleeps, the address moves to another host, or a firewall drops its state.
 */
const PROBE_INTERVAL_MS = 30_000;

/**
 * The number of unanswered probes after which the connection is dropped. It tolerates outages of under five
 * minutes.
 */
const PROBES_MAX = 9;

/**
 * The keepalive idle time on Node.js versions that cannot set the interval and count, and send ten probes a
 * second apart. Firewalls drop idle connections after four minutes or more.
 */
const FALLBACK_KEEPALIVE_MS = 210_000;

/** A socket that is still connecting. */
export interface Opening {
  readonly destroy: () => unknown;
}

/**
 * Returns an undici connector that retries with a longer timeout if an address timed out.
 *
 * @param opening holds each socket until it connects or fails
 */
export function retryingConnector(
  opening: Set<Opening>,
  options: buildConnector.BuildOptions,
): buildConnector.connector {
  const connectorWith = (autoSelectFamilyAttemptTimeout: number): buildConnector.connector =>
    tracked(
      opening,
      buildConnector({
        ...options,
        keepAliveInitialDelay: FALLBACK_KEEPALIVE_MS,
        autoSelectFamilyAttemptTimeout,
      }),
    );
  const connectQuickly = connectorWith(ATTEMPT_MS);
  const connect = connectorWith(RETRY_ATTEMPT_MS);
  return (target, callback) => {
    connectQuickly(target, (...result) => {
      if (hasTimedOut(result[0])) connect(target, callback);
      else callback(...result);
    });
  };
}

function tracked(opening: Set<Opening>, connect: buildConnector.connector): buildConnector.connector {
  return (target, callback) => {
    // The connector returns the socket, although its type does not declare that.
    const socket: unknown = connect(target, (...result) => {
      if (isOpening(socket)) opening.delete(socket);
      if (result[0] === null) probeWhenIdle(result[1]);
      callback(...result);
    });
    if (isOpening(socket)) opening.add(socket);
  };
}

function isOpening(value: unknown): value is Opening {
  return typeof value === "object" && value !== null && "destroy" in value;
}

/** Returns whether all addresses failed and at least one timed out. undici 8 wraps this error. */
function hasTimedOut(error: Error | null): boolean {
  return errorsIn(error?.cause ?? error).some((one) => Reflect.get(Object(one), "code") === "ETIMEDOUT");
}

/** A TCP or TLS socket. */
interface Probing {
  readonly setKeepAlive: (isOn: boolean, firstMs: number, intervalMs: number, count: number) => unknown;
}

/** Sets the keepalive interval and probe count, which older Node.js versions do not support. */
function probeWhenIdle(socket: Probing): void {
  if (socket.setKeepAlive.length >= 4)
    socket.setKeepAlive(true, PROBE_INTERVAL_MS, PROBE_INTERVAL_MS, PROBES_MAX);
}
