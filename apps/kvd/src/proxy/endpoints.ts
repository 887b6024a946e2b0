// Tracks the client URLs that a proxy forwards to. They are refreshed from the cluster periodically and
// shuffled each time. A failed endpoint is skipped for a while.

import type { Clock } from "@kv/server";
import { reasonOf } from "../log/format-error.ts";
import type { Logger } from "../log/logger.ts";
import { selectCluster, listsOtherPeers, urlsOf } from "./select-cluster.ts";
import type { MembersResponse, ClusterUrls } from "./select-cluster.ts";

/** The initial peer URLs, the refresh interval and how long to skip a failed endpoint. */
export interface EndpointOptions {
  readonly peerUrls: readonly string[];
  readonly refreshIntervalMs: number;
  readonly failureWaitMs: number;
}

export interface EndpointDeps {
  /** Fetches the member list from a peer URL. Rejects on failure, or with the signal's reason. */
  readonly query: (peerUrl: string, signal: AbortSignal) => Promise<MembersResponse>;
  /** Resolves the peer URLs from the flags, as a fallback if no known peer responds. */
  readonly configured: () => Promise<readonly string[]>;
  readonly save: (peerUrls: readonly string[]) => Promise<void>;
  readonly clock: Pick<Clock, "now" | "after">;
  /** Uniform in [0, 1). */
  readonly random: () => number;
  readonly logger: Logger;
}

interface Endpoint {
  readonly url: string;
  /** The clock time until which the endpoint is skipped; 0 if it has not failed. */
  failedUntilMs: number;
}

/** If the refresh interval is at least this long, the proxy retries every second while no member responds. */
const LONG_INTERVAL_MS = 30_000;
const EAGER_INTERVAL_MS = 1_000;
/** A shorter interval would only waste CPU on both sides. */
const INTERVAL_MIN_MS = 100;

/** The endpoints of a proxy. At most one query per member is in flight. */
export class ProxyEndpoints {
  readonly #options: EndpointOptions;
  readonly #deps: EndpointDeps;
  readonly #closed = new AbortController();
  #peerUrls: readonly string[];
  /** Cached, because resolving them may query DNS. */
  #configured: readonly string[] = [];
  #configuredAtMs = Number.NEGATIVE_INFINITY;
  #endpoints: readonly Endpoint[] = [];
  #cluster: ClusterUrls | null = null;
  #hasFoundAny = false;
  readonly #firstFound = Promise.withResolvers<void>();
  #isUnreachable = false;
  #running: Promise<void> = Promise.resolve();
  #cancelTimer: () => void = () => undefined;

  constructor(options: EndpointOptions, deps: EndpointDeps) {
    this.#options = options;
    this.#deps = deps;
    this.#peerUrls = options.peerUrls;
  }

  /** The endpoints to try, in order. */
  get available(): readonly string[] {
    const now = this.#deps.clock.now();
    return this.#endpoints.filter(({ failedUntilMs }) => failedUntilMs <= now).map(({ url }) => url);
  }

