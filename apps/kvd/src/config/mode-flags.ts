// Finds the flags that a gateway or a proxy accepts but cannot use. They only log a warning, because members,
// gateways and proxies often share one systemd unit or container image.

import type { FlagSet } from "./flag-set.ts";
import type { FlagName } from "./flags.ts";
import type { ConfigWarning } from "./types.ts";

const MEMBER_ONLY: readonly FlagName[] = [
  "snapshot-count",
  "heartbeat-interval",
  "election-timeout",
  "max-snapshots",
  "max-wals",
  "max-txn-ops",
  "max-request-bytes",
  "initial-cluster-state",
  "initial-cluster-token",
  "strict-reconfig-check",
  "initial-feature-level",
  "verify-interval",
  "peer-bind-addr",
  "peer-client-cert-auth",
];

const IGNORED: Readonly<Record<"gateway" | "proxy", readonly FlagName[]>> = {
  gateway: [
    ...MEMBER_ONLY,
    "data-dir",
    "discovery-fallback",
    "discovery-proxy",
    "proxy-failure-wait",
    "proxy-refresh-interval",
    "proxy-dial-timeout",
    "proxy-write-timeout",
    "proxy-read-timeout",
    "peer-addr",
    "peer-cert-file",
    "peer-key-file",
    "peer-trusted-ca-file",
    "peer-ca-file",
  ],
  proxy: [
    ...MEMBER_ONLY,
    "wal-dir",
    "listen-peer-urls",
    "advertise-client-urls",
    "watch-history-bytes",
    "ui",
    "consul-api",
    "feature-level",
    "force-new-cluster",
    "take-over-v3-data",
    "etcd3-peers",
    "root-password-file",
  ],
};

/** Returns a warning for each flag that is set and has no effect in `mode`. */
export function modeWarnings(flags: FlagSet, mode: "gateway" | "proxy"): readonly ConfigWarning[] {
  return IGNORED[mode]
    .filter((name) => flags.isSet(name))
    .map((name) => ({
      message: `flag ignored: it has no effect on a ${mode}`,
      code: "flag-ignored",
      flag: `--${name}`,
    }));
}
