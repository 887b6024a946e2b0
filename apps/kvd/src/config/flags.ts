// The flag table, which includes every flag of etcd 2.3.8. It drives command-line parsing (flag-set.ts),
// environment variables (environment.ts), the configuration file (config-file.ts) and the help text
// (help.ts).

import { FEATURE_LEVELS } from "@kv/server/internal";
import type { z } from "zod";
import {
  boolean,
  duration,
  hostNames,
  integer,
  optionalUrlList,
  ipAddress,
  keyPrefixes,
  memberCount,
  origins,
  positive,
  text,
  unsigned,
  urlList,
  word,
} from "./flag-values.ts";

/** The definition of a flag: its parser, default and help text. */
interface Flag<Value> {
  readonly section: string;
  readonly schema: z.ZodType<Value, string>;
  /** The default in command-line syntax. "" need not satisfy the schema. */
  readonly initial: string;
  /** A boolean flag does not consume the next argument. */
  readonly isBoolean: boolean;
  readonly description: string;
}

const DEFAULT_PEER_URLS = "http://localhost:2380,http://localhost:7001";
const DEFAULT_CLIENT_URLS = "http://localhost:2379,http://localhost:4001";

const member = inSection("member");
const clustering = inSection("clustering");
const proxy = inSection("proxy");
const gateway = inSection("gateway");
const security = inSection("security");
const logging = inSection("logging");
const unsafe = inSection("unsafe");
const general = inSection("general");
const compatibility = inSection("compatibility");
const deprecated = inSection("deprecated");
const ignored = inSection("ignored");

