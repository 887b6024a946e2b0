// Exit codes. Unlike etcdctl, kvctl does not exit with 0 after a usage error.

export const ExitCode = {
  Success: 0,
  /** A usage error, `get` of a directory, any failure of a member command, or invalid TLS files. */
  Failed: 1,
  /** No endpoint was reachable during endpoint sync. */
  NoConnection: 2,
  /** `data`, `export --data-dir`: the files cannot be read. */
  Unreadable: 3,
  /** The server returned an error, or stopped responding after endpoint sync. */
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
} as const;
export type ExitCode = (typeof ExitCode)[keyof typeof ExitCode];
