// The part of the `MemberServer` interface that serves a member's snapshots and WAL segments.

/** @internal */
export interface FileInfo {
  readonly name: string;
  readonly sizeBytes: number;
}

/**
 * A member's files, oldest first.
 *
 * @internal
 */
export interface FileListing {
  /** The files hold the entries through this index, which are committed even if the WAL does not record that yet. */
  readonly commit: number;
  readonly snapshots: readonly FileInfo[];
  readonly segments: readonly FileInfo[];
}

/** @internal */
export interface FileReader {
  /** Aborts the download. */
  readonly signal: AbortSignal | undefined;
  /** Whether the chunks so far have been sent, so that their memory can be reused. */
  readonly isFlushed: () => boolean;
}

/** @internal */
export interface FileService {
  /** Lists the files once they hold every applied entry. @throws {EtcdError} 300 if the disk does not keep up. */
  list(): Promise<FileListing>;
  /** Returns a file's chunks, or null if it is not listed. The iterator throws if it cannot yield all of them. */
  open(name: string, reader: FileReader): Promise<AsyncIterable<Uint8Array> | null>;
}
