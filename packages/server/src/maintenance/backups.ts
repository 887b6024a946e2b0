// Streams backups from a copy-on-write view of the store, and records the time of the last successful one.
//
// That time is replicated. A per-member value would reset on restart and disappear with the member that served
// the backup, and the stale-backup alert would be wrong in both cases.

import type { Logger } from "@kv/http";
import type { Store } from "@kv/store";
import type { Clock } from "../runtime/clock.ts";
import { reasonOf } from "../errors/fatal-errors.ts";
import { KvError, KvErrorCode } from "../errors/kv-error.ts";
import { TOKEN_KEY_PATH } from "../entries/auth-paths.ts";
import { newRequest, type Request } from "../entries/v2/request.ts";
import { backupFileName, backupMediaType, encodeBackup, type BackupHeader } from "./backup-format.ts";
import type { BackupStream, SnapshotStream } from "../api/maintenance-api.ts";
import { DatabaseWriter } from "../backend/database-writer.ts";
import { encodeEtcdSnapshot } from "./etcd-snapshot.ts";

/** Holds the time of the last successful backup, in ISO 8601. */
export const LAST_BACKUP_PATH = "/0/last_backup";

/** A backup that is not read for this long is aborted, because its view retains overwritten values. */
const IDLE_TIMEOUT_MS = 60_000;

export interface BackupsDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly position: () => Omit<BackupHeader, "index" | "time">;
  readonly propose: (request: Request) => Promise<unknown>;
}

/** The backup was cancelled, or its client has stopped reading. */
export class BackupAbortedError extends Error {}

/** Serves one backup at a time. */
export class Backups {
  readonly #deps: BackupsDeps;
  #isRunning = false;

  constructor(deps: BackupsDeps) {
    this.#deps = deps;
  }

  /** The time of the cluster's last successful backup in Unix milliseconds, or null if there was none. */
  get lastSuccessMs(): number | null {
    const timeMs = Date.parse(this.#deps.store.peek(LAST_BACKUP_PATH) ?? "");
    return Number.isNaN(timeMs) ? null : timeMs;
  }

  /** Records that a backup has succeeded. */
  async record(): Promise<void> {
    const request = newRequest("PUT", LAST_BACKUP_PATH);
    request.val = this.#timestamp();
    await this.#deps.propose(request);
  }

  /**
   * Starts a backup of the current state. With `record`, it counts as successful once its last chunk is consumed.
   *
   * @throws {KvError} 602 if another backup is in progress.
   */
  open({ record }: { readonly record: boolean }): BackupStream {
    const header = this.#nextHeader();
    const view = this.#deps.store.freezeWithout(TOKEN_KEY_PATH);
    return {
      ...this.#stream(header, view, record, (pause) => encodeBackup(header, view.encode({ pause }))),
      fileName: backupFileName(header),
      mediaType: backupMediaType(header),
      get retainedBytes() {
        return view.retainedBytes;
      },
    };
  }

  /** Like `open`, in the format of an etcd 3 snapshot. @internal */
  openSnapshot({ record }: { readonly record: boolean }): SnapshotStream {
    const header = this.#nextHeader();
    const database = new DatabaseWriter(this.#deps.store, header);
    const { view } = database;
    return {
      ...this.#stream(header, view, record, (pause) => encodeEtcdSnapshot(database, pause)),
      get retainedBytes() {
        return view.retainedBytes;
      },
      get resultBytes() {
        return view.listBytes;
      },
    };
  }

  #nextHeader(): BackupHeader {
    const { store, position } = this.#deps;
    if (this.#isRunning)
      throw new KvError(
        KvErrorCode.LimitExceeded,
        "another backup is in progress on this member",
        store.index,
      );
    return { ...position(), index: store.index, time: this.#timestamp() };
  }

  #stream<T>(
    header: BackupHeader,
    view: { close(): void },
    record: boolean,
    encode: (pause: () => Promise<void>) => AsyncGenerator<T, void, void>,
  ): AsyncIterableIterator<T, void> {
    const { clock, logger } = this.#deps;
    this.#isRunning = true;
    let isOpen = true;
    // A closed view no longer tracks writes, so anything that is encoded from it may be inconsistent.
    const checkOpen = (): void => {
      if (!isOpen) throw new BackupAbortedError("the backup was aborted");
    };
    const chunks = encode(() => new Promise<void>((resolve) => clock.defer(resolve)).then(checkOpen));
    const close = (): void => {
      if (!isOpen) return;
      isOpen = false;
      cancelTimer();
      view.close();
      this.#isRunning = false;
    };
    let cancelTimer = clock.after(IDLE_TIMEOUT_MS, close);
    const onSent = (): void => {
      logger.info("sent backup", { raftIndex: header.raftIndex, etcdIndex: header.index });
      if (!record) return;
      this.record().catch((error: unknown) =>
        logger.info("could not record the backup time", { reason: reasonOf(error) }),
      );
    };
    return {
      async next() {
        checkOpen();
        cancelTimer();
        cancelTimer = clock.after(IDLE_TIMEOUT_MS, close);
        const result = await chunks.next();
        checkOpen();
        if (result.done !== true) return result;
        close();
        onSent();
        return result;
      },
      async return() {
        close();
        return chunks.return();
      },
      [Symbol.asyncIterator]() {
        return this;
      },
    };
  }

  #timestamp(): string {
    return new Date(this.#deps.clock.unixMs()).toISOString();
  }
}
