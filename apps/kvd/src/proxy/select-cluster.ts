// Chooses which cluster a proxy serves if its peers disagree. A machine that lost its disk may come back at
// the same address as a new, empty cluster, and the real members would never see writes sent there.

/** A peer's view of its cluster. */
export interface MembersResponse {
  /** The peer URL that was queried. */
  readonly from: string;
  readonly clusterId: string;
  readonly members: readonly {
    readonly peerUrls: readonly string[];
    readonly clientUrls: readonly string[];
  }[];
}

export interface ClusterUrls {
  readonly clusterId: string;
  readonly peerUrls: readonly string[];
  readonly clientUrls: readonly string[];
  /** The `peerUrls` at which another cluster responds. These members' client URLs are omitted. */
  readonly foreignPeerUrls: readonly string[];
}

/**
 * Chooses a cluster, or returns null if there are no responses. In order of preference:
 * 1. the cluster reported by a majority of the `queried` URLs;
 * 2. the one currently `served`, whose other members may only be restarting;
 * 3. one that includes several of the `queried` URLs;
 * 4. the first response, because the previous cluster is gone, as after a restore.
 */
export function selectCluster(
  responses: readonly MembersResponse[],
  queried: readonly string[],
  served: string | undefined,
): ClusterUrls | null {
  const hasMajority = ({ clusterId }: MembersResponse): boolean =>
    responses.filter((response) => response.clusterId === clusterId).length > queried.length / 2;
  const best =
    responses.find(hasMajority) ??
    responses.find(({ clusterId }) => clusterId === served) ??
    responses.find((response) => listsOtherPeers(response, queried)) ??
    responses[0];
  const chosen = responses.find(({ clusterId }) => clusterId === best?.clusterId);
  if (chosen === undefined) return null;
  const foreign = responses.filter(({ clusterId }) => clusterId !== chosen.clusterId).map(({ from }) => from);
  return urlsOf(chosen, foreign);
}

/** Collects the members' URLs, omitting the client URLs of members with a `foreign` peer URL. */
export function urlsOf({ clusterId, members }: MembersResponse, foreign: readonly string[]): ClusterUrls {
  const peerUrls = members.flatMap((member) => member.peerUrls).toSorted();
  const own = members.filter((member) => !member.peerUrls.some((url) => foreign.includes(url)));
  return {
    clusterId,
    peerUrls,
    clientUrls: own.flatMap((member) => member.clientUrls).toSorted(),
    foreignPeerUrls: peerUrls.filter((url) => foreign.includes(url)),
  };
}

/**
 * Reports whether a response lists another `queried` URL as a member, which a single-member cluster does not.
 */
export function listsOtherPeers({ from, members }: MembersResponse, queried: readonly string[]): boolean {
  return members.some(
    ({ peerUrls }) => !peerUrls.includes(from) && peerUrls.some((url) => queried.includes(url)),
  );
}
