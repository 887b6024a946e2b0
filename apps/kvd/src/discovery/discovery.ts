// Bootstraps a cluster through a discovery service, which is a v2 key space. Each member registers under the
// token and waits until the expected number of members have registered.
//
//   status (size, list) ─► register ─► see self ─► status ─► wait ─► name=url,…

import { UrlError } from "@kv/server";
import { parseInitialCluster } from "@kv/server/internal/member";
import { discoveryError, DiscoveryService } from "./client.ts";
import type { DiscoveryResult, DiscoveryNode } from "./client.ts";
import { KvdError } from "../errors.ts";
import type { Logger } from "../log/logger.ts";
import { trustSystem } from "../tls/system-ca.ts";

export interface DiscoveryOptions {
  /** The token URL exactly as configured, because member IDs derive from it. */
  readonly url: string;
  /** The HTTP proxy for requests to the service, or null. */
  readonly proxy: string | null;
  readonly logger: Logger;
  /** Sleeps between retries. Its timer must keep the process alive. */
  readonly pause: (delayMs: number) => Promise<void>;
}

/** This member's ID, derived from the token URL, and its `name=url[,name=url]` entry. */
export interface Registration {
  readonly id: string;
  readonly cluster: string;
}

const SIZE_KEY = "/_config/size";
const CONFIG_NAME = "_config";
const ERROR_NODE_EXISTS = 105;
const ERROR_HISTORY_CLEARED = 401;
/** Caps the backoff at 2^8 seconds, about four minutes. */
const BACKOFF_EXPONENT_MAX = 8;
const SECOND_MS = 1_000;

/**
 * Registers with the token and waits for the other members.
 *
 * @returns the initial cluster as `name=url,name=url`, in registration order.
 * @throws {KvdError} `E_DISCOVERY_FULL`, `E_DISCOVERY_DUPLICATE_ID`, `E_DISCOVERY_DUPLICATE_NAME`,
 *   `E_DISCOVERY`
 */
export async function joinThroughDiscovery(
  options: DiscoveryOptions,
  registration: Registration,
): Promise<string> {
  await using discovery = new Discovery(options, registration.id);
  const before = await discovery.status();
  if (before.isFull) throw clusterFullError();
  await discovery.register(registration.cluster);
  return await discovery.waitForMembers();
}

/**
 * Finds the members of a token without registering. Proxies use this.
 *
 * @returns the initial cluster, without any members that registered after it was full.
 * @throws {KvdError} `E_DISCOVERY_DUPLICATE_NAME`, `E_DISCOVERY`
 */
export async function readDiscovery(options: DiscoveryOptions): Promise<string> {
  await using discovery = new Discovery(options, null);
  const { isFull, nodes } = await discovery.status();
  return isFull ? clusterOf(nodes) : await discovery.waitForMembers();
}

interface Status {
  readonly size: number;
  /** The first `size` members at most, in registration order. */
  readonly nodes: readonly DiscoveryNode[];
  /** True if the cluster is complete without this process. */
  readonly isFull: boolean;
  /** The index at which the members were listed. Later changes have a higher index. */
  readonly etcdIndex: number;
}

/** One run of the discovery protocol. */
class Discovery implements AsyncDisposable {
  readonly #service: DiscoveryService;
  readonly #log: Logger;
  readonly #pause: DiscoveryOptions["pause"];
  /** null for a proxy, which does not register. */
  readonly #id: string | null;
  #failureCount = 0;

  constructor(options: DiscoveryOptions, id: string | null) {
    this.#service = new DiscoveryService(options.url, options.proxy, () => trustSystem(options.logger));
    this.#log = options.logger.child({ pkg: "discovery" });
    this.#pause = options.pause;
    this.#id = id;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#service.close();
  }

  /** Fetches the expected size and the registered members, retrying until the service responds. */
  async status(): Promise<Status> {
    for (;;) {
      const size = await this.#service.get(SIZE_KEY);
      if (size.kind === "unreachable") {
        await this.#backOff(size.reason, "cluster status check");
        continue;
      }
      const wanted = sizeOf(size);
      const list = await this.#service.get("");
      if (list.kind === "unreachable") {
        await this.#backOff(list.reason, "cluster status check");
        continue;
      }
      if (list.kind !== "event") throw responseError(list);
      // Reset the backoff, or a load balancer that cuts long polls would delay this member for minutes.
      this.#failureCount = 0;
      return this.#statusOf(wanted, list.node.nodes, list.etcdIndex);
    }
  }

