// Polls the cluster status and keeps recent samples for the charts.

import { computed, signal } from "@preact/signals";
import { View } from "../live/view.ts";
import { messageOf, requestJson } from "../session/api.ts";
import { me } from "../session/me.ts";
import { maximumLag, memberName, type ClusterView } from "./view.ts";

const POLL_INTERVAL_MS = 2_000;
/** The poll interval while only the header badge is visible. */
const BACKGROUND_POLL_INTERVAL_MS = 6_000;
/** The server waits up to three election timeouts for hung and lagging peers. */
const RESPONSE_TIMEOUT_MS = 8_000;
const SAMPLE_LIMIT = 150;

/** The result of one poll. */
export interface Sample {
  readonly atMs: number;
  readonly writesPerSecond: number | null;
  /** The maximum follower lag, in entries. */
  readonly behind: number | null;
}

/** Null before the first response. */
export const cluster = signal<ClusterView | null>(null);
const view = new View<void>();

/** The last poll's error, or null if it succeeded. */
export const clusterProblem = computed(() => view.state.value.error && messageOf(view.state.value.error));
export const samples = signal<readonly Sample[]>([]);

/** Polls, at the pace that the current page needs. */
export function watchCluster(isShown: boolean): void {
  void view.open({
    async read(gone) {
      // Naming the endpoint turns off retries, so that a hung member is reported after one timeout.
      if (me.peek()?.isGateway !== true)
        add(
          await requestJson("/ui/api/cluster", {
            signal: gone,
            timeoutMs: RESPONSE_TIMEOUT_MS,
            endpoint: location.origin,
          }),
        );
    },
    pauseMs: () => (isShown ? POLL_INTERVAL_MS : BACKGROUND_POLL_INTERVAL_MS),
  });
}

function add(found: ClusterView): void {
  const before = cluster.peek();
  const members = found.members.toSorted((a, b) =>
    memberName(a).localeCompare(memberName(b), "en", { numeric: true }),
  );
  const next = { ...found, members };
  cluster.value = next;
  const sample = {
    atMs: performance.now(),
    writesPerSecond: before && rate(before, next),
    behind: maximumLag(next),
  };
  samples.value = [...samples.peek().slice(1 - SAMPLE_LIMIT), sample];
}

/**
 * Computes writes per second from the store index, because the raft log also grows without writes. Both
 * samples must come from the same member and use its clock.
 */
function rate(before: ClusterView, next: ClusterView): number | null {
  for (const { id, status } of next.members) {
    const old = before.members.find((member) => member.id === id)?.status;
    if (status === null || old == null || status.uptimeMs <= old.uptimeMs) continue;
    // A restore raises the store index in a new term, and a new member's index starts with a snapshot.
    if (status.term !== old.term || old.commit === 0) continue;
    return Math.max(0, ((status.etcdIndex - old.etcdIndex) / (status.uptimeMs - old.uptimeMs)) * 1_000);
  }
  return null;
}
