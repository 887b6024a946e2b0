// Exit codes. Unlike etcdctl, kvctl does not exit with 0 after a usage error.

export const ExitCode = {
  Success: 0,
  /** A usage error, `get` of a directory, any failure of a member command, or invalid TLS files. */
  Failed: 1,
  /** No endpoint was reachable during endpoint sync, or the cluster was unavailable for a read. */
  NoConnection: 2,
  /** `data`, `export --data-dir`: the files cannot be read. */
  Unreadable: 3,
  /** The server returned an error, or stopped responding during a write. */
  ServerError: 4,
  /** `cluster-health`: the cluster is unhealthy. `data inspect`, `export --data-dir`: the data is corrupt. */
  Unhealthy: 5,
  /** `diff`: the subtrees differ. `data inspect`: the data directories are inconsistent. */
  Different: 6,
  /** `data`, `export --data-dir`: the directory contains no member data. */
  NoData: 7,
  /** `data`, `export --data-dir`: some of the member's files are missing. */
  Incomplete: 8,
  /** `data inspect`: the directory is valid, but etcd 3.6 would not start from it. */
  NotForEtcd36: 9,
  /** `lock`: another holder kept the lock for all of --wait. */
  Locked: 75,
  /** `lock`, `register`: the lock or the key was lost, and the command was stopped. */
  Lost: 76,
  /** `lock`, `register`, `exec`: the command cannot be executed. */
  CannotExecute: 126,
  /** `lock`, `register`, `exec`: the command does not exist. */
  CommandNotFound: 127,
} as const;
export type ExitCode = (typeof ExitCode)[keyof typeof ExitCode] | ProgramStatus;

/** The exit status of another program, which kvctl passes on. */
type ProgramStatus = number & { readonly isProgramStatus?: true };

/** Converts a program's exit code, or the signal that killed it, to a status as a shell does. */
export function programStatus(exit: number | NodeJS.Signals): ExitCode {
  return typeof exit === "number" ? exit : 128 + process.getBuiltinModule("node:os").constants.signals[exit];
}
