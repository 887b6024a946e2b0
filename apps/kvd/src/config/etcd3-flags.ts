// Flags that etcd 3 added, so that an etcd 3.4 command line also starts kvd. Most tune features that kvd
// lacks and are ignored. Flags that operators rely on for access control prevent startup.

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

const CRL = "kvd does not read CRLs; to revoke a certificate, rotate the CA";
const NAMES = "kvd does not restrict certificates by CN or hostname; use a CA dedicated to this cluster";
const V3_DISCOVERY = "kvd does not support v3 discovery; use --discovery or --initial-cluster";

/** Unsupported flags, each with a hint that names the alternative. */
const UNSUPPORTED: Readonly<Record<string, string>> = {
  "auto-tls": "kvd does not generate certificates; set --cert-file and --key-file",
  "cipher-suites": "set cipher suites through Node.js: NODE_OPTIONS=--tls-cipher-list=LIST",
  "client-cert-allowed-hostname": NAMES,
  "client-crl-file": CRL,
  "discovery-endpoints": V3_DISCOVERY,
  "discovery-srv-name": "kvd does not support SRV name suffixes; use --initial-cluster",
  "discovery-token": V3_DISCOVERY,
  "experimental-enable-v2v3":
    "use --gateway to serve the v2 API from etcd 3, and copy the existing keys with kvctl export and kvctl import",
  "peer-auto-tls": "kvd does not generate certificates; set --peer-cert-file and --peer-key-file",
  "peer-cert-allowed-cn": NAMES,
  "peer-cert-allowed-hostname": NAMES,
  "peer-crl-file": CRL,
  "tls-max-version": "limit the TLS version through Node.js: NODE_OPTIONS=--tls-max-v1.2",
  "tls-min-version": "the minimum TLS version of kvd is always TLS1.2",
};

/** Boolean flags, which do not consume the next argument. */
const BOOLEANS: ReadonlySet<string> = new Set([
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

const ALL_NAMES: ReadonlySet<string> = new Set([...IGNORED, ...Object.keys(UNSUPPORTED)]);

/** Whether the flag exists only in etcd 3. */
export function isEtcd3Flag(name: string): boolean {
  return ALL_NAMES.has(name);
}

export function isEtcd3Boolean(name: string): boolean {
  return BOOLEANS.has(name);
}

/**
 * Returns the alternative to an unsupported flag, or null if the flag can be ignored or its value enables
 * nothing.
 */
export function substituteFor(name: string, value: string): string | null {
  if (value === "") return null;
  if (BOOLEANS.has(name) && boolean.safeParse(value).data === false) return null;
  if (name === "tls-min-version" && value === "TLS1.2") return null;
  if (name === "tls-max-version" && value === "TLS1.3") return null;
  return UNSUPPORTED[name] ?? null;
}

/**
 * Whether an unsupported flag would change anything in etcd, given the other settings. TLS settings do nothing
 * without TLS, and etcd generates a certificate only for https URLs that have none.
 */
export function hasEffect(name: string, settings: ReadonlyMap<string, string>): boolean {
  const matches = (flag: RegExp, value: RegExp): boolean =>
    [...settings].some(([key, text]) => flag.test(key) && value.test(text));
  const usesTls = matches(/-urls$|^initial-cluster$|^gateway$/, /https:/i) || matches(/cert-file$/, /./);
  if (name === "auto-tls")
    return matches(/^listen-(?:client|metrics)-urls$/, /https:/i) && !matches(/^cert-file$/, /./);
  if (name === "peer-auto-tls")
    return matches(/peer-urls$|^initial-cluster$/, /https:/i) && !matches(/^peer-cert-file$/, /./);
  return usesTls || !TLS_SETTING.test(name);
}
