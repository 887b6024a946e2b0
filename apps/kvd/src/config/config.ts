// Builds the process configuration from flags. The checks run in etcd's order, so that a command line with
// two errors reports the same one as etcd.

import { UrlError } from "@kv/server";
import { parseInitialCluster } from "@kv/server/internal/member";
import { initialLevelOf, selectedLevel, type SelectedLevel } from "@kv/server/internal";
import type { Logger, ServerConfig } from "@kv/server";
import { KvdError, verifyError } from "../errors.ts";
import { autoTlsWarnings } from "./auto-tls-config.ts";
import { quote } from "./flag-set.ts";
import type { FlagSet } from "./flag-set.ts";
import { SWITCH_HINT } from "./etcd3-flags.ts";
import { urlList } from "./flag-values.ts";
import { ETCD3_DEFAULTS, FLAGS } from "./flags.ts";
import { gatewayOf } from "./gateway-config.ts";
import type { GatewayConfig } from "./gateway-config.ts";
import { modeWarnings } from "./mode-flags.ts";
import { checkSwitch, dataDirOf, etcd3Value, switchWarnings, watchProgressMsOf } from "./replace-etcd3.ts";
import { restrictionWarnings } from "./restrictions-config.ts";
import { certAuthErrorOf, clientCertUserOf, missingCertAuthOf, tlsFilesOf } from "./tls-config.ts";
import type {
  ConfigWarning,
  ConsoleMode,
  EngineName,
  FlagPrefix,
  TlsFiles,
  UpstreamTimeouts,
} from "./types.ts";

export interface DiscoveryConfig {
  /** The discovery URL, or "" if discovery is not used. */
  readonly url: string;
  /** The HTTP proxy for requests to the service, or "" for none. */
  readonly proxy: string;
  /** The action to take if the cluster is full. */
  readonly fallback: "exit" | "proxy";
}

/** Settings for proxy mode. Durations are in milliseconds. */
export interface ProxyConfig {
  /**
   * With `off`, the process still runs as an `on` proxy if its data directory belongs to a proxy or the
   * discovered cluster is full.
   */
  readonly mode: "off" | "readonly" | "on";
  readonly failureWaitMs: number;
  readonly refreshIntervalMs: number;
  readonly timeouts: UpstreamTimeouts;
}

/** The validated, frozen configuration of the process. */
export interface KvdConfig {
  readonly server: ServerConfig;
  readonly listenPeerUrls: readonly string[];
  readonly listenClientUrls: readonly string[];
  /** Listeners that serve only probes and metrics. */
  readonly listenMetricsUrls: readonly string[];
  /** The file that holds a new root password, or "" for none. */
  readonly rootPasswordFile: string;
  /** Origins allowed by CORS. */
  readonly cors: readonly string[];
  /** Host header values accepted without TLS, or `*`. An empty list restricts only loopback listeners. */
  readonly hostWhitelist: readonly string[];
  readonly ui: ConsoleMode;
  readonly consulApi: boolean;
  readonly watchProgressMs?: number | undefined;
  readonly clientTls: TlsFiles;
  /** Whether a client certificate's CN names the user. With `etcd3`, only etcd's settings say so. */
  readonly clientCertUser: boolean | "etcd3";
  /** The audit log's file, `-` for stdout or "" for none, and the key prefixes that limit it. */
  readonly auditLog: { readonly path: string; readonly prefixes: readonly string[] };
  readonly peerTls: TlsFiles;
  /** Why a port must not open, or null. Only a member has a peer port, and the data directory selects the role. */
  readonly certAuthErrors: { readonly client: string | null; readonly peer: string | null };
  readonly httpEngine: EngineName;
  readonly discovery: DiscoveryConfig;
  /** The domain whose SRV records list the members, or "" if SRV discovery is not used. */
  readonly discoverySrv: string;
  readonly proxy: ProxyConfig;
  /** null unless the process runs as a gateway. */
  readonly gateway: GatewayConfig | null;
  /** True if the data directory was derived from the member name. */
  readonly isDefaultDataDir: boolean;
  /** True if --initial-cluster, --discovery or --discovery-srv is set. */
  readonly isClusterNamed: boolean;
  /** Warnings about ineffective or suspicious flags, for the caller to log. */
  readonly warnings: readonly ConfigWarning[];
  /** Further warnings to log if the process runs as a proxy. */
  readonly proxyWarnings: readonly ConfigWarning[];
}

/** The address flags of etcd 0.4, by the URL flag that replaced them. */
const ADDRESS_FLAGS = {
  "listen-peer-urls": "peer-bind-addr",
  "initial-advertise-peer-urls": "peer-addr",
  "listen-client-urls": "bind-addr",
  "advertise-client-urls": "addr",
} as const;

