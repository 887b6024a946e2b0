// Tells apart the failures that etcdctl reports alike, as "cluster is unavailable or misconfigured".

import type { Session } from "../connection/session.ts";
import { KvctlError } from "../errors/kvctl-error.ts";
import { attemptsOf, isDeadline, isOutcomeUnknown } from "../errors/format-error.ts";

/** Scripts may search stderr for these labels. */
export type Diagnosis = "no connection" | "no quorum" | "outcome unknown";

/** What a failed command has done. */
interface CommandProgress {
  readonly hasSentWrite: boolean;
  /** The command's last session, or null if it never connected. */
  readonly session: Session | null;
}

/** Returns the labels that apply to `error`. After a timeout or a 5xx status, it probes for a leader. */
export async function diagnose(
  error: unknown,
  { hasSentWrite, session }: CommandProgress,
): Promise<readonly Diagnosis[]> {
  const cause = error instanceof KvctlError ? error.cause : error;
  const codes = (attemptsOf(cause) ?? []).map(({ code }) => code);
  const isStalled = isDeadline(cause) || codes.includes("E_TIMEOUT") || codes.includes("E_STATUS");
  const labels: Diagnosis[] = [];
  if (codes.length > 0 && codes.every((code) => code === "E_UNREACHABLE")) labels.push("no connection");
  if (isStalled && (await session?.isLeaderless()) === true) labels.push("no quorum");
  if (hasSentWrite && isOutcomeUnknown(cause)) labels.push("outcome unknown");
  return labels;
}

/** Adds the labels to a failure's text: to the last endpoint's line, whose text is free, or on a new line. */
export function withDiagnosis(text: string, labels: readonly Diagnosis[]): string {
  if (labels.length === 0) return text;
  const suffix = `[${labels.join(", ")}]`;
  return text.endsWith("\n\n") ? `${text.slice(0, -2)} ${suffix}\n\n` : `${text}${suffix}\n`;
}
