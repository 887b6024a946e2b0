// Detects a member that hears its leader but applies nothing, as with a hung disk. Its streams would otherwise
// report progress while they miss every change.

/** Outlasts a slow fsync, so that a busy member keeps its streams. */
const STALL_MIN_MS = 5_000;

/**
 * Returns a function to poll, which reports whether the member has stalled. The stall counts from the first poll
 * that finds the member unhealthy, so a member that starts or resumes from a pause has time to catch up.
 */
export function applyStallDetector(member: {
  readonly electionMs: number;
  now(): number;
  isHealthy(): boolean;
  appliedAtMs(): number;
}): () => boolean {
  let sinceMs = Number.NEGATIVE_INFINITY;
  return () => {
    if (member.isHealthy()) {
      sinceMs = Number.NEGATIVE_INFINITY;
      return false;
    }
    if (sinceMs <= member.appliedAtMs()) sinceMs = member.now();
    return member.now() - sinceMs >= Math.max(STALL_MIN_MS, 2 * member.electionMs);
  };
}