const BOOTSTRAP_FLAGS = ["initial-cluster", "discovery", "discovery-srv"] as const;
const V3_WARNING: ConfigWarning = {
  message: "flag ignored: the feature level decides whether kvd serves the v3 API",
  code: "flag-ignored",
  flag: "--experimental-v3demo",
};
const ELECTION_MAX_MS = 50_000;
const ELECTION_HEARTBEATS_MIN = 5;
const DEFAULT_SNAPSHOT_COUNT = 10_000;

/**
 * Validates the flags against each other and builds the configuration.
 *
 * @throws {KvdError} `E_VERIFY` for conflicting flags, `E_UNSUPPORTED` for features that kvd lacks.
 */
export function configFrom(flags: FlagSet): KvdConfig {
  flags.checkUnsupported();
  checkSwitch(flags);
  const replaceEtcd3 = flags.get("replace-etcd3");
  // etcd 3 does not count empty values.
  if (
    BOOTSTRAP_FLAGS.filter((name) => flags.isSet(name) && !(replaceEtcd3 && flags.get(name) === "")).length >
    1
  ) {
    throw verifyError(
      'multiple discovery or bootstrap flags are set. Choose one of "initial-cluster", "discovery" or "discovery-srv"' +
        flags.locate(BOOTSTRAP_FLAGS),
    );
  }
  defaultBindAddress(flags, "peer-");
  defaultBindAddress(flags, "");
  const listenPeerUrls = urlsOf(flags, "listen-peer-urls", "peer-");
  const initialAdvertisePeerUrls = urlsOf(flags, "initial-advertise-peer-urls", "peer-");
  const listenClientUrls = [
    ...urlsOf(flags, "listen-client-urls", ""),
    ...(etcd3Value(flags, "listen-client-http-urls", urlList) ?? []),
  ];
  const advertiseClientUrls = urlsOf(flags, "advertise-client-urls", "");

  const mayAdvertiseDefault = mayBecomeProxy(flags) || (replaceEtcd3 && flags.get("config-file") !== "");
  if (!mayAdvertiseDefault && flags.isSet("listen-client-urls") && !flags.isSet("advertise-client-urls")) {
    throw new KvdError(
      "E_VERIFY",
      `-advertise-client-urls is required when -listen-client-urls is set explicitly${flags.locate(["listen-client-urls"])}`,
      {
        hint: "When listening on specific address(es), this etcd process must advertise accessible url(s) to each connected client.",
      },
    );
  }
  checkElection(flags);
  const initialCluster = initialClusterOf(flags, initialAdvertisePeerUrls);
  if (!replaceEtcd3) assertSupported(flags);
  const featureLevel = levelOf(flags, "feature-level");
  const initialFeatureLevel = levelOf(flags, "initial-feature-level");
  const etcd3Peers = flags.get("etcd3-peers");
  if (flags.get("initial-cluster-state") === "auto")
    checkAuto(flags, initialLevelOf({ featureLevel, initialFeatureLevel, etcd3Peers, replaceEtcd3 }));

  const name = flags.get("name");
  const missingCertAuth = missingCertAuthOf(flags, { "": listenClientUrls, "peer-": listenPeerUrls });
  const clientTls = tlsFilesOf(flags, "", listenClientUrls);
  const peerTls = tlsFilesOf(flags, "peer-", listenPeerUrls);
  const server: ServerConfig = Object.freeze({
    name,
    dataDir: dataDirOf(flags),
    walDir: flags.get("wal-dir") || null,
    snapshotCount: flags.get("snapshot-count") || DEFAULT_SNAPSHOT_COUNT,
    heartbeatMs: flags.get("heartbeat-interval"),
    electionMs: flags.get("election-timeout"),
    maxSnapshots: flags.get("max-snapshots"),
    keepsHistory: !flags.isSet("max-snapshots"),
    maxWals: flags.get("max-wals"),
    keepsWalHistory: !flags.isSet("max-wals"),
    watchHistoryBytes: flags.get("watch-history-bytes"),
    raisesWatchHistory: !flags.isSet("watch-history-bytes"),
    maxTxnOps: flags.get("max-txn-ops"),
    maxRequestBytes: flags.get("max-request-bytes"),
    initialCluster,
    initialClusterState: flags.isSet("initial-cluster-state")
      ? flags.get("initial-cluster-state")
      : undefined,
    // With discovery, IDs derive from the discovery URL instead of the cluster token.
    initialClusterToken: flags.get("discovery") || flags.get("initial-cluster-token"),
    initialAdvertisePeerUrls,
    advertiseClientUrls,
    strictReconfigCheck: flags.get("strict-reconfig-check"),
    strictRemovalCheck: flags.get("strict-reconfig-check") || !flags.isSet("strict-reconfig-check"),
    verifyIntervalMs: flags.get("verify-interval"),
    forceNewCluster: flags.get("force-new-cluster"),
    takeOverV3Data: flags.get("take-over-v3-data"),
    ...(replaceEtcd3 && { replaceEtcd3 }),
    ...(replaceEtcd3 && flags.isSet("enable-v2") && { enableV2: flags.get("enable-v2") }),
    ...(missingCertAuth !== "" && { missingCertAuth }),
    etcd3Peers,
    featureLevel,
    initialFeatureLevel,
  });
  return Object.freeze({
    server,
    listenPeerUrls,
    listenClientUrls,
    listenMetricsUrls: flags.get("listen-metrics-urls"),
    rootPasswordFile: flags.get("root-password-file"),
    cors: flags.get("cors"),
    hostWhitelist: flags.get("host-whitelist"),
    ui: flags.get("ui"),
    consulApi: flags.get("consul-api"),
    watchProgressMs: watchProgressMsOf(flags),
    clientTls,
    clientCertUser: clientCertUserOf(flags, listenClientUrls),
    auditLog: auditLogOf(flags),
    peerTls,
    certAuthErrors: {
      client: certAuthErrorOf(flags, "", listenClientUrls),
      peer: certAuthErrorOf(flags, "peer-", listenPeerUrls),
    },
    httpEngine: flags.get("http-engine"),
    discovery: {
      url: flags.get("discovery"),
      proxy: flags.get("discovery-proxy"),
      fallback: flags.get("discovery-fallback"),
    },
    discoverySrv: flags.get("discovery-srv"),
    proxy: {
      mode: flags.get("proxy"),
      failureWaitMs: flags.get("proxy-failure-wait"),
      refreshIntervalMs: flags.get("proxy-refresh-interval"),
      timeouts: {
        dialMs: flags.get("proxy-dial-timeout"),
        writeMs: flags.get("proxy-write-timeout"),
        readMs: flags.get("proxy-read-timeout"),
      },
    },
    gateway: gatewayOf(flags),
    isDefaultDataDir: flags.get("data-dir") === "",
    isClusterNamed: BOOTSTRAP_FLAGS.some((flag) => flags.isSet(flag)),
    proxyWarnings: modeWarnings(flags, "proxy"),
    warnings: [
      ...flags.warnings,
      ...switchWarnings(flags),
      ...autoTlsWarnings(flags),
      ...restrictionWarnings(flags, "", clientTls, listenClientUrls),
      ...restrictionWarnings(flags, "peer-", peerTls, listenPeerUrls),
      ...(flags.get("experimental-v3demo") ? [V3_WARNING] : []),
      ...(flags.get("gateway").length > 0 ? modeWarnings(flags, "gateway") : []),
      ...originWarnings(flags.get("cors")),
    ],
  });
}

