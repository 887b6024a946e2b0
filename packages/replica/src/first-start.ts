// The checks and requests of a member whose WAL is empty: it either creates the cluster or joins it.

import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { NONE, type NodeId } from "@kv/raft";
import { StartError } from "./errors.ts";
import type { Identity } from "./identity.ts";
import type { Settings } from "./options.ts";
import { fetchStatus, requestJoin, STATUS_TIMEOUT_MS, type PeerStatus } from "./peer-api.ts";

/** Longer than the peer's own timeout of 5 s, so that its reason for a failure arrives. */
const JOIN_REQUEST_TIMEOUT_MS = 7_000;
const JOIN_RETRY_MS = 250;
/** See "Formats" in guide/data-directory.md. */
const SUPPORTED_FORMAT = 3;

/**
 * Checks that no reachable member contradicts this member's bootstrap. In particular, a member that lost its disk
 * has forgotten its votes and acknowledgements, and must not resume under the same raft ID.
 *
 * @throws {StartError} E_CLUSTER
 */
export async function checkBootstrap(settings: Settings, identity: Identity): Promise<void> {
  const { id, tls } = settings;
  const urls = peerUrls(settings);
  const options = { tls, timeoutMs: STATUS_TIMEOUT_MS };
  const results = await Promise.allSettled(urls.map((url) => fetchStatus(url, identity.nodeId, options)));
  for (const [i, result] of results.entries()) {
    if (result.status === "rejected") continue; // the other members of a new cluster may start later
    const status = result.value;
    checkName(settings, urls[i]!, status);
    const error = earlierRunError(id, status);
    if (error !== null) throw error;
    if (status.clusterId !== identity.clusterId) {
      throw new StartError(
        "E_CLUSTER",
        `${status.id} at ${urls[i]} was created with different members: use the same list on all initial members, ` +
          "or start with join: true",
      );
    }
  }
}

/**
 * Checks that a confirmed initial member still has its WAL. Otherwise it would bootstrap again with an empty state.
 *
 * @throws {StartError} E_DIRECTORY
 */
export async function checkWalExists(dir: string, { id, bootstrap, isUnconfirmed }: Identity): Promise<void> {
  if (bootstrap === null || isUnconfirmed === true) return;
  const walDir = join(dir, "member", "wal");
  const names = await readdir(walDir).catch((error: unknown) => {
    if (error instanceof Error && "code" in error && error.code === "ENOENT") return [];
    throw error;
  });
  if (names.some((name) => name.endsWith(".wal"))) return;
  throw new StartError(
    "E_DIRECTORY",
    `${id} has run before, but has no WAL in ${walDir}: restore a backup, or call removeMember("${id}") on ` +
      "another member, then start with an empty directory and join: true",
  );
}

/** Returns an error if a peer's status shows that the member `id` has run before. */
export function earlierRunError(id: string, { started, isRemoved }: PeerStatus): StartError | null {
  const hint = "start with an empty directory and join: true";
  if (started.includes(id)) {
    return new StartError(
      "E_CLUSTER",
      `${id} has run before, but has no WAL: call removeMember("${id}") on another member, then ${hint}`,
    );
  }
  return isRemoved ? new StartError("E_CLUSTER", `${id} was removed: ${hint}`) : null;
}

/** Returns the ID of the running cluster. @throws {StartError} E_CONFIG, E_CLUSTER or E_UNAVAILABLE. */
export function discoverClusterId(settings: Settings): Promise<NodeId> {
  return tryPeers(settings, STATUS_TIMEOUT_MS, async (url, timeoutMs) => {
    const status = await fetchStatus(url, NONE, { tls: settings.tls, timeoutMs });
    checkName(settings, url, status);
    return status.clusterId;
  });
}

/** Has this member added as a learner. Idempotent. @throws {StartError} E_CONFIG, E_CLUSTER or E_UNAVAILABLE. */
export function joinCluster(settings: Settings, { clusterId, id, nodeId }: Identity): Promise<void> {
  const request = { clusterId, member: { id, nodeId, address: settings.address }, format: SUPPORTED_FORMAT };
  return tryPeers(settings, JOIN_REQUEST_TIMEOUT_MS, async (url, timeoutMs) => {
    const options = { tls: settings.tls, timeoutMs };
    const { outcome, reason } = await requestJoin(url, request, options);
    if (outcome === "rejected") throw new StartError("E_CLUSTER", `cannot join through ${url}: ${reason}`);
    if (outcome === "retry") throw new Error(reason);
    const { members } = await fetchStatus(url, NONE, options);
    if (members.some((member) => member.nodeId === nodeId && member.address === settings.address)) return;
    // An earlier attempt stored a wrong URL. Announce the new one to every running member, since any may lead.
    const peers = members.filter((member) => member.nodeId !== nodeId);
    await Promise.allSettled(peers.map(({ address }) => requestJoin(address, request, options)));
  });
}

// Tries the other members in turn until an attempt succeeds, throws a StartError, or `joinTimeoutMs` has passed.
async function tryPeers<T>(
  settings: Settings,
  attemptMs: number,
  attempt: (url: string, timeoutMs: number) => Promise<T>,
): Promise<T> {
  const urls = peerUrls(settings);
  if (urls.length === 0)
    throw new StartError("E_CONFIG", "option members: joining needs the URL of a running member");
  const deadlineMs = performance.now() + settings.joinTimeoutMs;
  const reasons = new Map<string, string>();
  for (let i = 0; performance.now() < deadlineMs; i++) {
    const url = urls[i % urls.length]!;
    try {
      return await attempt(url, Math.max(1, Math.min(attemptMs, deadlineMs - performance.now())));
    } catch (error) {
      if (error instanceof StartError || !(error instanceof Error)) throw error;
      // The deadline cuts the last attempt short, so an earlier reason says more.
      if (error.name !== "AbortError") reasons.set(url, error.message);
    }
    await delay(JOIN_RETRY_MS);
  }
  const details = urls.map((url) => `${url}: ${reasons.get(url) ?? "no response"}`);
  throw new StartError("E_UNAVAILABLE", `timed out joining the cluster (${details.join("; ")})`);
}

function checkName({ cluster }: Settings, url: string, status: PeerStatus): void {
  if (status.cluster === cluster) return;
  throw new StartError("E_CLUSTER", `${url} belongs to cluster ${status.cluster}, not to ${cluster}`);
}

function peerUrls({ members, address }: Settings): readonly string[] {
  return [...members.values()].filter((url) => url !== address);
}
