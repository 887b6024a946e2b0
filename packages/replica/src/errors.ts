// The error class for a replica that cannot start.

/**
 * - `E_CONFIG`: an option or a backup file is invalid.
 * - `E_DIRECTORY`: the data directory belongs to another member or program, is corrupt, or has a newer format.
 * - `E_CLUSTER`: the running cluster contradicts the options, or does not accept this member.
 * - `E_UNAVAILABLE`: joining timed out.
 */
export type StartErrorCode = "E_CONFIG" | "E_DIRECTORY" | "E_CLUSTER" | "E_UNAVAILABLE";

/** An error from `startReplica`, `restoreBackup` or `forceNewCluster`. Match on `code`, because messages may change. */
export class StartError extends Error {
  override readonly name: string = "StartError";
  readonly code: StartErrorCode;

  constructor(code: StartErrorCode, message: string, options?: ErrorOptions) {
    super(message, options);
    this.code = code;
  }
}
