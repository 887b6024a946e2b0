// Probes a peer every 4 s for health, round-trip time and clock skew. The results go to warnings and stats.

import type { NodeId } from "@kv/raft";
import { messageOf } from "@kv/shared/error-message";
import type { TransportContext } from "./context.ts";
import { TransportError } from "./errors.ts";
import type { WarningLimiter } from "./log.ts";
import { readText } from "./response-text.ts";
import type { UrlPicker } from "./url-picker.ts";

const PROBE_INTERVAL_MS = 4_000;
const CLOCK_DIFFERENCE_LIMIT_MS = 1_000;

/** The member that a prober queries. */
export interface ProbeTarget {
  readonly id: NodeId;
  /** A separate picker, so that a failed probe does not change the URL of the streams. */
  readonly picker: UrlPicker;
  readonly warnings: WarningLimiter;
}

/** Returns the response body for a probe. */
export function probeResponse(unixMs: number): string {
  return `{"OK":true,"Now":"${new Date(unixMs).toISOString()}"}\n`;
}

/** Probes one peer from `start` until `stop`, one request at a time. */
export class Prober {
  readonly #context: TransportContext;
  readonly #target: ProbeTarget;
  #cancelNext: () => void = () => {};
  #running: AbortController | null = null;
  #isStopped = false;

  constructor(context: TransportContext, target: ProbeTarget) {
    this.#context = context;
    this.#target = target;
  }

  /**
   * Sends the first probe immediately. A machine may boot with its clock far behind, and until the skew is
   * known, keys with a short TTL that are written through this member expire immediately.
   */
  start(): void {
    this.#onInterval();
  }

  /** @throws {TransportError} E_URL */
  update(urls: readonly string[]): void {
    this.#target.picker.update(urls);
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelNext();
    this.#running?.abort(new TransportError("E_CLOSED", "the peer was stopped"));
  }

  // A probe that is still running after a whole interval has failed.
  readonly #onInterval = (): void => {
    this.#running?.abort(new TransportError("E_TIMEOUT", `no response within ${PROBE_INTERVAL_MS} ms`));
    this.#running = new AbortController();
    void this.#probe(this.#running.signal); // never rejects
    this.#cancelNext = this.#context.clock.after(PROBE_INTERVAL_MS, this.#onInterval);
  };

  async #probe(signal: AbortSignal): Promise<void> {
    const { clock, dispatcher, logger, stats } = this.#context;
    const { id, picker, warnings } = this.#target;
    const origin = picker.pick();
    const sentAt = clock.unixMs();
    const startMs = clock.now();
    try {
      const response = await dispatcher.request({ origin, path: "/raft/probing", method: "GET", signal });
      const text = await readText(response.body);
      if (response.statusCode === 404) return; // etcd 2.0 and 2.1 lack this route
      const differenceMs = parseProbe(response.statusCode, text) - (sentAt + clock.unixMs()) / 2;
      const roundTripMs = clock.now() - startMs;
      stats.probed?.(id, roundTripMs, differenceMs);
      // The measurement is accurate to half the round trip, which alone can be a second on busy machines.
      if (Math.abs(differenceMs) - roundTripMs / 2 > CLOCK_DIFFERENCE_LIMIT_MS) {
        warnings.warn("clock difference to peer is too high", {
          code: "peer-clock-skew",
          peer: id,
          differenceMs: Math.round(differenceMs),
        });
      }
    } catch (error) {
      if (this.#isStopped) return;
      picker.reportFailure(origin);
      const reason = messageOf(error);
      warnings.warn("peer is unhealthy", { code: "peer-probe-failed", peer: id, url: origin, reason });
    } finally {
      logger.debug("probed peer", { peer: id, url: origin, elapsedMs: clock.unixMs() - sentAt });
    }
  }
}

// Returns the peer's clock in Unix milliseconds.
function parseProbe(statusCode: number, text: string): number {
  const now = statusCode === 200 ? /"OK":true,"Now":"([^"]{1,64})"/.exec(text)?.[1] : undefined;
  const unixMs = Date.parse(now ?? "");
  if (Number.isNaN(unixMs))
    throw new TransportError("E_STATUS", `probe returned ${statusCode}: ${text.trim()}`);
  return unixMs;
}
