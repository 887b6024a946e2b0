// One-off queries to a peer URL that need no transport: members, versions, status and log digest. Joining,
// the version monitor and status polling use them.

import type { NodeId } from "@kv/raft";
import { parseNodeId } from "@kv/raft/codec";
import { LONGEST_TIMER_MS } from "@kv/shared/timer";
import type { PeerTlsSource } from "./dispatcher.ts";
import { TransportError } from "./errors.ts";
import { decodeMembersJson, type MemberInfo } from "./members-json.ts";
import { systemNetwork, type PeerNetwork } from "./network.ts";
import { readBytes, readText } from "./response-text.ts";
import { UNANNOUNCED_VERSION } from "./versions.ts";
import { parsePeerUrl } from "./url-picker.ts";

const RESPONSE_LIMIT_BYTES = 1024 * 1024;
const NOT_DECIDED = "not_decided";

/** Options for a peer query. */
export interface FetchOptions {
  /** The timeout for the whole request, including connecting and reading the body. */
  readonly timeoutMs: number;
  readonly tls?: PeerTlsSource | null;
  readonly signal?: AbortSignal;
  /** Default: the operating system's network. */
  readonly network?: PeerNetwork | null;
  /**
   * Receives the body of a successful response as bytes. Its text is then empty.
   *
   * @internal
   */
  readonly binary?: { readonly limitBytes: number; onBody(bytes: Uint8Array): void };
}

/** A cluster as reported by one of its members. */
export interface RemoteCluster {
  readonly clusterId: NodeId;
  /** Sorted by ID. */
  readonly members: readonly MemberInfo[];
}

/** The versions that a member reports. `cluster` is null until the cluster version is decided. */
export interface RemoteVersions {
  readonly server: string;
  readonly cluster: string | null;
}

/**
 * Fetches the member list from the member at `url`.
 *
 * @throws {TransportError} E_STATUS, E_FRAME, E_TOO_LARGE or E_URL. Network errors and the abort reason of
 *   `signal` are passed on.
 */
export async function fetchMembers(url: string, options: FetchOptions): Promise<RemoteCluster> {
  const reply = await query(url, "/members", options);
  if (reply.status !== 200) throw unexpected("/members", reply);
  return { clusterId: readClusterId(reply.clusterId), members: decodeMembersJson(reply.text) };
}

/**
 * Fetches the versions of the member at `url`. A member without `/version` counts as 2.0.0.
 *
 * @throws The same errors as {@link fetchMembers}.
 */
export async function fetchVersion(url: string, options: FetchOptions): Promise<RemoteVersions> {
  const reply = await queryOptional(url, "/version", options);
  if (reply === null) return { server: UNANNOUNCED_VERSION, cluster: UNANNOUNCED_VERSION };
  const server = /"etcdserver":"([^"\\]{1,64})"/.exec(reply.text)?.[1];
  const cluster = /"etcdcluster":"([^"\\]{1,64})"/.exec(reply.text)?.[1];
  if (server === undefined || cluster === undefined) {
    throw new TransportError("E_FRAME", "/version response lacks a version");
  }
  return { server, cluster: cluster === NOT_DECIDED ? null : cluster };
}

/**
 * Fetches the status of the member at `url` as JSON text. Returns null if it has no such route, as with etcd.
 *
 * @throws The same errors as {@link fetchMembers}, and E_FRAME if its cluster ID differs from `clusterId`.
 */
export async function fetchStatus(
  url: string,
  options: FetchOptions & { readonly clusterId?: NodeId },
): Promise<string | null> {
  const reply = await queryOptional(url, "/kv/status", options);
  if (reply === null) return null;
  const { clusterId = reply.clusterId } = options;
  if (reply.clusterId === null || reply.clusterId === clusterId) return reply.text;
  throw new TransportError("E_FRAME", `/kv/status response is from cluster ${reply.clusterId}`);
}

