// A server with another past than the one that a watch goes on from: a backup was restored, or its data directory is a
// new one. Its index begins lower, so who waits for a later one hears nothing until that is reached, and never of what
// came before.
//
//   accepted below the index that was seen ──► still waiting after a moment ──► HEAD ──► read through consensus
//       that index is there: the member was only behind ◄────────────────────────┴────────┤
//                                 it is not: another past ◄───────────────────────────────┘
//
// Behind a balancer many watches are accepted by a member that is a moment behind. The HEAD, which is answered from memory,
// spares the cluster a read through consensus for each of them.

import { pause } from "./clock.ts";
import { EtcdError, EtcdErrorCode } from "./errors.ts";
import { etcdIndexOf, keysUrl } from "./keys.ts";
import type { Answer } from "./requester.ts";
import { insist } from "./retry.ts";
import type { WatchDeps } from "./watch.ts";

/** A member that was away has caught up by then, and most events have come. */
const DOUBT_AFTER_MS = 1_000;

/** What a watch waits for, and until when anybody wants to know. */
export interface Doubt {
  readonly key: string;
  readonly recursive: boolean | undefined;
  /** The first index of interest: the one before was seen. */
  readonly from: number;
  readonly timeoutMs: number | undefined;
  readonly signal: AbortSignal;
}

/** The error 401 that says that the index before `from` was never reached there; null if it was, or if nobody can tell. */
export async function findOtherPast(
  { clock, random, requester, prefix }: WatchDeps,
  { key, recursive, from, timeoutMs, signal }: Doubt,
): Promise<EtcdError | null> {
  const asked = probeOf(key, recursive);
  try {
    await pause(clock, DOUBT_AFTER_MS, signal);
    const ask = (isQuorum: boolean): Promise<Answer> =>
      insist({ clock, random }, signal, () =>
        requester.send({
          method: isQuorum ? "GET" : "HEAD",
          path: keysUrl(prefix, asked, isQuorum ? { quorum: true } : {}),
          key,
          isSafe: true,
          isQuorum,
          accept: [400, 404], // No such key, or one below a file.
          options: { timeoutMs, signal },
        }),
      );
    if (etcdIndexOf((await ask(false)).header) + 1 >= from) return null;
    const { endpoint, header } = await ask(true);
    const index = etcdIndexOf(header);
    if (index === 0 || index + 1 >= from) return null;
    return new EtcdError({
      errorCode: EtcdErrorCode.EventIndexCleared,
      message: "The event in requested index is outdated and cleared",
      etcdCause: `the server has another past: it is at index ${index}, and ${from - 1} was seen`,
      index,
      status: 400,
      endpoint,
      attempts: [],
      key,
    });
  } catch {
    // The watch is over, or what refuses this refuses the next poll as well, and that one reports it.
    return null;
  }
}

/**
 * A key that is asked for the index of the answer alone. A directory would come with all that is in it, and a gateway to etcd 3
 * reads that anew; below it nobody has this one, and who may watch everything there may read it.
 */
export function probeOf(key: string, recursive: boolean | undefined): string {
  return recursive === true ? `${key}/_` : key;
}
