// The marks by which `kvctl apply`, `rollback` and `undo` join several writes into one change. They are a protocol
// between kvctl and the history, which docs/reference/history.md specifies.

/** The relative key that every run swaps in its directory. */
export const VERSION_KEY = "/_apply";

/**
 * The first word of the version key's value during a run of several steps. `step` joins the directory's changes since
 * the previous mark to the run.
 */
export type RunMark = "start" | "step";

/** Returns the mark in a value of the version key, or null if it has none. */
export function runMarkOf(value: string | null): RunMark | null {
  if (value === "start" || value === "start hidden") return "start";
  return value === "step" || value === "step hidden" ? "step" : null;
}