  /** Starts the periodic refresh. Resolves when endpoints are found or the first refresh ends without any. */
  async start(): Promise<void> {
    this.#running = this.#refresh();
    await Promise.race([this.#running, this.#firstFound.promise]);
  }

  /** Skips an endpoint for `failureWaitMs`. */
  markFailed(url: string): void {
    const endpoint = this.#endpoints.find((candidate) => candidate.url === url);
    if (endpoint === undefined) return;
    endpoint.failedUntilMs = this.#deps.clock.now() + this.#options.failureWaitMs;
    this.#deps.logger.warn(`marked endpoint ${url} unavailable`, { code: "proxy-endpoint-unavailable" });
  }

  /**
   * Tries an endpoint last until the next refresh. Use this if a client disconnected before the endpoint
   * responded: the member may be hung or down, or the client's timeout may just be short.
   */
  putLast(url: string): void {
    this.#endpoints = this.#endpoints.toSorted((a, b) => Number(a.url === url) - Number(b.url === url));
  }

  /** Stops refreshing. Idempotent. */
  async close(): Promise<void> {
    this.#closed.abort();
    this.#cancelTimer();
    await this.#running;
  }

  async #refresh(): Promise<void> {
    const cluster = await this.#find();
    if (this.#closed.signal.aborted) return;
    // Keep the endpoints if no peer responds: members with unreachable peer ports may still serve clients.
    if (cluster !== null) {
      this.#use(cluster);
      await this.#savePeerUrls(cluster.peerUrls);
    }
    if (this.#closed.signal.aborted) return;
    this.#cancelTimer = this.#deps.clock.after(this.#intervalMs(), () => {
      this.#running = this.#refresh();
    });
  }

  /** Returns null if no peer responds. */
  async #find(): Promise<ClusterUrls | null> {
    const failures: string[] = [];
    // Fall back to the flags, in case the cluster was rebuilt at other addresses.
    const cluster =
      (await this.#queryAll(this.#peerUrls, failures)) ??
      (await this.#queryAll(await this.#configuredFallbacks(), failures));
    if (cluster !== null) {
      this.#isUnreachable = false;
      return cluster;
    }
    if (this.#closed.signal.aborted) return null;
    // Log once per outage, because the refresh repeats every second.
    if (!this.#isUnreachable) {
      for (const failure of failures) this.#deps.logger.warn(failure, { code: "proxy-peer-failed" });
      this.#deps.logger.warn("could not retrieve cluster information from the given urls", {
        code: "proxy-peers-unreachable",
      });
    }
    this.#isUnreachable = true;
    return null;
  }

  async #queryAll(urls: readonly string[], failures: string[]): Promise<ClusterUrls | null> {
    const query = async (url: string): Promise<MembersResponse[]> => {
      let response: MembersResponse;
      try {
        response = await this.#deps.query(url, this.#closed.signal);
      } catch (error) {
        failures.push(`could not get cluster response from ${url}: ${reasonOf(error)}`);
        return [];
      }
      if (this.#endpoints.length === 0 && listsOtherPeers(response, urls))
        await this.#useFirstResponse(response);
      return [response];
    };
    const responses = await Promise.all(urls.map(query));
    return selectCluster(responses.flat(), urls, this.#cluster?.clusterId);
  }

  /** Uses the first response immediately, so that clients do not wait for the query to a dead member. */
  async #useFirstResponse(response: MembersResponse): Promise<void> {
    const cluster = urlsOf(response, []);
    this.#use(cluster);
    if (this.#endpoints.length === 0) return;
    await this.#savePeerUrls(cluster.peerUrls);
    this.#firstFound.resolve();
  }

  #use(cluster: ClusterUrls): void {
    const urls = shuffled(this.#usable(cluster.clientUrls), this.#deps.random);
    this.#endpoints = urls.map((url) => ({ url, failedUntilMs: 0 }));
    this.#logChanges(cluster);
    this.#cluster = cluster;
    this.#logFound();
  }

  async #configuredFallbacks(): Promise<readonly string[]> {
    if (this.#closed.signal.aborted) return [];
    const now = this.#deps.clock.now();
    if (now - this.#configuredAtMs >= LONG_INTERVAL_MS) {
      this.#configuredAtMs = now;
      this.#configured = await this.#deps.configured();
    }
    return this.#configured.filter((url) => !this.#peerUrls.includes(url));
  }

  async #savePeerUrls(peerUrls: readonly string[]): Promise<void> {
    if (peerUrls.length === 0) return;
    const [from, to] = [this.#peerUrls.join(" "), peerUrls.join(" ")];
    this.#peerUrls = peerUrls;
    try {
      await this.#deps.save(peerUrls);
    } catch (error) {
      // The proxy can continue; only its next start is affected.
      this.#deps.logger.warn(`error on writing urls ${reasonOf(error)}`, {
        code: "proxy-cluster-file-write-failed",
      });
      return;
    }
    if (from !== to) this.#deps.logger.notice(`updated peer urls in cluster file from [${from}] to [${to}]`);
  }

  #usable(urls: readonly string[]): readonly string[] {
    return urls.filter((url) => {
      const isUrl = /^https?:\/\//i.test(url) && URL.canParse(url);
      if (!isUrl) this.#deps.logger.warn(`upstream URL invalid: ${url}`, { code: "proxy-endpoint-invalid" });
      return isUrl && !url.endsWith(":0"); // port 0 marks an embedded member that serves no clients
    });
  }

  #logChanges({ clusterId, foreignPeerUrls }: ClusterUrls): void {
    const { logger } = this.#deps;
    const previous = this.#cluster;
    if (previous !== null && previous.clusterId !== clusterId) {
      logger.warn("proxy switched to another cluster", {
        code: "proxy-cluster-changed",
        clusterId,
        previous: previous.clusterId,
      });
    }
    for (const url of foreignPeerUrls) {
      if (previous?.foreignPeerUrls.includes(url) === true) continue;
      logger.warn("ignoring a member that belongs to another cluster", { code: "proxy-foreign-member", url });
    }
  }

  #logFound(): void {
    if (this.#hasFoundAny || this.#endpoints.length === 0) return;
    this.#hasFoundAny = true;
    const urls = this.#endpoints.map(({ url }) => JSON.stringify(url));
    this.#deps.logger.info(`endpoints found [${urls.join(" ")}]`);
  }

  #intervalMs(): number {
    const { refreshIntervalMs } = this.#options;
    const isSearching = this.#isUnreachable || this.#endpoints.length === 0;
    if (refreshIntervalMs >= LONG_INTERVAL_MS && isSearching) return EAGER_INTERVAL_MS;
    return Math.max(refreshIntervalMs, INTERVAL_MIN_MS);
  }
}

function shuffled(items: readonly string[], random: () => number): string[] {
  const result = [...items];
  for (let i = result.length - 1; i > 0; i--) {
    const j = Math.floor(random() * (i + 1));
    [result[i], result[j]] = [result[j]!, result[i]!]; // 0 <= j <= i < length
  }
  return result;
}
