// Opens connections, with a second round for slow hosts. If a name has several addresses, Node.js tries each
// for at most 500 ms and never returns to it. One unreachable address, such as IPv6 without a route, then
// makes a distant host unreachable, as does a lost SYN.
//
//   try each address briefly ──► all failed, at least one by timeout ──► try each with a longer timeout

import { enableKeepAlive } from "@kv/shared/tcp-keepalive";
import { buildConnector } from "undici";
import { errorsIn } from "../../runtime/is-error.ts";

/**
 * The connect timeout per address in the first round. The second round cannot start while the last address
 * hangs, so this must cover an intercontinental round trip.
 */
const ATTEMPT_MS = 500;

/** The connect timeout per address in the second round. A lost SYN is retransmitted after one second. */
const RETRY_ATTEMPT_MS = 2_500;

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
      if (result[0] === null) enableKeepAlive(result[1]);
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
