// Flags that etcd 3 added, up to 3.7. Most tune features that kvd lacks and are ignored. Flags that operators
// rely on for access control prevent startup. Some are applied or accepted only with --replace-etcd3.

import { boolean } from "./flag-values.ts";

const IGNORED = [
  "auth-token",
  "auth-token-ttl",
  "auto-compaction-mode",
  "auto-compaction-retention",
  "backend-batch-interval",
  "backend-batch-limit",
  "backend-bbolt-freelist-type",
  "bcrypt-cost",
  "enable-grpc-gateway",
  "enable-log-rotation",
  "experimental-backend-bbolt-freelist-type",
  "experimental-compact-hash-check-enabled",
  "experimental-compact-hash-check-time",
  "experimental-compaction-batch-limit",
  "experimental-corrupt-check-time",
  "experimental-enable-lease-checkpoint",
  "experimental-enable-lease-checkpoint-persist",
  "experimental-initial-corrupt-check",
  "experimental-peer-skip-client-san-verification",
  "experimental-warning-apply-duration",
  "experimental-warning-unary-request-duration",
  "experimental-watch-progress-notify-interval",
  "grpc-keepalive-interval",
  "grpc-keepalive-min-time",
  "grpc-keepalive-timeout",
  "initial-election-tick-advance",
  "log-level",
  "log-output",
  "log-outputs",
  "log-rotation-config-json",
  "logger",
  "max-concurrent-streams",
  "metrics",
  "pre-vote",
  "quota-backend-bytes",
  "self-signed-cert-validity",
  "socket-reuse-address",
  "socket-reuse-port",
  "unsafe-no-fsync",
  "v2-deprecation",
];

const SWITCH_ONLY_BOOLEANS = `discovery-insecure-skip-tls-verify discovery-insecure-transport
  enable-distributed-tracing experimental-enable-distributed-tracing experimental-memory-mlock
  experimental-stop-grpc-service-on-defrag experimental-txn-mode-write-with-shared-buffer memory-mlock
  next-cluster-version-compatible peer-skip-client-san-verification
  skip-client-san-verification`.split(/\s+/);

const SWITCH_ONLY_VALUES = `bootstrap-defrag-threshold-megabytes client-cert-file client-key-file
  compact-hash-check-time compaction-batch-limit compaction-sleep-interval corrupt-check-time
  discovery-cacert discovery-cert discovery-dial-timeout discovery-keepalive-time
  discovery-keepalive-timeout discovery-key discovery-password discovery-request-timeout discovery-user
  distributed-tracing-address distributed-tracing-instance-id distributed-tracing-sampling-rate
  distributed-tracing-service-name downgrade-check-time experimental-bootstrap-defrag-threshold-megabytes
  experimental-compaction-sleep-interval experimental-distributed-tracing-address
  experimental-distributed-tracing-instance-id experimental-distributed-tracing-sampling-rate
  experimental-distributed-tracing-service-name experimental-downgrade-check-time
  experimental-snapshot-catch-up-entries experimental-snapshot-catchup-entries feature-gates
  grpc-additional-server-options listen-client-http-urls max-learners peer-client-cert-file
  peer-client-key-file raft-read-timeout raft-write-timeout snapshot-catchup-entries socket-options
  warning-apply-duration warning-unary-request-duration watch-progress-notify-interval`.split(/\s+/);

/** Without --replace-etcd3, these are errors as flags and as keys of a file. */
const SWITCH_ONLY: ReadonlySet<string> = new Set([...SWITCH_ONLY_BOOLEANS, ...SWITCH_ONLY_VALUES]);

/** The name for `allowed-cn` in the client section of a file. It is neither a flag nor a variable. */
export const CLIENT_ALLOWED_CN = "client-cert-allowed-cn";

/** The settings that take effect with --replace-etcd3. */
export const APPLIED_WITH_SWITCH: ReadonlySet<string> = new Set([
  "auto-tls",
  "cipher-suites",
  CLIENT_ALLOWED_CN,
  "client-cert-allowed-hostname",
  "client-crl-file",
  "experimental-watch-progress-notify-interval",
  "listen-client-http-urls",
  "log-level",
  "peer-auto-tls",
  "peer-cert-allowed-cn",
  "peer-cert-allowed-hostname",
  "peer-client-cert-file",
  "peer-client-key-file",
  "peer-crl-file",
  "self-signed-cert-validity",
  "tls-max-version",
  "tls-min-version",
  "watch-progress-notify-interval",
]);

/** The hint for an etcd 3 setting that kvd finds without the switch. */
export const SWITCH_HINT = "to run kvd in place of etcd 3, add --replace-etcd3";

