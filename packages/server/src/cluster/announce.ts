// Announces a running cluster to empty members that wait under --initial-cluster-state auto.

import { createHash } from "node:crypto";
import { fetchPeerRoute } from "@kv/rafthttp/internal";
import type { Member } from "../api/server-api.ts";
import { dialOptions, type ServerConfig } from "../config/config.ts";
import { ANNOUNCE_PATH } from "./peer-reports.ts";
import { otherInitialUrls } from "./urls.ts";

/**
 * How long an empty member listens before it proposes to bootstrap. If the cluster has grown beyond the list, the
 * unlisted members dial this member's URL within this time.
 */
export const LISTEN_MS = 3_000;
/** How often a running member calls {@link announceCluster}. */
export const ANNOUNCE_INTERVAL_MS: number = LISTEN_MS / 3;

/**
 * Announces a running cluster to the listed peers that are not its members, as after a removal or a recovery on
 * an unlisted member. No member dials them otherwise, so they could bootstrap a second cluster. Never rejects.
 */
export async function announceCluster(config: ServerConfig, members: readonly Member[]): Promise<void> {
  const absent = otherInitialUrls(config).filter(
    (url) => !members.some(({ peerUrls }) => peerUrls.includes(url)),
  );
  if (absent.length === 0) return;
  const query = new URLSearchParams({
    tokenHash: hashToken(config),
    peerUrls: config.initialAdvertisePeerUrls.join(),
  });
  const options = { ...dialOptions(config), timeoutMs: LISTEN_MS, method: "POST" } as const;
  // Failures are expected, because these peers are usually down.
  await Promise.allSettled(
    absent.map((url) => fetchPeerRoute(url, `${ANNOUNCE_PATH}?${query.toString()}`, options)),
  );
}

/** Hashes the cluster token, so that peers can compare it without disclosing it. */
export function hashToken({ initialClusterToken }: Pick<ServerConfig, "initialClusterToken">): string {
  return createHash("sha256").update(initialClusterToken).digest("hex");
}
