// The flags that etcd 3 has and etcd 2.3 had not, so that a command line of etcd 3.4 starts kvd too. Most of them
// tune what kvd does not have; those that an operator counts on, for access or for monitoring, stop the start.

const WITHOUT_EFFECT = [
  "auth-token",
  "auth-token-ttl",
  "auto-compaction-mode",
  "auto-compaction-retention",
  "backend-batch-interval",
  "backend-batch-limit",
  "bcrypt-cost",
  "enable-grpc-gateway",
  "experimental-backend-bbolt-freelist-type",
  "experimental-compaction-batch-limit",
  "experimental-corrupt-check-time",
  "experimental-enable-lease-checkpoint",
  "experimental-enable-lease-checkpoint-persist",
  "experimental-initial-corrupt-check",
  "experimental-peer-skip-client-san-verification",
  "experimental-warning-apply-duration",
  "experimental-watch-progress-notify-interval",
  "grpc-keepalive-interval",
  "grpc-keepalive-min-time",
  "grpc-keepalive-timeout",
  "initial-election-tick-advance",
  "log-level",
  "log-output",
  "log-outputs",
  "logger",
  "max-concurrent-streams",
  "max-request-bytes",
  "max-txn-ops",
  "metrics",
  "pre-vote",
  "quota-backend-bytes",
  "unsafe-no-fsync",
];

const CRL = "kvd reads no revocation lists; let an authority of its own sign the certificates that may stay";
const NAMES = "kvd does not look at names in certificates; use an authority that signs for this cluster only";

/** With what to use in their place. */
const REFUSED: Readonly<Record<string, string>> = {
  "auto-tls": "kvd makes no certificates; name yours with --cert-file and --key-file",
  "cipher-suites": "kvd takes them from Node.js: NODE_OPTIONS=--tls-cipher-list=…",
  "client-cert-allowed-hostname": NAMES,
  "client-crl-file": CRL,
  "config-file": "kvd reads no such file; give flags or ETCD_ variables",
  "discovery-srv-name": "kvd looks for service names without a suffix; use --initial-cluster",
  "experimental-enable-v2v3":
    "use --gateway to serve the v2 API from the keys of an etcd 3, and copy the keys that etcd has served so: kvctl export and import",
  "listen-metrics-urls":
    "/metrics and /health are at the client URLs. A further one in --listen-client-urls serves the keys as well, with http to whoever reaches it: let that be http://127.0.0.1:PORT",
  "peer-auto-tls": "kvd makes no certificates; name yours with --peer-cert-file and --peer-key-file",
  "peer-cert-allowed-cn": NAMES,
  "peer-cert-allowed-hostname": NAMES,
  "peer-crl-file": CRL,
};

/** Those that stand alone on the command line. */
const BOOLEANS: ReadonlySet<string> = new Set([
  "auto-tls",
  "enable-grpc-gateway",
  "experimental-enable-lease-checkpoint",
  "experimental-enable-lease-checkpoint-persist",
  "experimental-initial-corrupt-check",
  "experimental-peer-skip-client-san-verification",
  "initial-election-tick-advance",
  "peer-auto-tls",
  "pre-vote",
  "unsafe-no-fsync",
]);

const NAMES_OF_ALL: ReadonlySet<string> = new Set([...WITHOUT_EFFECT, ...Object.keys(REFUSED)]);

/** Whether only etcd 3 has a flag of this name. */
export function isFlagOfEtcd3(name: string): boolean {
  return NAMES_OF_ALL.has(name);
}

/** Whether such a flag stands alone on the command line. */
export function isBooleanOfEtcd3(name: string): boolean {
  return BOOLEANS.has(name);
}

/** What to use in place of a flag that stops the start, or null. One that switches nothing on does not stop it. */
export function substituteFor(name: string, value: string): string | null {
  if (value === "" || value === "false") return null;
  return REFUSED[name] ?? null;
}
