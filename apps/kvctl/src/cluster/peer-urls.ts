// Validates peer URLs locally, using the server's messages, so that errors are the same for every server
// version.

import type { Member } from "@kv/client";
import { KvctlError } from "../errors/kvctl-error.ts";
import { isLocalUrl, LOOPBACK_URL } from "../connection/is-local.ts";

/** Throws E_ARGUMENT for the first invalid peer URL. */
export function checkPeerUrls(urls: readonly string[]): void {
  for (const url of urls) {
    const reason = peerUrlProblem(url);
    if (reason !== null) throw new KvctlError("E_ARGUMENT", `${reason}: ${url}`);
  }
}

/**
 * Returns a member that a new member at `url` could not reach, or null. This applies if `url` is on another
 * host and the cluster advertises only localhost, as it does by default.
 */
export function unreachableFrom(url: string, members: readonly Member[]): Member | null {
  const known = members.flatMap(({ peerURLs }) => peerURLs);
  // Gateways have no peer URLs, and reject the request with their own explanation.
  const isLost = known.length > 0 && known.every((peerUrl) => LOOPBACK_URL.test(peerUrl));
  // A local `url` proves nothing if the cluster is remote: operators often run `member add` on the new host.
  const isSameHost = isLocalUrl(url) && members.some(({ clientURLs }) => clientURLs.some(isLocalUrl));
  return isLost && !LOOPBACK_URL.test(url) && !isSameHost ? (members[0] ?? null) : null;
}

function peerUrlProblem(url: string): string | null {
  const match = /^https?:\/\/([^/]*)(.*)$/s.exec(url.trim());
  if (match === null) return "URL scheme must be http or https";
  const [, host = "", path = ""] = match;
  if (!/^(?:\[[^\]]+\]|[^:]*):\d+$/.test(host)) return 'URL address does not have the form "host:port"';
  return path === "" ? null : "URL must not contain a path";
}
