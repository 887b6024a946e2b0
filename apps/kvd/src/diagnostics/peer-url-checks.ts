// Diagnostic checks that peers can reach this member at its registered peer URLs. An unreachable member can still
// dial its peers, so the cluster looks healthy until a majority is affected.

import type { Check, LogFields, MemberState } from "@kv/server";
import { addressOf, isListenedAt, isLocalAddress, isLoopback } from "../config/listen-url.ts";
import { isSecure } from "../tls/load.ts";

/** Creates the checks. `isCertifiedFor` returns whether the peer certificate is valid for a URL. */
export function peerUrlChecks(
  listening: readonly string[],
  isCertifiedFor: (url: string) => boolean,
): readonly Check<MemberState>[] {
  const isHttpsOnly = (urls: readonly string[]): boolean => urls.every((url) => needsHttps(url, listening));
  const check = (
    code: string,
    message: string,
    isFound: (registered: readonly string[], configured: readonly string[]) => boolean,
  ): Check<MemberState> => ({
    code,
    severity: "warn",
    message,
    test({ server, self, config, leaderless }): LogFields | null {
      // During WAL replay the member list may be stale.
      if (!server.readiness.isReady && leaderless === null) return null;
      if (self === null || self.peerUrls.length === 0 || server.members().length < 2) return null;
      if (!isFound(self.peerUrls, config.initialAdvertisePeerUrls)) return null;
      return {
        member: self.id,
        registered: self.peerUrls.join(","),
        configured: config.initialAdvertisePeerUrls.join(","),
        listening: listening.join(","),
      };
    },
  });
  return [
    check("peer-url-needs-https", "peers dial this member with http, but it listens with https", isHttpsOnly),
    // A member that joins with only the flags from `kvctl member add` listens on the default URLs.
    check(
      "peer-listener-loopback-only",
      "peers dial this member at an external address, but it listens only on loopback",
      (registered, configured) =>
        !isHttpsOnly(registered) && isDefault(configured) && isLoopbackOnly(registered, listening),
    ),
    // Replaces the server's check. Behind NAT or in a container neither URL is local, which is no evidence of a move.
    check(
      "peer-url-mismatch",
      "peers dial this member at a URL that it does not listen on",
      (registered, configured) =>
        !isHttpsOnly(registered) &&
        !isDefault(configured) &&
        registered.every((url) => !configured.includes(url) && isListenedAt(url, listening) === false) &&
        configured.some((url) => isListenedAt(url, listening) === true),
    ),
    // Without a TLS listener, peers see the certificate of a TLS-terminating proxy.
    check(
      "peer-cert-san-mismatch",
      "peer certificate has no SAN for this member's peer URLs; peers reject new connections",
      (registered) =>
        listening.some(isSecure) && registered.every((url) => isSecure(url) && !isCertifiedFor(url)),
    ),
  ];
}

function isDefault(configured: readonly string[]): boolean {
  return configured.some((url) => addressOf(url).host === "localhost");
}

/** Whether an http URL names a port that serves only https. */
function needsHttps(url: string, listening: readonly string[]): boolean {
  const port = portOf(url);
  const listeners = port === undefined ? [] : listening.filter((one) => portOf(one) === port);
  return !isSecure(url) && listeners.length > 0 && listeners.every(isSecure);
}

/** Whether peers dial a port that is bound only to loopback. A different port may belong to a proxy. */
function isLoopbackOnly(registered: readonly string[], listening: readonly string[]): boolean {
  const ports = new Set(listening.map(portOf));
  return (
    listening.every(isLoopback) && registered.every((url) => !isLocalAddress(url) && ports.has(portOf(url)))
  );
}

function portOf(url: string): string | undefined {
  return /:(\d+)\/?$/.exec(url)?.[1];
}
