/**
 * `@kv/wal/internal`: for kv's own packages. It is outside the compatibility policy.
 *
 * @internal
 * @module
 */

export { listOrEmpty } from "../file-system.ts";
export { isWalFile } from "../segment.ts";
export { StagedSwitch } from "../staged-switch.ts";
export { stateOf } from "../snap/state-reader.ts";
export { detectDataDir, migrateDataDir } from "../data-dir.ts";
export { lockDirectory } from "../lock.ts";
export { SEGMENT_SIZE_BYTES } from "../options.ts";
export { checkDataDirEmpty } from "../seed.ts";
export { PREALLOCATED_FORMAT } from "../preallocator.ts";
export { DeferredCommits } from "../storage/deferred-commits.ts";
export { createStorage } from "../storage/open-storage.ts";
