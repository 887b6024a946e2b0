// URLs of a member in somebody's program that was told none. Port 0 says that nobody listens there.

import { MemberError, type Member } from "../server-api.ts";

/** A lone member has no others to hear. */
export const NO_PEER_URLS: readonly string[] = ["http://127.0.0.1:0"];

const NO_CLIENT_URL = "http://none.invalid:0";

/**
 * What a member tells the others of its client URLs. Never none: by them its cluster knows that it has run, and refuses it when
 * it comes back without its disk.
 */
export function publishedUrls(clientUrls: readonly string[]): readonly string[] {
  return clientUrls.length > 0 ? clientUrls : [NO_CLIENT_URL];
}

/** A member as clients are told of it, who would try each of its URLs. */
export function shownToClients(member: Member): Member {
  return member.clientUrls[0] === NO_CLIENT_URL ? { ...member, clientUrls: [] } : member;
}

/**
 * Where a member has to be known before another one is added, which would not find it: nothing could be written any more.
 * null: it may stay as it is.
 *
 * @param told its `initialAdvertisePeerUrls`: `NO_PEER_URLS` itself where the option was left out.
 * @throws {MemberError} `E_NO_PEER_URL`
 */
export function urlsBeforeGrowing(self: Member, told: readonly string[]): readonly string[] | null {
  if (self.peerUrls[0] !== NO_PEER_URLS[0]) return null;
  if (told !== NO_PEER_URLS) return told[0] === NO_PEER_URLS[0] ? null : told;
  const cure = "start it with initialAdvertisePeerUrls, and serve its peerHandler there";
  throw new MemberError("E_NO_PEER_URL", `etcdserver: no other member could reach this one: ${cure}`);
}
