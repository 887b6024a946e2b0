// The timeouts that replace production's, because the guest may be emulated.

/** The most that one script or one wait may take. */
export const STEP_TIMEOUT_MS: number = 20 * 60_000;

const RAFT_TIMEOUTS = { "heartbeat-interval": 1_000, "election-timeout": 15_000 };

/** The raft timeouts as lines of a configuration file. */
export const RAFT_TIMEOUT_YAML: string = Object.entries(RAFT_TIMEOUTS)
  .map(([flag, valueMs]) => `${flag}: ${valueMs}`)
  .join("\n");

/** The raft timeouts as variables of kvd and etcd. */
export const RAFT_TIMEOUT_VARIABLES: Readonly<Record<string, string>> = Object.fromEntries(
  Object.entries(RAFT_TIMEOUTS).map(([flag, valueMs]) => [
    `ETCD_${flag.toUpperCase().replace("-", "_")}`,
    String(valueMs),
  ]),
);

/** Adds timeouts to each kvctl and etcdctl command in a script or a unit. */
export function withClientTimeouts(text: string): string {
  return text
    .replaceAll(/\bkvctl (?=[a-z-])/g, "kvctl --timeout 2m --total-timeout 10m ")
    .replaceAll(/\betcdctl (?=[a-z-])/g, "etcdctl --dial-timeout 2m --command-timeout 2m ");
}
