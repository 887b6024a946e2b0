// The marks by which `kvctl apply`, `import`, `rollback` and `undo` join several writes into one change. They are a
// protocol between kvctl and the history, and part of the stored format.

/** The relative key that every run swaps in its directory. */
export const VERSION_KEY = "/_apply";

/** The relative key in which a running import lists its writes. It has a TTL. */
export const IMPORT_KEY = "/_kvctl-import";

/** The relative key in which an unfinished undo names its change, by index or range and then path. It has a TTL. */
export const UNDO_KEY = "/_kvctl-undo";

/** The most indexes that one mark of an import lists. */
export const IMPORT_INDEXES_MAX = 256;

/** As the first index of an import's mark, this joins the listed writes to the directory's run instead. */
export const CURRENT_RUN = 0;

const IMPORT_MARK = new RegExp(String.raw`^\d{1,16}(?: \d{1,16}){0,${IMPORT_INDEXES_MAX}}$`);

/** Reports whether kvctl keeps a key for its own use. */
export function isMarkKey(key: string): boolean {
  return key.endsWith(VERSION_KEY) || key.endsWith(IMPORT_KEY) || key.endsWith(UNDO_KEY);
}

/** The most marks that one directory has. */
export const MARKS_PER_DIRECTORY = 3;

/** Reports whether a node is one of kvctl's marks, which no listing or watch of a directory includes. */
export function isMark({ key, dir }: { readonly key: string; readonly dir: boolean }): boolean {
  return !dir && isMarkKey(key);
}

/** Returns the indexes in an import's mark, or null for another node. That of its first write identifies the import. */
export function importMarkOf(node: { readonly key: string; readonly value: string | null }): number[] | null {
  const value = node.key.endsWith(IMPORT_KEY) ? node.value : null;
  return value !== null && IMPORT_MARK.test(value) ? value.split(" ").map(Number) : null;
}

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