const CRL = "kvd reads CRLs only with --replace-etcd3; otherwise, rotate the CA to revoke a certificate";
const NAMES =
  "kvd restricts certificates by CN or hostname only with --replace-etcd3; otherwise, use a dedicated CA";
const V3_DISCOVERY = "kvd does not support v3 discovery; use --discovery or --initial-cluster";

/** Unsupported flags, each with a hint that names the alternative. */
const UNSUPPORTED: Readonly<Record<string, string>> = {
  "auto-tls": "kvd does not generate certificates; set --cert-file and --key-file, or use --replace-etcd3",
  "cipher-suites":
    "set cipher suites through Node.js: NODE_OPTIONS=--tls-cipher-list=LIST, or use --replace-etcd3",
  "client-cert-allowed-hostname": NAMES,
  "client-crl-file": CRL,
  "discovery-config": V3_DISCOVERY,
  "discovery-endpoints": V3_DISCOVERY,
  "discovery-srv-name": "kvd does not support SRV name suffixes; use --initial-cluster",
  "discovery-token": V3_DISCOVERY,
  "experimental-enable-v2v3":
    "use --gateway to serve the v2 API from etcd 3, and copy the existing keys with kvctl export and kvctl import",
  "peer-auto-tls":
    "kvd does not generate certificates; set --peer-cert-file and --peer-key-file, or use --replace-etcd3",
  "peer-cert-allowed-cn": NAMES,
  "peer-cert-allowed-hostname": NAMES,
  "peer-crl-file": CRL,
  "tls-max-version":
    "limit the TLS version through Node.js: NODE_OPTIONS=--tls-max-v1.2, or use --replace-etcd3",
  "tls-min-version": "the minimum TLS version of kvd is TLS1.2, unless --replace-etcd3 is set",
};

/** Boolean flags, which do not consume the next argument. */
const BOOLEANS: ReadonlySet<string> = new Set([
  ...SWITCH_ONLY_BOOLEANS,
  "auto-tls",
  "enable-grpc-gateway",
  "enable-log-rotation",
  "experimental-compact-hash-check-enabled",
  "experimental-enable-lease-checkpoint",
  "experimental-enable-lease-checkpoint-persist",
  "experimental-initial-corrupt-check",
  "experimental-peer-skip-client-san-verification",
  "initial-election-tick-advance",
  "peer-auto-tls",
  "pre-vote",
  "socket-reuse-address",
  "socket-reuse-port",
  "unsafe-no-fsync",
]);

const TLS_SETTING = /tls|cipher|crl|cert/;

const ALL_NAMES: ReadonlySet<string> = new Set([...IGNORED, ...SWITCH_ONLY, ...Object.keys(UNSUPPORTED)]);

/** Whether the flag exists only in etcd 3. */
export function isEtcd3Flag(name: string): boolean {
  return ALL_NAMES.has(name);
}

/** Whether kvd accepts the flag only with --replace-etcd3. */
export function needsSwitch(name: string): boolean {
  return SWITCH_ONLY.has(name);
}

export function isEtcd3Boolean(name: string): boolean {
  return BOOLEANS.has(name);
}

/**
 * Returns the alternative to an unsupported flag, or null if the flag can be ignored or its value enables
 * nothing.
 */
export function substituteFor(name: string, value: string): string | null {
  if (needsSwitch(name)) return SWITCH_HINT;
  if (value === "") return null;
  if (BOOLEANS.has(name) && boolean.safeParse(value).data === false) return null;
  if (name === "tls-min-version" && value === "TLS1.2") return null;
  if (name === "tls-max-version" && value === "TLS1.3") return null;
  return name === CLIENT_ALLOWED_CN ? NAMES : (UNSUPPORTED[name] ?? null);
}

/**
 * Whether an unsupported flag would change anything in etcd, given the other settings. TLS settings do nothing
 * without TLS, and etcd generates a certificate only for https URLs that have none.
 */
export function hasEffect(name: string, settings: ReadonlyMap<string, string>): boolean {
  if (needsSwitch(name)) return true;
  const matches = (flag: RegExp, value: RegExp): boolean =>
    [...settings].some(([key, text]) => flag.test(key) && value.test(text));
  const usesTls = matches(/-urls$|^initial-cluster$|^gateway$/, /https:/i) || matches(/cert-file$/, /./);
  if (name === "auto-tls")
    return matches(/^listen-(?:client|metrics)-urls$/, /https:/i) && !matches(/^cert-file$/, /./);
  if (name === "peer-auto-tls")
    return matches(/peer-urls$|^initial-cluster$/, /https:/i) && !matches(/^peer-cert-file$/, /./);
  return usesTls || !TLS_SETTING.test(name);
}
