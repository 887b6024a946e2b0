// Writes audit records to a file or stdout in batches, without ever blocking the event loop.
//
//   write ──► batch ──timer──► queue ──► file: on the thread pool, one write at a time
//               └ queue full: dropped    pipe: non-blocking, retried on EAGAIN
//
// StderrWriter does not fit: it writes files synchronously, so a hung disk would stall raft on the next request.

import { close, constants, existsSync, statSync, fstat, open, write, writeSync, type Stats } from "node:fs";
import { access, stat } from "node:fs/promises";
import { dirname } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import { WarningLimiter } from "@kv/rafthttp/internal";
import { systemClock } from "@kv/server";
import type { AuditLogOptions } from "@kv/server/internal/member";
import { KvdError } from "../errors.ts";
import type { Logger } from "./logger.ts";
import { nonBlocking } from "./stderr-writer.ts";
import { isSystemError, systemErrorReason } from "./system-error.ts";

/** About 40,000 typical records. */
const QUEUE_MAX_BYTES = 8_388_608;
/** The shortest time between batches. Each one costs two trips to the thread pool. An isolated record does not wait. */
const BATCH_INTERVAL_MS = 25;
/** How long a write waits for a full pipe. */
const RETRY_MS = 5;
const FLUSH_TIMEOUT_MS = 2_000;
/** PIPE_BUF. Longer writes could interleave with the log output if stdout and stderr share a pipe. */
const ATOMIC_BYTES = 4_096;
const NEWLINE = 0x0a;
const STANDARD_OUTPUT = 1;
const { O_APPEND, O_CREAT, O_NOCTTY, O_NONBLOCK, O_WRONLY } = constants;

// FileHandle cannot wrap stdout, so this file uses descriptors.
const [closeAsync, fstatAsync, openAsync, writeAsync] = [
  promisify(close),
  promisify(fstat),
  promisify(open),
  promisify(write),
];

interface Destination {
  readonly descriptor: number;
  readonly stats: Stats;
}

/** The destination of `--audit-log`. It follows its path after a rotation, and counts the records that it drops. */
export class AuditWriter {
  droppedCount = 0;
  readonly #path: string;
  readonly #logger: Logger;
  readonly #warnings: WarningLimiter;
  readonly #closing = new AbortController();
  #destination: Destination;
  #batch = "";
  #dueAtMs = 0;
  readonly #queue: Buffer[] = [];
  #queuedBytes = 0;
  #draining: Promise<void> | null = null;
  /** True if the last write ended inside a line. */
  #isInsideLine = false;
  /** True if the rest of that line was dropped, so that the next record needs a newline before it. */
  #isLineTorn = false;

  private constructor(path: string, destination: Destination, logger: Logger) {
    this.#path = path;
    this.#destination = destination;
    this.#logger = logger;
    this.#warnings = new WarningLimiter(logger, systemClock);
  }

  /**
   * Opens `path` for appending, or stdout for `-`.
   *
   * @throws {KvdError} `E_LOG_FILE`
   */
  static async open(path: string, logger: Logger): Promise<AuditWriter> {
    try {
      return new AuditWriter(path, await openDestination(path), logger);
    } catch (cause) {
      throw openError(path, cause);
    }
  }

  /**
   * Checks that `open` could succeed, without creating the file.
   *
   * @throws {KvdError} `E_LOG_FILE`
   */
  static async check(path: string): Promise<void> {
    if (path === "-") return;
    try {
      await access(existsSync(path) ? path : `${dirname(path)}/`, constants.W_OK);
      // A directory is writable too. Opening it for writing fails as it does in a start.
      if (statSync(path, { throwIfNoEntry: false })?.isDirectory()) await openAsync(path, O_WRONLY);
    } catch (cause) {
      throw openError(path, cause);
    }
  }

