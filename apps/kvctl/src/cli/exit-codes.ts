// What the exit status says. That etcdctl ends with 0 after wrong usage is a mistake, and not copied.

/** Exit statuses of kvctl. */
export const ExitCode = {
  Success: 0,
  /** Wrong usage, missing arguments, `get` of a directory, any failure of a member command, bad TLS files. */
  Failed: 1,
  /** No endpoint could be reached while synchronising. */
  NoConnection: 2,
  /** `data`, `export --data-dir`: the files cannot be read. */
  Unreadable: 3,
  /** The server refused, or stopped answering after the synchronisation. */
  ServerError: 4,
  /** `cluster-health`: not healthy. `data inspect`, `export --data-dir`: the data are damaged. */
  Unhealthy: 5,
  /** `diff`: the subtrees differ. `data inspect`: the members do not fit together. */
  Different: 6,
  /** `data`, `export --data-dir`: the directory holds no member. */
  NoData: 7,
  /** `data`, `export --data-dir`: parts of the member are missing. */
  Incomplete: 8,
  /** `data inspect`: all is well, but etcd 3.6 would not start. */
  NotForEtcd36: 9,
} as const;
export type ExitCode = (typeof ExitCode)[keyof typeof ExitCode];
