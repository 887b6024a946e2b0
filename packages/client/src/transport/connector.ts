// How connections are opened. Node gives an address of a name that has several half a second or less, then it goes on to
// the next one and does not come back. A host on another continent, or one whose first packet is lost, is so out of
// reach by its name as soon as that has an address which leads nowhere, say of IPv6 where there is none.
//
//   each address for a moment ──► all failed, and one was given up ──► each with time enough

import { buildConnector } from "undici";
import { errorsIn } from "./any-error.ts";

/**
 * For one address of several. As long as the last one is silent there is no second round, so servers on all continents have to
 * answer in the first.
 */
const ATTEMPT_MS = 500;

/** The same in a second round. A lost packet is sent again after a second. */
const PATIENT_ATTEMPT_MS = 2_500;

/**
 * Silence after which a server is probed, and again and again. A watch may wait for hours: its connection has ended without a
 * word when this machine has slept, the address has moved to another one, or a firewall on the way has forgotten it.
 */
const PROBE_INTERVAL_MS = 30_000;

/** Probes without an answer after which a server counts as gone: an outage of less than five minutes ends no watch. */
const PROBES_MAX = 9;

/**
 * Silence before a probe where Node cannot be told how to go on: it asks every second then and gives up after ten. Firewalls
 * forget connections after four minutes and more.
 */
const LONE_PROBE_MS = 210_000;

/** A connection, as far as somebody may want to give it up. */
export interface Opening {
  readonly destroy: () => unknown;
}

/**
 * Opens connections as undici does, and gives no address up for good before it had time to answer.
 *
 * @param opening holds each socket until it is connected, or has failed.
 */
export function patientConnector(
  opening: Set<Opening>,
  options: buildConnector.BuildOptions,
): buildConnector.connector {
  const connectorWith = (autoSelectFamilyAttemptTimeout: number): buildConnector.connector =>
    kept(
      opening,
      buildConnector({ ...options, keepAliveInitialDelay: LONE_PROBE_MS, autoSelectFamilyAttemptTimeout }),
    );
  const connectQuickly = connectorWith(ATTEMPT_MS);
  const connect = connectorWith(PATIENT_ATTEMPT_MS);
  return (target, callback) => {
    connectQuickly(target, (...result) => {
      if (hasGivenUp(result[0])) connect(target, callback);
      else callback(...result);
    });
  };
}

function kept(opening: Set<Opening>, connect: buildConnector.connector): buildConnector.connector {
  return (target, callback) => {
    // It returns the socket, which its types do not say.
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

/** The errors of all addresses come together, and undici tells that one of them was a timeout. */
function hasGivenUp(error: Error | null): boolean {
  return (
    error !== null &&
    errorsIn(error.cause).length > 0 &&
    Reflect.get(error, "code") === "UND_ERR_CONNECT_TIMEOUT"
  );
}

/** A socket, with or without TLS. */
interface Probing {
  readonly setKeepAlive: (isOn: boolean, firstMs: number, intervalMs: number, count: number) => unknown;
}

/** Older releases of Node take no interval and no number of probes. */
function probeWhenIdle(socket: Probing): void {
  if (socket.setKeepAlive.length >= 4)
    socket.setKeepAlive(true, PROBE_INTERVAL_MS, PROBE_INTERVAL_MS, PROBES_MAX);
}