  /**
   * Registers this member. It does not retry: after a lost response, a retry could fail on the member's own
   * registration.
   */
  async register(cluster: string): Promise<void> {
    const result = await this.#service.create(`/${this.#id}`, cluster);
    if (result.kind === "error" && result.errorCode === ERROR_NODE_EXISTS) {
      throw new KvdError("E_DISCOVERY_DUPLICATE_ID", "discovery: found duplicate id", {
        fields: { code: "discovery-duplicate-id" },
      });
    }
    if (result.kind !== "event") throw responseError(result);
    // The service may be a cluster. Wait until the responding server has applied the registration.
    const seen = await this.#service.wait(`/${this.#id}`, {
      recursive: false,
      waitIndex: result.node.createdIndex,
    });
    if (seen.kind !== "event") throw responseError(seen);
  }

  async waitForMembers(): Promise<string> {
    for (;;) {
      const status = await this.status();
      if (status.isFull) {
        if (this.#id !== null) throw clusterFullError();
        return clusterOf(status.nodes);
      }
      const nodes = await this.#waitFrom(status);
      if (nodes !== null) return clusterOf(nodes);
    }
  }

  /**
   * Watches for the missing members. Returns null if the watch was interrupted or a member was deleted; the
   * caller must then list the members again.
   */
  async #waitFrom(status: Status): Promise<readonly DiscoveryNode[] | null> {
    const nodes = [...status.nodes];
    for (const node of nodes) this.#logFound(node);
    let waitIndex = status.etcdIndex + 1;
    while (nodes.length < status.size) {
      this.#log.notice(`found ${nodes.length} peer(s), waiting for ${status.size - nodes.length} more`);
      const result = await this.#service.wait("", { recursive: true, waitIndex });
      if (result.kind === "unreachable") {
        await this.#backOff(result.reason, "waiting for other nodes");
        return null;
      }
      if (result.kind === "error" && result.errorCode === ERROR_HISTORY_CLEARED) return null;
      if (result.kind !== "event") throw responseError(result);
      waitIndex = result.node.modifiedIndex + 1;
      const { node } = result;
      // The prefix also matches the token directory, whose deletion removes every member.
      const isKnown = nodes.some(({ key }) => `${key}/`.startsWith(`${node.key}/`));
      if (isKnown && node.value === "") return null;
      if (isKnown || node.value === "") continue;
      nodes.push(node);
      this.#logFound(node);
    }
    this.#log.notice(`found ${nodes.length} needed peer(s)`);
    return nodes;
  }

  #statusOf(size: number, listed: readonly DiscoveryNode[], etcdIndex: number): Status {
    const nodes = listed
      .filter((node) => nameOf(node) !== CONFIG_NAME)
      .toSorted((a, b) => a.createdIndex - b.createdIndex);
    const own = nodes.findIndex((node) => nameOf(node) === this.#id);
    const isFull = own < 0 ? nodes.length >= size : own >= size;
    return { size, nodes: nodes.slice(0, size), isFull, etcdIndex };
  }

  async #backOff(reason: string, step: string): Promise<void> {
    this.#failureCount = Math.min(this.#failureCount + 1, BACKOFF_EXPONENT_MAX);
    const seconds = 2 ** this.#failureCount;
    this.#log.error(`error #0: ${reason}`, { code: "discovery-unreachable" });
    this.#log.info(`${step}: error connecting to ${this.#service.origin}, retrying in ${seconds}s`);
    await this.#pause(seconds * SECOND_MS);
  }

  #logFound(node: DiscoveryNode): void {
    const name = nameOf(node);
    this.#log.notice(`found ${name === this.#id ? "self" : "peer"} ${name} in the cluster`);
  }
}

function sizeOf(result: Exclude<DiscoveryResult, { kind: "unreachable" }>): number {
  if (result.kind === "garbage") throw discoveryError("discovery: bad discovery endpoint");
  if (result.kind === "error") throw responseError(result);
  const size = /^\+?\d{1,9}$/.test(result.node.value) ? Number(result.node.value) : 0;
  if (size < 1) throw discoveryError("discovery: size key is bad");
  return size;
}

/** Joins the registrations into an initial cluster string and validates it. */
function clusterOf(nodes: readonly DiscoveryNode[]): string {
  const cluster = nodes.map((node) => node.value).join(",");
  let nameCount: number;
  try {
    nameCount = parseInitialCluster(cluster).size;
  } catch (cause) {
    if (!(cause instanceof UrlError)) throw cause;
    throw discoveryError("discovery: invalid URL", cause);
  }
  if (nameCount === nodes.length) return cluster;
  throw new KvdError("E_DISCOVERY_DUPLICATE_NAME", "discovery: found duplicate name", {
    fields: { code: "discovery-duplicate-name" },
  });
}

/** Returns the last component of a key, which for a registration is the member ID. */
function nameOf(node: DiscoveryNode): string {
  return node.key.slice(node.key.lastIndexOf("/") + 1);
}

function clusterFullError(): KvdError {
  return new KvdError("E_DISCOVERY_FULL", "discovery: cluster is full", {
    fields: { code: "discovery-cluster-full" },
  });
}

/** Converts a failed request, keeping the service's text. */
function responseError(result: Exclude<DiscoveryResult, { kind: "event" }>): KvdError {
  if (result.kind === "unreachable") return discoveryError(result.reason);
  if (result.kind === "garbage") return discoveryError("client: response is invalid json");
  const { errorCode, message, cause, index } = result;
  return discoveryError(`${errorCode}: ${message} (${cause}) [${index}]`);
}