/**
 * Fetches the log digest of the member at `url` as JSON text. Returns null if it has no such route, or if its
 * cluster ID differs from `clusterId`, since the address may have been reassigned.
 *
 * @throws The same errors as {@link fetchMembers}.
 */
export async function fetchLogDigest(
  url: string,
  options: FetchOptions & { readonly clusterId: NodeId },
): Promise<string | null> {
  const reply = await queryOptional(url, "/kv/past", options);
  return reply?.clusterId === options.clusterId ? reply.text : null;
}

/**
 * Fetches the state hash of the member at `url` at a raft index, as JSON text. Returns null if it has no such
 * route, or if its cluster ID differs from `clusterId`.
 *
 * @throws The same errors as {@link fetchMembers}.
 */
export async function fetchStateHash(
  url: string,
  raftIndex: number,
  options: FetchOptions & { readonly clusterId: NodeId },
): Promise<string | null> {
  const reply = await queryOptional(url, `/kv/hash?index=${raftIndex}`, options);
  return reply?.clusterId === options.clusterId ? reply.text : null;
}

/**
 * Sends a request without a body to a route that the application serves on its peer port, and returns the
 * response text. Returns null if the member at `url` has no such route. The default method is GET.
 *
 * @throws The same errors as {@link fetchMembers}.
 */
export async function fetchPeerRoute(
  url: string,
  path: string,
  options: FetchOptions & { readonly method?: "GET" | "POST" },
): Promise<string | null> {
  return (await queryOptional(url, path, options))?.text ?? null;
}

type QueryOptions = Parameters<typeof fetchPeerRoute>[2];

async function queryOptional(url: string, path: string, options: QueryOptions): Promise<Reply | null> {
  const reply = await query(url, path, options);
  if (reply.status === 404) return null;
  if (reply.status !== 200) throw unexpected(path, reply);
  return reply;
}

interface Reply {
  readonly status: number;
  readonly clusterId: string | null;
  readonly text: string;
}

async function query(url: string, path: string, options: QueryOptions): Promise<Reply> {
  const { method = "GET" } = options;
  const origin = parsePeerUrl(url);
  const network = options.network ?? systemNetwork;
  const timeout = network.timeout(Math.min(options.timeoutMs, LONGEST_TIMER_MS));
  // Avoids AbortSignal.any: on Node 22 each call leaks 200 bytes while a source signal lives, and a proxy
  // polls for years.
  const signals = options.signal === undefined ? [timeout] : [timeout, options.signal];
  const controller = new AbortController();
  const abort = (): void => controller.abort(signals.find(({ aborted }) => aborted)?.reason);
  for (const signal of signals) signal.addEventListener("abort", abort);
  if (signals.some(({ aborted }) => aborted)) abort();
  const dispatcher = network.createClient({
    dialTimeoutMs: options.timeoutMs,
    tls: options.tls ?? null,
  });
  try {
    const response = await dispatcher.request({ origin, path, method, signal: controller.signal });
    const binary = response.statusCode === 200 ? options.binary : undefined;
    binary?.onBody(await readBytes(response.body, binary.limitBytes));
    const text = binary === undefined ? await readText(response.body, RESPONSE_LIMIT_BYTES) : "";
    const clusterId = response.headers["x-etcd-cluster-id"];
    return { status: response.statusCode, clusterId: typeof clusterId === "string" ? clusterId : null, text };
  } finally {
    for (const signal of signals) signal.removeEventListener("abort", abort);
    await dispatcher.destroy();
  }
}

function readClusterId(text: string | null): NodeId {
  try {
    return parseNodeId(text ?? "");
  } catch (cause) {
    throw new TransportError("E_FRAME", "/members response has no valid cluster ID", { cause });
  }
}

function unexpected(path: string, reply: Reply): TransportError {
  return new TransportError(
    "E_STATUS",
    `${path} returned ${reply.status}: ${reply.text.trim().slice(0, 200)}`,
  );
}
