// Which cluster a proxy serves when the members that it knows do not agree. A machine that has lost its disk may come back
// as an empty cluster of its own, at the same addresses: what is written there the others never see.

/** What is found at a peer URL. */
export interface ClusterAnswer {
  /** The peer URL that was asked. */
  readonly from: string;
  readonly clusterId: string;
  readonly members: readonly {
    readonly peerUrls: readonly string[];
    readonly clientUrls: readonly string[];
  }[];
}

/** Where a cluster is. */
export interface ClusterUrls {
  readonly clusterId: string;
  readonly peerUrls: readonly string[];
  readonly clientUrls: readonly string[];
  /** Those of `peerUrls` at which another cluster answers; the client URLs of these members are left out. */
  readonly strangers: readonly string[];
}

/**
 * The cluster for which most of the `asked` peer URLs have answered; else the one that is `served`, or one that knows several
 * of them: its other members may only be restarting. When there is none the former one is gone, as after a restore, and the
 * first answer counts. null without any.
 */
export function clusterOf(
  answers: readonly ClusterAnswer[],
  asked: readonly string[],
  served: string | undefined,
): ClusterUrls | null {
  const hasMajority = ({ clusterId }: ClusterAnswer): boolean =>
    answers.filter((answer) => answer.clusterId === clusterId).length > asked.length / 2;
  const best =
    answers.find(hasMajority) ??
    answers.find(({ clusterId }) => clusterId === served) ??
    answers.find((answer) => knowsOthers(answer, asked)) ??
    answers[0];
  const chosen = answers.find(({ clusterId }) => clusterId === best?.clusterId);
  if (chosen === undefined) return null;
  const foreign = answers.filter(({ clusterId }) => clusterId !== chosen.clusterId).map(({ from }) => from);
  return urlsOf(chosen, foreign);
}

/** Where the members of one answer are, without those that have one of the `foreign` peer URLs. */
export function urlsOf({ clusterId, members }: ClusterAnswer, foreign: readonly string[]): ClusterUrls {
  const peerUrls = members.flatMap((member) => member.peerUrls).toSorted();
  const own = members.filter((member) => !member.peerUrls.some((url) => foreign.includes(url)));
  return {
    clusterId,
    peerUrls,
    clientUrls: own.flatMap((member) => member.clientUrls).toSorted(),
    strangers: peerUrls.filter((url) => foreign.includes(url)),
  };
}

/** Whether an answer counts another of the `asked` peer URLs as a member: a machine that is on its own does not. */
export function knowsOthers({ from, members }: ClusterAnswer, asked: readonly string[]): boolean {
  return members.some(
    ({ peerUrls }) => !peerUrls.includes(from) && peerUrls.some((url) => asked.includes(url)),
  );
}
