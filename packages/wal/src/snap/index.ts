/**
 * Reads and writes snapshot files.
 *
 * @module @kv/wal/snap
 */

export { Snapshotter } from "./snapshotter.ts";
export type { SnapshotChunks, SnapshotterDeps } from "./snapshotter.ts";
export { readSnapshots } from "./inspect.ts";
export type { ExaminedSnapshot } from "./inspect.ts";
