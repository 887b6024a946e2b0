/**
 * Durable storage for a raft node: the write-ahead log (WAL), the data directory and backups.
 *
 * @module @kv/wal
 */

// Storage for a raft node
export { openStorage, reopenStorage } from "./storage/open-storage.ts";
export type { OpenedStorage, StorageOptions, StoragePaths } from "./storage/open-storage.ts";
export { forceNewCluster } from "./storage/force-new-cluster.ts";
export type { StateSource, StoredSnapshot } from "./snap/state-reader.ts";
export { DiskStorage } from "./storage/disk-storage.ts";
export type { DiskParts, Retention } from "./storage/disk-storage.ts";

// The WAL
export { Wal } from "./wal.ts";
export type { SaveOptions, WalLogger, WalOptions } from "./options.ts";
export { readLog } from "./log-reader.ts";
export type { LogContent } from "./replay.ts";
export type { SnapshotPosition, WalMetadata } from "./record.ts";

// Inspection and truncation
export { readAfterCorruption, scanLog } from "./log-scan.ts";
export type { LogScan, LogVisitor, RemainingEntry, ScannedSegment } from "./log-scan.ts";
export { truncateLog } from "./truncate.ts";
export type { TruncateResult } from "./truncate.ts";

// The data directory
export { pathsOf, checkWalPresent } from "./data-dir.ts";
export type { DataDirPaths } from "./data-dir.ts";
export type { DirectoryLock } from "./lock.ts";

// Backups
export { backUp } from "./backup.ts";
export type { BackupOptions, BackupPaths, BackupSummary } from "./backup.ts";
export { seedDataDir } from "./seed.ts";
export type { Seed, SeedTarget } from "./seed.ts";

// File system and errors
export { nodeFileSystem } from "./file-system.ts";
export type { FileHandle, FileStatus, FileSystem, OpenMode } from "./file-system.ts";
export { WalError } from "./errors.ts";
export type { FramePosition, WalErrorCode } from "./errors.ts";
