// Updates the registered peer URLs of a single-member cluster. A stale address or scheme is harmless until a
// second member is added. That member cannot connect, so quorum is lost and no membership change can commit.

import type { Clock, EtcdServer } from "@kv/server";
import {
  addressOf,
  isWildcardAddress,
  isListenedAt,
  isLocalAddress,
  isLoopback,
} from "../config/listen-url.ts";
import type { Logger } from "../log/logger.ts";
import { reasonOf } from "../log/format-error.ts";
import { isSecure } from "../tls/load.ts";

const POLL_INTERVAL_MS = 1_000;

interface SingleMember {
  readonly listenPeerUrls: readonly string[];
  readonly server: Pick<EtcdServer, "id" | "leader" | "members" | "updateMember"> & {
    readonly readiness: { readonly isReady: boolean };
  };
  readonly self: { readonly initialAdvertisePeerUrls: readonly string[] };
}

/**
 * Registers the configured peer URLs if the member listens on them and on none of the registered ones. This
 * happens once, at startup, so that an operator's later change is kept.
 */
export function updateStalePeerUrls(
  member: SingleMember,
  { logger, clock }: { readonly logger: Logger; readonly clock: Pick<Clock, "after"> },
): void {
  const { server } = member;
  clock.after(POLL_INTERVAL_MS, () => {
    if (server.members().length > 1) return;
    if (!server.readiness.isReady || server.leader !== server.id) {
      updateStalePeerUrls(member, { logger, clock });
      return;
    }
    const known = server.members()[0]?.peerUrls;
    if (known === undefined) return; // the member was removed
    const urls = member.self.initialAdvertisePeerUrls;
    const isStale = known.every((url) => isReachable(url, member.listenPeerUrls) === false);
    const isListening = urls.every((url) => isReachable(url, member.listenPeerUrls) === true);
    // `kvctl restore` without --initial-cluster registers a placeholder with port 0.
    const isPlaceholder = known.every((url) => addressOf(url).port === 0) && known.join() !== urls.join();
    const isImprovement = isStale && (isListening || isBetterThan(known, urls, member.listenPeerUrls));
    if (!isPlaceholder && !isImprovement) return;
    server.updateMember(server.id, urls).then(
      () => logger.info("updated stale peer URLs", { from: known.join(","), to: urls.join(",") }),
      (error: unknown) =>
        logger.warn("failed to update stale peer URLs; update them before adding a member", {
          code: "peer-url-update-failed",
          member: server.id,
          registered: known.join(","),
          configured: urls.join(","),
          reason: reasonOf(error),
        }),
    );
  });
}

/**
 * Reports whether `urls` would replace loopback-only URLs with external ones. Any external address is an
 * improvement, even that of a NAT router or container host that forwards the port.
 */
function isBetterThan(
  known: readonly string[],
  urls: readonly string[],
  listening: readonly string[],
): boolean {
  return !listening.every(isLoopback) && known.every(isLocalAddress) && !urls.some(isLocalAddress);
}

/** Reports whether another machine can reach a listener at `url`; null if that cannot be determined here. */
function isReachable(url: string, listening: readonly string[]): boolean | null {
  const { host, port } = addressOf(url);
  if (isWildcardAddress(url) || ["localhost", "127.0.0.1", "::1"].includes(host)) return false;
  const matching = listening.filter(
    (listenUrl) => addressOf(listenUrl).port === port && isSecure(listenUrl) === isSecure(url),
  );
  return isListenedAt(url, matching);
}
