// Options for opening and writing a WAL.

import type { FileSystem } from "./file-system.ts";

/** The default size at which the WAL starts a new segment. It matches etcd 2.x. */
export const SEGMENT_SIZE_BYTES = 64_000_000;

/** Receives warnings. Every logger in this project satisfies the interface. */
export interface WalLogger {
  /**
   * Reports a non-fatal problem, such as a torn tail, a corrupt snapshot or an unavailable lock.
   * `fields.code` identifies it.
   */
  warn(message: string, fields?: Readonly<Record<string, unknown>>): void;
}

/** Options for `Wal.create` and `Wal.open`. */
export interface WalOptions {
  readonly fileSystem: FileSystem;
  /** Disables locking. The caller must guarantee exclusive access to the directory. Default: false. */
  readonly lockless?: boolean;
  /**
   * Skips the directory flock and its child process, because the caller has locked the parent. Default:
   * false.
   */
  readonly isParentLocked?: boolean;
  readonly segmentSizeBytes?: number;
  /**
   * From data format 4 on, writes zeros ahead of small saves, which shortens their fsyncs. Every save with entries must
   * then be fsynced. Default: false.
   *
   * @internal
   */
  readonly preallocate?: boolean;
  /** Called with the duration of each durable write or fdatasync of the WAL, for metrics. */
  readonly onFsync?: (durationMs: number) => void;
  /** A monotonic clock in milliseconds. Default: `performance.now`. */
  readonly now?: () => number;
  readonly logger?: WalLogger;
}

/** Options for `Wal.save`. */
export interface SaveOptions {
  /**
   * Allows the write and its fsync to block the event loop if the disk has been fast, which avoids the thread pool's latency. Set
   * it if the caller has no other work. Default: false.
   */
  readonly mayBlock?: boolean;
  /**
   * Allows a save without an fsync to resolve before its write, which then joins the next one. It must schedule `flush`
   * in case no write follows, and return a function that cancels it. Until then, a crash of the process loses the save.
   *
   * @internal
   */
  readonly flushLater?: (flush: () => void) => () => void;
}