/**
 * Warns about origins without a scheme. They match no request, and nothing else in the log would explain why.
 */
function originWarnings(origins: readonly string[]): readonly ConfigWarning[] {
  return origins
    .filter((origin) => !["*", "null"].includes(origin) && !/^[a-z][a-z0-9+.-]*:\/\//i.test(origin))
    .map((value) => ({
      message: "CORS origin has no scheme and matches no request; add http:// or https://",
      code: "cors-origin-without-scheme",
      flag: "--cors",
      value,
    }));
}

function auditLogOf(flags: FlagSet): KvdConfig["auditLog"] {
  const [path, prefixes] = [flags.get("audit-log"), flags.get("audit-log-prefixes")];
  if (path === "" && prefixes.length > 0)
    throw verifyError(`--audit-log-prefixes requires --audit-log${flags.locate(["audit-log-prefixes"])}`);
  return { path, prefixes };
}

/**
 * Warns about ignored flags, and rejects the settings that need the users' records, which a proxy lacks. The data
 * directory or discovery can select proxy mode, so `configFrom` cannot check this.
 *
 * @throws {KvdError} `E_VERIFY`
 */
export function checkProxyConfig(
  { auditLog, clientCertUser, proxyWarnings, server }: KvdConfig,
  logger: Logger,
): void {
  for (const { message, ...fields } of proxyWarnings) logger.warn(message, fields);
  if (server.replaceEtcd3)
    throw verifyError("--replace-etcd3 cannot be used in proxy mode; set it on the members");
  if (auditLog.path === "" && !clientCertUser) return;
  const flag = clientCertUser ? "--client-cert-user" : "--audit-log";
  throw verifyError(`${flag} cannot be used in proxy mode; set it on the members`);
}

/**
 * Checks that --initial-cluster can be parsed. etcd does this on every start, after inspecting the data
 * directory.
 *
 * @throws {KvdError} `E_CLUSTER`
 */
export function checkInitialCluster(initialCluster: string): void {
  try {
    parseInitialCluster(initialCluster);
  } catch (error) {
    if (!(error instanceof UrlError)) throw error;
    const nameless = initialCluster.split(",").find((one) => one.trim() !== "" && !one.includes("="));
    const hint = nameless === undefined ? "" : `(${quote(nameless)} is not of the form name=URL)`;
    throw new KvdError("E_CLUSTER", `error setting up initial cluster: ${error.message}${hint}`, {
      cause: error,
      fields: { code: "initial-cluster-invalid" },
    });
  }
}

/** If `addr` is set without `bind-addr`, binds its port on all interfaces. */
function defaultBindAddress(flags: FlagSet, prefix: FlagPrefix): void {
  if (!flags.isSet(`${prefix}addr`) || flags.isSet(`${prefix}bind-addr`)) return;
  const given = flags.get(`${prefix}addr`);
  flags.set(`${prefix}bind-addr`, `[::]${given.slice(given.lastIndexOf(":"))}`);
}

/** Reads a URL flag or its etcd 0.4 equivalent, which uses https if a certificate or key file is set. */
function urlsOf(flags: FlagSet, name: keyof typeof ADDRESS_FLAGS, prefix: FlagPrefix): readonly string[] {
  const address = ADDRESS_FLAGS[name];
  if (!flags.isSet(address)) return flags.get(name);
  if (flags.isSet(name))
    throw verifyError(`Set only one of flags -${name} and -${address}${flags.locate([name, address])}`);
  const isHttps = flags.get(`${prefix}cert-file`) !== "" || flags.get(`${prefix}key-file`) !== "";
  return [`${isHttps ? "https" : "http"}://${flags.get(address)}`];
}

function mayBecomeProxy(flags: FlagSet): boolean {
  if (flags.get("proxy") !== "off") return true;
  return flags.isSet("discovery") && flags.get("discovery-fallback") === "proxy";
}

function levelOf(flags: FlagSet, name: "feature-level" | "initial-feature-level"): SelectedLevel | undefined {
  if (!flags.isSet(name)) return undefined;
  const level = selectedLevel(Number(flags.get(name)));
  if (level > 0 && flags.get("etcd3-peers"))
    throw verifyError(`--${name}=${flags.get(name)} cannot be combined with --etcd3-peers`);
  return level;
}

function checkAuto(flags: FlagSet, initialLevel: number): void {
  const where = flags.locate(["initial-cluster-state"]);
  const conflicting =
    flags.get("proxy") === "off"
      ? (["discovery", "discovery-srv"] as const).find((name) => flags.get(name) !== "")
      : "proxy";
  if (conflicting !== undefined)
    throw verifyError(`--initial-cluster-state=auto cannot be combined with --${conflicting}${where}`);
  if (initialLevel === 0)
    throw verifyError(`--initial-cluster-state=auto cannot be used at feature level 0${where}`);
}

function checkElection(flags: FlagSet): void {
  const heartbeatMs = flags.get("heartbeat-interval");
  const electionMs = flags.get("election-timeout");
  const where = flags.locate(["election-timeout", "heartbeat-interval"]);
  if (ELECTION_HEARTBEATS_MIN * heartbeatMs > electionMs) {
    throw verifyError(
      `-election-timeout[${electionMs}ms] should be at least as 5 times as -heartbeat-interval[${heartbeatMs}ms]${where}`,
    );
  }
  if (electionMs > ELECTION_MAX_MS) {
    throw verifyError(
      `-election-timeout[${electionMs}ms] is too long, and should be set less than 50000ms${where}`,
    );
  }
}

/**
 * Returns the initial cluster. The default value takes the member's name; with discovery it lists only this
 * member. A configuration file gets etcd 3's default, which is this member at its advertised URLs.
 */
function initialClusterOf(flags: FlagSet, advertised: readonly string[]): string {
  const given = flags.get("initial-cluster");
  const name = flags.get("name") || "default";
  const isFileDefault = flags.get("config-file") !== "" && !flags.isSet("initial-cluster");
  const isEtcd3Default = flags.get("replace-etcd3") && given === ETCD3_DEFAULTS["initial-cluster"];
  if (flags.get("discovery") !== "" || isFileDefault || isEtcd3Default)
    return advertised.map((url) => `${name}=${url}`).join(",");
  return given === FLAGS["initial-cluster"].initial ? given.replaceAll("default=", `${name}=`) : given;
}

/** Rejects flags that kvd recognizes but does not implement. Ignoring them would mislead the operator. */
function assertSupported(flags: FlagSet): void {
  if (!flags.get("enable-pprof") && flags.get("enable-v2")) return;
  const flag = flags.get("enable-pprof") ? "--enable-pprof" : "--enable-v2=false";
  throw new KvdError(
    "E_UNSUPPORTED",
    `${flag} is not supported by this version of kvd${flags.locate(["enable-v2"])}`,
    {
      fields: { code: "unsupported-setting", ...(!flags.get("enable-v2") && { hint: SWITCH_HINT }) },
    },
  );
}