const TABLE = {
  name: member(text, "default", "member name, as used in --initial-cluster"),
  "data-dir": member(text, "", "path to the data directory; <name>.etcd if empty"),
  "wal-dir": member(text, "", "path to a dedicated WAL directory; inside --data-dir if empty"),
  "snapshot-count": member(
    unsigned,
    "10000",
    "number of applied entries between snapshots; more if the store is large, fewer if memory is short",
  ),
  "heartbeat-interval": member(positive, "100", "interval between leader heartbeats, in milliseconds"),
  "election-timeout": member(
    unsigned,
    "1000",
    "election timeout in milliseconds, from 5 heartbeat intervals to 50000; use the same value on all members",
  ),
  "listen-peer-urls": member(
    urlList,
    DEFAULT_PEER_URLS,
    "comma-separated URLs to listen on for peer traffic",
  ),
  "listen-client-urls": member(
    urlList,
    DEFAULT_CLIENT_URLS,
    "comma-separated URLs to listen on for client traffic",
  ),
  "listen-metrics-urls": member(
    optionalUrlList,
    "",
    "comma-separated URLs that serve only /metrics, /health, /livez and /readyz",
  ),
  "max-snapshots": member(
    unsigned,
    "5",
    "number of snapshot files to retain; 0 retains all; if unset, feature levels above 0 also retain one per WAL file, up to 256 MB",
  ),
  "max-wals": member(
    unsigned,
    "5",
    "number of WAL files to retain; 0 retains all; if unset, feature levels above 0 retain at least 320 MB",
  ),
  "watch-history-bytes": member(
    unsigned,
    "33554432",
    "memory for the events from which /kv/watch can resume; if unset, 64 MiB above feature level 0; the memory budget may lower it",
  ),
  "max-txn-ops": member(
    unsigned,
    "128",
    "operations in a v3 transaction; at most 16384, or fewer if a member has little memory",
  ),
  "max-request-bytes": member(
    unsigned,
    "1572864",
    "size of a v3 request; at most 33554432, or less if a member has little memory",
  ),
  "http-engine": member(
    word(["kv", "node"]),
    "kv",
    "HTTP server implementation: kv (built in) or node (node:http)",
  ),
  cors: member(origins, "", "comma-separated origins allowed by CORS; * allows all"),
  "host-whitelist": member(
    hostNames,
    "",
    "comma-separated Host names accepted without TLS, or *; if empty, only loopback listeners reject unknown names",
  ),
  ui: member(word(["on", "read-only", "off"]), "on", "web console at /ui/: on, read-only or off"),
  "consul-api": member(boolean, "false", "serve Consul's GET /v1/kv/KEY, read-only"),

  "initial-advertise-peer-urls": clustering(
    urlList,
    DEFAULT_PEER_URLS,
    "comma-separated peer URLs to advertise to the other members",
  ),
  "initial-cluster": clustering(
    text,
    "default=http://localhost:2380,default=http://localhost:7001",
    "members to bootstrap the cluster with, as comma-separated name=URL pairs; if unset, --name replaces default",
  ),
  "initial-cluster-state": clustering(
    word(["new", "existing", "auto"]),
    "new",
    "new (bootstrap), existing (join) or auto (bootstrap, join or replace); if unset, new waits for all members",
  ),
  "initial-cluster-token": clustering(
    text,
    "etcd-cluster",
    "bootstrap token; clusters with different tokens get different IDs",
  ),
  "advertise-client-urls": clustering(
    urlList,
    DEFAULT_CLIENT_URLS,
    "comma-separated client URLs to advertise to clients",
  ),
  discovery: clustering(text, "", "discovery URL used to bootstrap the cluster"),
  "discovery-fallback": clustering(
    word(["exit", "proxy"]),
    "proxy",
    "action if the discovered cluster is full: exit or proxy",
  ),
  "discovery-proxy": clustering(text, "", "HTTP proxy for requests to the discovery service"),
  "discovery-srv": clustering(text, "", "DNS domain whose SRV records are used to bootstrap the cluster"),
  "feature-level": clustering(
    word(FEATURE_LEVELS.map(String)),
    "0",
    "3 or 4 permanently raises existing data; 1 and 2 mean 3; 0 creates a cluster at level 0; if unset, existing data keeps its level",
  ),
  "initial-feature-level": clustering(
    word(FEATURE_LEVELS.map(String)),
    "4",
    "feature level of a new cluster; 0 is compatible with etcd 2; 1 to 3 mean 4; if unset, it follows --feature-level",
  ),
  "replace-etcd3": clustering(
    boolean,
    "false",
    "take over etcd 3's data, and give the settings etcd 3's meaning; the data directory records this",
  ),
  "strict-reconfig-check": clustering(
    boolean,
    "false",
    "reject membership changes that would cause quorum loss; if unset, only above feature level 0",
  ),
  "verify-interval": clustering(
    duration,
    "24h",
    "how often the leader compares the members' state hashes, such as 30m; 0 turns this off",
  ),

  proxy: proxy(word(["off", "readonly", "on"]), "off", "proxy mode: off, readonly or on"),
  "proxy-failure-wait": proxy(
    unsigned,
    "5000",
    "time before a failed endpoint is tried again, in milliseconds",
  ),
  "proxy-refresh-interval": proxy(
    unsigned,
    "30000",
    "interval between refreshes of the endpoint list, in milliseconds",
  ),
  "proxy-dial-timeout": proxy(
    unsigned,
    "1000",
    "timeout for connecting to a member, in milliseconds; 0 disables it",
  ),
  "proxy-write-timeout": proxy(
    unsigned,
    "5000",
    "timeout for sending a request, in milliseconds; 0 disables it",
  ),
  "proxy-read-timeout": proxy(
    unsigned,
    "0",
    "timeout for reading a response, in milliseconds; 0 disables it",
  ),

  gateway: gateway(
    optionalUrlList,
    "",
    "run as a gateway that serves the v2 API from the etcd 3 cluster at these comma-separated client URLs",
  ),
  "gateway-prefix": gateway(text, "", "serve only v3 keys with this prefix; all keys if empty"),
  "gateway-trusted-ca-file": gateway(
    text,
    "",
    "path to the CA bundle that verifies etcd's server certificates",
  ),
  "gateway-cert-file": gateway(
    text,
    "",
    "path to the client certificate for etcd; with authentication enabled, its CN is the v3 user",
  ),
  "gateway-key-file": gateway(text, "", "path to the private key for --gateway-cert-file"),
  "gateway-user": gateway(text, "", "v3 user to authenticate as; requires --gateway-password-file"),
  "gateway-password-file": gateway(text, "", "path to a file that contains the password of --gateway-user"),

  "cert-file": security(text, "", "path to the TLS certificate for https client URLs"),
  "key-file": security(text, "", "path to the private key for --cert-file"),
  "client-cert-auth": security(
    boolean,
    "false",
    "require client certificates (mTLS); set it to true or false if --trusted-ca-file is set",
  ),
  "client-cert-user": security(
    boolean,
    "false",
    "authenticate a request without a password as the user in its client certificate's CN; requires mTLS",
  ),
  "trusted-ca-file": security(text, "", "path to the CA bundle that verifies client certificates"),
  "ca-file": security(text, "", "deprecated: equivalent to --trusted-ca-file with --client-cert-auth"),
  "peer-cert-file": security(
    text,
    "",
    "path to the TLS certificate for incoming and outgoing peer connections",
  ),
  "peer-key-file": security(text, "", "path to the private key for --peer-cert-file"),
  "peer-client-cert-auth": security(
    boolean,
    "false",
    "require peer certificates (mTLS); set it to true or false if --peer-trusted-ca-file is set",
  ),
  "peer-trusted-ca-file": security(text, "", "path to the CA bundle that verifies peer certificates"),
  "peer-ca-file": security(
    text,
    "",
    "deprecated: equivalent to --peer-trusted-ca-file with --peer-client-cert-auth",
  ),

  debug: logging(boolean, "false", "set the log level to DEBUG"),
  "log-package-levels": logging(
    text,
    "",
    "comma-separated package=LEVEL pairs; LEVEL is CRITICAL, ERROR, WARNING, NOTICE, INFO, DEBUG or TRACE",
  ),
  "log-format": logging(
    // etcd 3 calls its text format `console`.
    text.transform((format) => (format === "console" ? "etcd" : format)).pipe(word(["etcd", "json"])),
    "etcd",
    "log format: etcd (text) or json (one object per line)",
  ),
  "audit-log": logging(
    text,
    "",
    "append a JSON line for each write, denial and administrative action to this file; - for stdout",
  ),
  "audit-log-prefixes": logging(
    keyPrefixes,
    "",
    "comma-separated key prefixes whose writes --audit-log records; all keys if empty",
  ),

  "force-new-cluster": unsafe(
    boolean,
    "false",
    "create a single-member cluster from an existing data directory",
  ),
  "take-over-v3-data": unsafe(
    boolean,
    "false",
    "serve the v2 keys of a data directory written by etcd 3; v3 data is kept but not served",
  ),
  "etcd3-peers": unsafe(
    boolean,
    "false",
    "run alongside etcd 3.4 members during a rolling migration; v2 data only",
  ),
  "root-password-file": unsafe(text, "", "reset the password of the root user to the contents of this file"),
  dev: general(
    memberCount,
    "false",
    "run a temporary member for development; --dev=3 runs a cluster of three",
  ),
  "config-file": general(
    text,
    "",
    "path to a YAML configuration file in etcd's format; other flags and variables are then ignored",
  ),
  "check-config": general(boolean, "false", "validate the settings and certificates, then exit"),
  "enable-pprof": general(boolean, "false", "not supported"),
  version: general(boolean, "false", "print the version and exit"),

  "experimental-v3demo": ignored(boolean, "false", "has no effect; it belongs to etcd 2.3's preview of v3"),
  "experimental-gRPC-addr": ignored(
    text,
    "127.0.0.1:2378",
    "has no effect; it belongs to etcd 2.3's preview of v3",
  ),
  "experimental-auto-compaction-retention": ignored(
    integer,
    "0",
    "has no effect; it belongs to etcd 2.3's preview of v3",
  ),

  addr: deprecated(ipAddress, "", "IP:port form of --advertise-client-urls"),
  "bind-addr": deprecated(ipAddress, "", "IP:port form of --listen-client-urls"),
  "peer-addr": deprecated(ipAddress, "", "IP:port form of --initial-advertise-peer-urls"),
  "peer-bind-addr": deprecated(ipAddress, "", "IP:port form of --listen-peer-urls"),

  "enable-v2": compatibility(
    boolean,
    "true",
    "whether --replace-etcd3 takes over etcd's v2 keys; the v2 API is always enabled",
  ),
} as const;

