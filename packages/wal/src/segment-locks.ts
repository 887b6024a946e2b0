// Locks WAL segments the way etcd does, so that etcd cannot open a WAL that is in use. etcd locks every
// segment from its snapshot's to the last. New segments are made from blank files that were locked in
// advance, so a segment is never visible unlocked.
//
// Locking needs a child process, and forking stalls this process for 10 ms or more with a large heap. Blank
// files are therefore locked in batches, which costs one fork per 256 MB of WAL.

import * as path from "node:path";
import { messageOf } from "@kv/shared/error-message";
import { WalError } from "./errors.ts";
import { MANDATORY_LOCKS, lockOpenFiles } from "./file-locks.ts";
import { SEGMENT_MODE } from "./file-system.ts";
import type { FileHandle } from "./file-system.ts";
import type { WalOptions } from "./options.ts";
import { UNFINISHED_SUFFIX } from "./segment.ts";
import type { Segment } from "./segment.ts";
import { recreateFile } from "./segment-file.ts";
import { hasCode } from "./system-error.ts";

const BLANK_COUNT = 4;
/** Matches blank files. Those left by a crash or by etcd 3 are removed at startup. */
const BLANK_NAME = /^\d+\.tmp$/;

/** A segment that is kept open only to hold its lock. */
interface HeldSegment {
  readonly sequence: number;
  readonly handle: FileHandle;
}

/** An empty, locked file that can become a segment. */
interface BlankFile {
  readonly path: string;
  readonly handle: FileHandle;
}

type SegmentLocksOptions = Pick<WalOptions, "fileSystem" | "logger" | "lockless">;

/** Holds the file locks of a WAL that is open for writing. */
export class SegmentLocks {
  readonly #directory: string;
  readonly #options: SegmentLocksOptions;
  /** The locked segments. If a segment was replaced, its old file precedes the new one. */
  #held: HeldSegment[] = [];
  /** The blank files. Empty if locking is unavailable. */
  #blanks: BlankFile[] = [];
  #blankNumber = 0;
  #refilling: Promise<void> = Promise.resolve();

  private constructor(directory: string, options: SegmentLocksOptions) {
    this.#directory = directory;
    this.#options = options;
  }

  /**
   * Locks `segments`, which should be all the segments that a server would read.
   *
   * @throws {WalError} `E_LOCKED` if another process has locked one of them, `E_IO`.
   */
  static async take(
    directory: string,
    segments: readonly Segment[],
    options: SegmentLocksOptions,
  ): Promise<SegmentLocks> {
    const locks = new SegmentLocks(directory, options);
    if (options.lockless === true || process.platform !== "linux") return locks;
    try {
      for (const name of await options.fileSystem.list(directory)) {
        if (BLANK_NAME.test(name)) await options.fileSystem.remove(path.join(directory, name));
      }
      for (const { name, sequence } of segments) {
        const handle = await options.fileSystem.open(path.join(directory, name), "write", SEGMENT_MODE);
        locks.#held.push({ sequence, handle });
      }
      await locks.#makeBlanks(locks.#held.map(({ handle }) => handle));
      return locks;
    } catch (cause) {
      await locks.close();
      throw cause instanceof WalError ? cause : new WalError("E_IO", "the log cannot be locked", { cause });
    }
  }

  /** Returns a locked blank file to be renamed to `segment`, or null if there is none. */
  async blankFor(segment: Segment): Promise<string | null> {
    await this.#refilling;
    const blank = this.#blanks.pop();
    if (blank === undefined) return null;
    this.#held.push({ sequence: segment.sequence, handle: blank.handle });
    if (this.#blanks.length === 0) this.#refilling = this.#refill();
    return blank.path;
  }

  /** Unlocks the segments before `beforeSequence`, and files that have been replaced. */
  async release(beforeSequence: number): Promise<void> {
    const newest = new Map(this.#held.map((held) => [held.sequence, held]));
    const before = this.#held;
    this.#held = before.filter(
      (held) => held.sequence >= beforeSequence && newest.get(held.sequence) === held,
    );
    for (const held of before) {
      if (!this.#held.includes(held)) await held.handle.close();
    }
  }

  /** Releases all locks and removes the blank files. */
  async close(): Promise<void> {
    await this.#refilling;
    await this.release(Infinity);
    await this.#removeBlanks();
  }

  async #refill(): Promise<void> {
    try {
      await this.#makeBlanks([]);
    } catch (error) {
      await this.#removeBlanks();
      const reason = messageOf(error);
      this.#options.logger?.warn("cannot lock new WAL segments", { code: "wal-lock-unavailable", reason });
    }
  }

  /** Creates a batch of blank files and locks them together with `others`. */
  async #makeBlanks(others: readonly FileHandle[]): Promise<void> {
    const { fileSystem, logger } = this.#options;
    for (let i = 0; i < BLANK_COUNT; i++) {
      const file = path.join(this.#directory, `${this.#blankNumber++}${UNFINISHED_SUFFIX}`);
      this.#blanks.push({ path: file, handle: await recreateFile(fileSystem, file) });
    }
    const handles = [...others, ...this.#blanks.map(({ handle }) => handle)];
    const fds = handles.flatMap(({ fd }) => fd ?? []);
    // A simulated file system has no descriptors to lock.
    if (fds.length < handles.length) return this.#removeBlanks();
    let outcome = await lockOpenFiles(fds);
    if (outcome.kind === "busy") throw new WalError("E_LOCKED", "file already locked");
    if (outcome.kind !== "none" && (await this.#hasMandatoryLocks()))
      outcome = { kind: "none", reason: MANDATORY_LOCKS };
    if (outcome.kind === "held") return;
    logger?.warn("cannot lock the WAL against etcd", {
      code: "wal-lock-unavailable",
      unprotectedFrom: outcome.kind === "partly" ? "etcd 3" : "etcd 2 and 3",
      reason: outcome.reason,
    });
    if (outcome.kind === "partly") return;
    // Keep the existing locks unless they block our own I/O.
    if (outcome.reason === MANDATORY_LOCKS)
      for (const { handle } of this.#held.splice(0)) await handle.close();
    await this.#removeBlanks();
  }

  /**
   * Reports whether the locks are mandatory, so that they block this process's writes through other
   * descriptors.
   */
  async #hasMandatoryLocks(): Promise<boolean> {
    const file = await this.#options.fileSystem.open(this.#blanks[0]!.path, "write", SEGMENT_MODE);
    try {
      await file.write(new Uint8Array(1), 1, 0);
      await file.truncate(0);
      return false;
    } catch (error) {
      return hasCode(error, "EACCES"); // other errors, such as ENOSPC, are unrelated to locks
    } finally {
      await file.close();
    }
  }

  async #removeBlanks(): Promise<void> {
    for (const { path: file, handle } of this.#blanks) {
      await handle.close();
      // If this fails, the next start removes the file.
      await this.#options.fileSystem.remove(file).catch(() => undefined);
    }
    this.#blanks = [];
  }
}
