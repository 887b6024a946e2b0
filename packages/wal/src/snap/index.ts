/**
 * Reads and writes snapshot files.
 *
 * @module @kv/wal/snap
 */

export { Snapshotter } from "./snapshotter.ts";
export type { SnapshotterDeps } from "./snapshotter.ts";
export type { SnapshotChunks } from "./snapshot-writer.ts";
export { readSnapshots } from "./inspect.ts";
export type { ExaminedSnapshot } from "./inspect.ts";
