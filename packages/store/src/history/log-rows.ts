// The format of the field `ChangeLog` of a snapshot, which log-writer.ts writes and log-reader.ts reads. It is a list of
// rows, each an array that starts with its kind. docs/internals/disk-format.md describes them.

/** The bits of an event's flags. */
export const EventFlag = { REFRESH: 1, LOST: 2, PREVIOUS: 4 } as const;

/** The bits of a node's flags. A node has at most one of the last three, which tell where its value is. */
export const NodeFlag = {
  DIRECTORY: 1,
  REVISIONS: 2,
  EXPIRES: 4,
  LEASE: 8,
  VALUE_FOLLOWS: 16,
  VALUE_IS_LAST: 32,
  VALUE_IN_TREE: 64,
} as const;

/** A shorter value is written each time, which is cheaper than looking it up. */
export const SHARED_MIN_UNITS = 32;
