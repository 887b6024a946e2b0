// Errors that prevent any report on a data directory. Each kind has its own exit code.

import { KvctlError } from "../errors/kvctl-error.ts";
import { ExitCode } from "../errors/exit-codes.ts";

/**
 * - `unreadable`: permission was denied, the disk failed, or the data requires a newer release.
 * - `no-data`: the directory contains no member data.
 * - `incomplete`: files are missing, because the copy is partial or the WAL is elsewhere.
 */
export type DataErrorKind = "unreadable" | "no-data" | "incomplete";

export const STATUS_OF: Readonly<Record<DataErrorKind, ExitCode>> = {
  unreadable: ExitCode.Unreadable,
  "no-data": ExitCode.NoData,
  incomplete: ExitCode.Incomplete,
};

/** An error whose message gives the directory, the reason and possibly a hint. */
export class DataError extends KvctlError {
  readonly kind: DataErrorKind;
  /** The message without the directory prefix. */
  readonly reason: string;

  constructor(kind: DataErrorKind, directory: string, reason: string, cause?: unknown) {
    super("E_FILE", `Error:  ${directory}: ${reason}`, { exitCode: STATUS_OF[kind], cause });
    this.kind = kind;
    this.reason = reason;
  }
}
