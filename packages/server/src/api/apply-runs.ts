// The marks by which `kvctl apply`, `rollback` and `undo` join several writes into one change. They are a protocol
// between kvctl and the history, which docs/reference/history.md specifies.

/** The relative key that every run swaps in its directory. */
export const VERSION_KEY = "/_apply";

/**
 * The first word of the version key's value during a run of several steps. `step` joins its own transaction to the run,
 * and the directories that were created or removed since the previous mark. `files` also joins the conditional writes of
 * single files.
 */
export type RunMark = "start" | "step" | "files";

const MARKS: readonly RunMark[] = ["start", "step", "files"];

/** Returns the mark in a value of the version key, or null if it has none. */
export function runMarkOf(value: string | null): RunMark | null {
  return MARKS.find((mark) => value === mark || value === `${mark} hidden`) ?? null;
}