/** The name of a flag, without dashes. */
export type FlagName = keyof typeof TABLE;

type FlagValues = {
  readonly [Name in FlagName]: (typeof TABLE)[Name] extends Flag<infer Value> ? Value : never;
};

/** The parsed type of a flag. */
export type FlagValue<Name extends FlagName> = FlagValues[Name];

/** All flags by name, typed by their values. */
export const FLAGS: { readonly [Name in FlagName]: Flag<FlagValues[Name]> } = TABLE;

/** The defaults that --replace-etcd3 changes. */
export const ETCD3_DEFAULTS: Readonly<Partial<Record<FlagName, string>>> = {
  "listen-client-urls": "http://localhost:2379",
  "advertise-client-urls": "http://localhost:2379",
  "listen-peer-urls": "http://localhost:2380",
  "initial-advertise-peer-urls": "http://localhost:2380",
  "initial-cluster": "default=http://localhost:2380",
  "strict-reconfig-check": "true",
};

/** The flags that help, the man page and completion list. `--enable-pprof` only prevents the start. */
export const DOCUMENTED_FLAGS: readonly (readonly [name: string, flag: Flag<unknown>])[] = Object.entries(
  FLAGS,
).filter(([name]) => name !== "enable-pprof");

/** Flags that select what kvd does. A variable must not trigger them by accident. */
export const COMMAND_FLAGS: readonly string[] = ["dev", "check-config"] satisfies FlagName[];

/** The flags that a configuration file can set. */
export const SETTING_NAMES: readonly string[] = Object.keys(FLAGS).filter(
  (name) => ![...COMMAND_FLAGS, "config-file", "version"].includes(name),
);

/** etcd 0.4 flags that are accepted and ignored. */
export const IGNORED_FLAGS: ReadonlySet<string> = new Set([
  "cluster-active-size",
  "cluster-remove-delay",
  "cluster-sync-interval",
  "config",
  "force",
  "max-result-buffer",
  "max-retry-attempts",
  "peer-heartbeat-interval",
  "peer-election-timeout",
  "retry-interval",
  "snapshot",
  "v",
  "vv",
]);

/** etcd 0.4 flags that prevent startup. */
export const REMOVED_FLAGS: ReadonlySet<string> = new Set(["peers", "peers-file"]);

/** Whether the name is in the flag table. */
export function isFlag(name: string): name is FlagName {
  return Object.hasOwn(FLAGS, name);
}

function inSection(section: string) {
  return <Value>(schema: z.ZodType<Value, string>, initial: string, description: string): Flag<Value> => ({
    section,
    schema,
    initial,
    isBoolean: Object.is(schema, boolean) || Object.is(schema, memberCount),
    description,
  });
}
