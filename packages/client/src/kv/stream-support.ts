// Detects whether the current endpoint offers watch streams, and with them listings.

import { monotonicMs } from "../runtime/clock.ts";
import { readFeatures } from "./features.ts";
import type { Features } from "./features.ts";
import type { Requester } from "../transport/requester.ts";
import { isRetryable, isTimeout } from "../retry.ts";

/** How long a probe's result is valid, and how long a watch polls after its stream failed. */
export const RECHECK_MS: number = 5 * 60_000;
/** Replaces {@link RECHECK_MS} if the endpoint was only temporarily unavailable. */
export const RETRY_MS = 5_000;
/** A probe is shared between watches, so it also delays their cancellation by this long. */
export const PROBE_TIMEOUT_MS = 1_000;
/** The timeout of a second probe, if the member is only busy. */
const BUSY_PROBE_TIMEOUT_MS = 10_000;

/** Remembers which endpoints offer streams. Members differ during a rolling upgrade. */
export class StreamSupport {
  readonly #requester: Requester;
  readonly #probes = new Map<string, { readonly result: Promise<boolean | null>; expiresAtMs: number }>();
  /** The ID of a cluster at feature level 1 or above, all of whose members offer streams. */
  #upgradedClusterId: string | undefined;

  constructor(requester: Requester) {
    this.#requester = requester;
  }

  /** Returns whether the current endpoint offers streams. Only an endpoint known to be a member is probed. */
  async isOffered(): Promise<boolean> {
    return (await this.probe()) === true;
  }

  /** Returns false if the current endpoint is known to be etcd or a kvd without transactions. */
  async mayHaveTransactions(): Promise<boolean> {
    return (await this.probe()) !== false;
  }

  /** Returns whether the current endpoint offers streams, or null if that is not known yet. */
  async probe(): Promise<boolean | null> {
    const { currentMember: endpoint, clusterId } = this.#requester;
    if (clusterId === null) return false;
    if (clusterId === this.#upgradedClusterId) return true;
    if (endpoint === null) return null;
    const { clock } = this.#requester.options;
    const known = this.#probes.get(endpoint);
    if (known !== undefined && monotonicMs(clock) < known.expiresAtMs) return known.result;
    const result = this.#readFeatures(endpoint).then(
      ({ level, features }) => {
        if (level >= 1) this.#upgradedClusterId = clusterId;
        return features.includes("watch");
      },
      (error: unknown) => {
        // The long poll reports any error that is not specific to /kv/.
        // etcd responds with 404, so any error leaves open whether the server has transactions.
        if (isRetryable(error)) probe.expiresAtMs = monotonicMs(clock) + RETRY_MS;
        return null;
      },
    );
    const probe = { result, expiresAtMs: monotonicMs(clock) + RECHECK_MS };
    this.#probes.set(endpoint, probe);
    return result;
  }

  /** A burst of new views can delay the probe. If it then failed, each view would open a connection for long polls. */
  async #readFeatures(endpoint: string): Promise<Features> {
    const requester = this.#requester;
    const { responseCount } = requester;
    try {
      return await readFeatures(requester, { endpoint, timeoutMs: PROBE_TIMEOUT_MS });
    } catch (error) {
      const isBusy = requester.responseCount > responseCount && requester.currentMember === endpoint;
      if (!isBusy || !isRetryable(error) || !isTimeout(error)) throw error;
      return readFeatures(requester, { endpoint, timeoutMs: BUSY_PROBE_TIMEOUT_MS });
    }
  }
}
