// Placeholder URLs for an embedded member that is configured without any. Port 0 means no listener.

import { MemberError, type Member } from "../api/server-api.ts";
import { NO_PEER_URLS } from "../config/config.ts";

const NO_CLIENT_URL = "http://none.invalid:0";

/**
 * The client URLs to publish. Never empty: peers use them to tell that the member has run, and to reject it
 * if it returns without its data.
 */
export function publishedUrls(clientUrls: readonly string[]): readonly string[] {
  return clientUrls.length > 0 ? clientUrls : [NO_CLIENT_URL];
}

/** Hides the placeholder from clients, which would try to connect to it. */
export function shownToClients(member: Member): Member {
  return member.clientUrls[0] === NO_CLIENT_URL ? { ...member, clientUrls: [] } : member;
}

/**
 * Returns the peer URLs to store for `self` before a member is added, or null if no update is needed. The new
 * member could not reach a placeholder, and the cluster would lose quorum.
 *
 * @param configured `initialAdvertisePeerUrls`, which is `NO_PEER_URLS` itself if the option was omitted.
 * @throws {MemberError} `E_NO_PEER_URL`
 */
export function urlsBeforeGrowing(self: Member, configured: readonly string[]): readonly string[] | null {
  if (self.peerUrls[0] !== NO_PEER_URLS[0]) return null;
  if (configured !== NO_PEER_URLS) return configured[0] === NO_PEER_URLS[0] ? null : configured;
  const hint = "start it with initialAdvertisePeerUrls, and serve its peerHandler there";
  throw new MemberError("E_NO_PEER_URL", `etcdserver: this member has no peer URL: ${hint}`);
}