  /** Returns the options of an audit log that writes here, and whose last summaries `flush` includes. */
  options(prefixes: readonly string[]): AuditLogOptions {
    return { write: this.write, prefixes, summarizeUntil: this.#closing.signal };
  }

  /** Queues one line, which ends with its only newline. */
  readonly write = (line: string): void => {
    if (this.#queuedBytes + this.#batch.length > QUEUE_MAX_BYTES)
      return this.#drop(1, "destination too slow");
    if (this.#batch === "") setTimeout(() => this.#submit(), Math.max(0, this.#dueAtMs - performance.now()));
    this.#batch += line;
  };

  /** Waits up to `timeoutMs` for the queued records to be written, and reports the rest as dropped. Call it last. */
  async flush(timeoutMs: number = FLUSH_TIMEOUT_MS): Promise<void> {
    this.#closing.abort();
    this.#submit();
    await Promise.race([this.#draining, delay(timeoutMs, undefined, { ref: false })]);
    if (this.#queue.length === 0) return;
    // The metric disappears with the process, so log the final count in one warning that is not rate-limited.
    this.#queue.push(Buffer.concat(this.#queue.splice(0)));
    this.#dropFirst("shutdown timed out", this.#logger);
  }

  #submit(): void {
    if (this.#batch === "") return;
    const bytes = Buffer.from(this.#batch);
    this.#batch = "";
    this.#dueAtMs = performance.now() + BATCH_INTERVAL_MS;
    this.#queue.push(bytes);
    this.#queuedBytes += bytes.length;
    this.#draining ??= this.#drain();
  }

  async #drain(): Promise<void> {
    while (this.#queue.length > 0) {
      try {
        await this.#followRotation();
        // Merge the batches, so that a destination with a high latency keeps up.
        if (this.#queue.length > 1 && this.#destination.stats.isFile())
          this.#queue.push(Buffer.concat(this.#queue.splice(0)));
        await this.#writeFirst();
      } catch (error) {
        if (!isSystemError(error)) throw error;
        if (error.code === "EAGAIN") await delay(RETRY_MS);
        else this.#dropFirst(systemErrorReason(error));
      }
    }
    this.#draining = null;
  }

  /** Reopens the path if it names another file now. O_APPEND handles a file that was truncated instead. */
  async #followRotation(): Promise<void> {
    const { descriptor, stats } = this.#destination;
    if (this.#path === "-" || !stats.isFile()) return;
    const current = await stat(this.#path).catch(() => null); // the open below reports the error
    if (current?.ino === stats.ino && current.dev === stats.dev) return;
    try {
      this.#destination = await openDestination(this.#path);
    } catch (error) {
      // logrotate may not have created the new file yet. The old one will do, unless it has been deleted.
      if (!isSystemError(error) || (await fstatAsync(descriptor)).nlink === 0) throw error;
      const fields = { code: "audit-log-unwritable", path: this.#path, reason: systemErrorReason(error) };
      return this.#warnings.warn("cannot reopen the audit log; writing to the rotated file", fields);
    }
    await closeAsync(descriptor);
  }

  /** Writes as much of the first batch as the destination accepts in one call. */
  async #writeFirst(): Promise<void> {
    if (this.#isLineTorn) await this.#writeSome(Buffer.of(NEWLINE));
    this.#isLineTorn = false;
    const [bytes] = this.#queue;
    if (bytes === undefined) return;
    const size = await this.#writeSome(bytes);
    if (this.#queue[0] !== bytes) return; // `flush` has timed out
    this.#queuedBytes -= size;
    if (size < bytes.length) this.#queue[0] = bytes.subarray(size);
    else this.#queue.shift();
  }

  async #writeSome(bytes: Buffer): Promise<number> {
    const { descriptor, stats } = this.#destination;
    const lines = bytes.lastIndexOf(NEWLINE, ATOMIC_BYTES - 1) + 1 || bytes.indexOf(NEWLINE) + 1;
    const size = stats.isFile()
      ? (await writeAsync(descriptor, bytes)).bytesWritten
      : writeSync(descriptor, bytes, 0, lines);
    this.#isInsideLine = bytes[size - 1] !== NEWLINE;
    return size;
  }

  #dropFirst(reason: string, logger?: Logger): void {
    const bytes = this.#queue.shift();
    if (bytes === undefined) return;
    this.#queuedBytes -= bytes.length;
    this.#isLineTorn = this.#isInsideLine;
    let count = 0;
    for (let at = bytes.indexOf(NEWLINE); at >= 0; at = bytes.indexOf(NEWLINE, at + 1)) count++;
    this.#drop(count, reason, logger);
  }

  #drop(count: number, reason: string, logger?: Logger): void {
    this.droppedCount += count;
    const fields = { code: "audit-records-dropped", reason, totalCount: this.droppedCount };
    (logger ?? this.#warnings).warn("audit records were dropped", fields);
  }
}

function openError(path: string, cause: unknown): unknown {
  if (!isSystemError(cause)) return cause;
  const fields = { code: "audit-log-unwritable", path, reason: systemErrorReason(cause) };
  return new KvdError("E_LOG_FILE", "cannot open the audit log", { fields, cause });
}

/** With O_NONBLOCK, opening a FIFO that has no reader fails instead of hanging. */
async function openDestination(path: string): Promise<Destination> {
  const descriptor =
    path === "-"
      ? nonBlocking(STANDARD_OUTPUT)
      : await openAsync(path, O_WRONLY | O_APPEND | O_CREAT | O_NONBLOCK | O_NOCTTY, 0o600);
  return { descriptor, stats: await fstatAsync(descriptor) };
}
