// Defines and parses the global flags and their environment variables.

import { resolve } from "node:path";
import { usageError } from "./flags.ts";
import type { Flag, FlagValues } from "./flags.ts";
import type { OutputFormat } from "../io/print.ts";

export interface ProxySettings {
  readonly HTTP_PROXY?: string;
  readonly HTTPS_PROXY?: string;
  readonly NO_PROXY: string;
}

/** The settings that etcdctl 3 names differently. Each is null if unset. */
interface Identity {
  /** Paths of the TLS files. */
  readonly certFile: string | null;
  readonly keyFile: string | null;
  readonly caFile: string | null;
  /** `user` or `user:password`. */
  readonly username: string | null;
}

export interface GlobalOptions extends Identity {
  readonly endpoints: readonly string[];
  /** Whether any TLS setting is present. An endpoint without a scheme then means https. */
  readonly usesTls: boolean;
  /** The domain whose SRV records replace `endpoints`, or null. */
  readonly discoverySrv: string | null;
  /** Whether to replace the endpoints with the members' advertised URLs before the first request. */
  readonly sync: boolean;
  readonly output: OutputFormat;
  /** Whether to print a table, for commands that support it. */
  readonly table: boolean;
  readonly debug: boolean;
  /** Whether a missing password may be read from a pipe. With ETCDCTL_USER, the pipe belongs to the command. */
  readonly mayPipePassword: boolean;
  /** The password to use if `username` contains none, or null if unset. */
  readonly password: string | null;
  /** The path of a password file, which takes precedence over `password`, or null if unset. */
  readonly passwordFile: string | null;
  /** Proxy settings in the form that Node.js's HTTP agent expects, or null if no proxy is set. */
  readonly proxy: ProxySettings | null;
  /** The timeout for each request, until the response headers arrive. */
  readonly timeoutMs: number;
  /** The timeout for the whole command, except watches. 0 disables it. */
  readonly totalTimeoutMs: number;
  /** The timeouts for recursive reads. They are longer unless the user has set them. */
  readonly listing: { readonly timeoutMs: number; readonly totalTimeoutMs: number };
  /** Whether the default endpoints are in use because the user specified none. */
  readonly hasDefaultEndpoints: boolean;
  /** A warning for each variable whose certificate another setting overrides. */
  readonly shadowed: readonly string[];
  /** The given flags that select the cluster and the user, without any password. A suggested command repeats them. */
  readonly targetFlags: readonly string[];
}

/** The global flags, in help order. */
export const GLOBAL_FLAGS: readonly Flag[] = [
  { name: "endpoints", kind: "text", help: "comma-separated client URLs (ETCDCTL_ENDPOINTS)" },
  { name: "endpoint", kind: "text", help: "alias for --endpoints (ETCDCTL_ENDPOINT)" },
  { name: "peers", short: "C", kind: "text", help: "alias for --endpoints (ETCDCTL_PEERS)" },
  {
    name: "discovery-srv",
    short: "D",
    kind: "text",
    help: "domain whose SRV records list the endpoints (ETCDCTL_DISCOVERY_SRV)",
  },
  {
    name: "no-sync",
    kind: "boolean",
    help: "use the given endpoints instead of the URLs that members advertise",
  },
  {
    name: "output",
    short: "o",
    kind: "text",
    help: "output format: simple, extended, json or table (default: simple); table applies to ls, watch, member list and cluster-health",
  },
  { name: "debug", kind: "boolean", help: "print each request as a curl command on standard error" },
  { name: "cert-file", kind: "text", help: "client TLS certificate (ETCDCTL_CERT_FILE)" },
  { name: "key-file", kind: "text", help: "private key for --cert-file (ETCDCTL_KEY_FILE)" },
  { name: "ca-file", kind: "text", help: "CA bundle that verifies server certificates (ETCDCTL_CA_FILE)" },
  {
    name: "username",
    short: "u",
    kind: "text",
    help: "user[:password] (ETCDCTL_USERNAME); see also --password-file",
  },
  { name: "cert", kind: "text", help: "etcdctl 3's name for --cert-file (ETCDCTL_CERT)" },
  { name: "key", kind: "text", help: "etcdctl 3's name for --key-file (ETCDCTL_KEY)" },
  { name: "cacert", kind: "text", help: "etcdctl 3's name for --ca-file (ETCDCTL_CACERT)" },
  { name: "user", kind: "text", help: "etcdctl 3's name for --username (ETCDCTL_USER)" },
  {
    name: "password-file",
    kind: "text",
    help: "file that contains the password (ETCDCTL_PASSWORD_FILE); defaults to ETCDCTL_PASSWORD, then to a prompt",
  },
  {
    name: "timeout",
    kind: "duration",
    help: "timeout for each request, until the response headers arrive (default: 1s)",
  },
  {
    name: "total-timeout",
    kind: "duration",
    help: "timeout for the whole command, except watches; 0 disables it (default: 5s)",
  },
];

/** Prints the version instead of running a command. Accepted only before the command. */
export const VERSION_FLAG: Flag = { name: "version", short: "v", kind: "boolean", help: "show the version" };

/** The flags that locate the cluster, in the order of precedence of their variables. */
const ENDPOINT_FLAGS = ["discovery-srv", "endpoints", "endpoint", "peers"];

/** For each setting, kvctl's flag and that of etcdctl 3. */
const IDENTITY_FLAGS = {
  certFile: ["cert-file", "cert"],
  keyFile: ["key-file", "key"],
  caFile: ["ca-file", "cacert"],
  username: ["username", "user"],
} as const;

/** The settings that select the cluster and the user, each with all its flags. */
const TARGET_SETTINGS: readonly (readonly string[])[] = [
  ENDPOINT_FLAGS,
  ...Object.values(IDENTITY_FLAGS),
  ["password-file"],
];

/** A flag or variable that is set. */
interface Setting {
  /** The flag's name, also for its variable. */
  readonly flag: string;
  readonly variable: string | null;
  readonly value: string;
}

const DEFAULT_ENDPOINTS = "127.0.0.1:2379,127.0.0.1:4001";
const TIMEOUT_MS = 1_000;
const TOTAL_TIMEOUT_MS = 5_000;
/**
 * A server serializes the whole subtree before it responds, which takes many seconds for a million keys under
 * load.
 */
const LISTING_TIMEOUT_MS = 5 * 60_000;

/**
 * Builds the global options. Each comes from a flag, or else from kvctl's variable, or else from etcdctl's.
 *
 * @throws {KvctlError} E_USAGE for an invalid value
 */
export function parseGlobals(
  flags: FlagValues,
  environment: Readonly<Record<string, string | undefined>>,
): GlobalOptions {
  for (const names of TARGET_SETTINGS) checkTargetFlags(flags, names);
  const fromVariable = (name: string): string | null => nonEmpty(environment[variableOf(name)]) ?? null;
  const settingsOf = (names: readonly string[]): Setting[] =>
    [
      ...names.map((flag) => ({ flag, variable: null, value: flags.text(flag) ?? "" })),
      ...names.map((flag) => ({ flag, variable: variableOf(flag), value: fromVariable(flag) ?? "" })),
    ].filter(({ value }) => value !== "");
  const valueOf = (names: readonly string[]): string | null => settingsOf(names)[0]?.value ?? null;

  const files = {
    certFile: valueOf(IDENTITY_FLAGS.certFile),
    keyFile: valueOf(IDENTITY_FLAGS.keyFile),
    caFile: valueOf(IDENTITY_FLAGS.caFile),
  };
  // These make etcdctl 3 use TLS without files. kvctl verifies the server regardless.
  const wantsTls =
    /^[0f]/i.test(fromVariable("insecure-transport") ?? "") ||
    /^[1t]/i.test(fromVariable("insecure-skip-tls-verify") ?? "");
  const [user] = settingsOf(IDENTITY_FLAGS.username);
  // The flag --password-file also beats a password in the user's variable.
  const dropsPassword = user?.variable !== null && flags.has("password-file");

  const output = flags.text("output") ?? "simple";
  const isTable = output === "table";
  const [location] = settingsOf(ENDPOINT_FLAGS);
  const isSrv = location?.flag === "discovery-srv";
  const timeoutMs = flags.durationMs("timeout");
  const totalTimeoutMs = flags.durationMs("total-timeout");
  return {
    endpoints: parseEndpoints(location === undefined || isSrv ? DEFAULT_ENDPOINTS : location.value),
    hasDefaultEndpoints: location === undefined,
    discoverySrv: isSrv ? location.value : null,
    sync: !flags.has("no-sync"),
    output: isTable ? "simple" : parseOutputFormat(output),
    table: isTable,
    debug: flags.has("debug"),
    ...files,
    usesTls: wantsTls || Object.values(files).some((path) => path !== null),
    username: (dropsPassword ? user?.value.split(":", 1)[0] : user?.value) ?? null,
    mayPipePassword: user?.variable !== "ETCDCTL_USER",
    shadowed: shadowedCertificates(settingsOf(IDENTITY_FLAGS.certFile)),
    targetFlags: targetFlagsOf(flags),
    password: nonEmpty(environment["ETCDCTL_PASSWORD"]) ?? null,
    passwordFile: valueOf(["password-file"]),
    proxy: proxyOf(environment),
    timeoutMs: timeoutMs ?? TIMEOUT_MS,
    totalTimeoutMs: totalTimeoutMs ?? TOTAL_TIMEOUT_MS,
    listing: {
      timeoutMs: timeoutMs ?? LISTING_TIMEOUT_MS,
      totalTimeoutMs: totalTimeoutMs ?? LISTING_TIMEOUT_MS,
    },
  };
}

/** Returns the endpoints, with https where the settings imply it. */
export function endpointsOf({ endpoints, usesTls }: GlobalOptions): readonly string[] {
  if (!usesTls) return endpoints;
  // A malformed scheme stays as it is, so that the client's error names it.
  return endpoints.map((text) => (/:\/|\/\//.test(text) ? text : `https://${text}`));
}

/** Rejects an empty value, as from an unset shell variable, and different values for two flags of one setting. */
function checkTargetFlags(flags: FlagValues, names: readonly string[]): void {
  const given = names.filter((name) => flags.has(name));
  for (const name of given) {
    if (flags.text(name) === "") throw usageError(`flag --${name} must not be empty`, "kvctl");
    if (flags.text(name) !== flags.text(given[0]!))
      throw usageError(`flag --${name} contradicts --${given[0]}`, "kvctl");
  }
}

/** Describes the settings that name another certificate than the first, because a certificate can name the user. */
function shadowedCertificates([used, ...others]: readonly Setting[]): string[] {
  if (used === undefined) return [];
  const path = resolve(used.value);
  const winner = used.variable ?? `--${used.flag}`;
  return others
    .filter(({ value }) => resolve(value) !== path)
    .map(({ variable }) => `${variable} is ignored, because ${winner} is set; using ${path}`);
}

function targetFlagsOf(flags: FlagValues): string[] {
  const userFlags: readonly string[] = IDENTITY_FLAGS.username;
  const given = TARGET_SETTINGS.flat().flatMap((name) => {
    const value = flags.text(name);
    if (value === undefined) return [];
    return `--${name}=${userFlags.includes(name) ? value.split(":", 1)[0] : value}`;
  });
  // Behind a tunnel, the advertised URLs can be those of another cluster.
  return flags.has("no-sync") ? [...given, "--no-sync"] : given;
}

function variableOf(flag: string): string {
  return `ETCDCTL_${flag.toUpperCase().replaceAll("-", "_")}`;
}

/** Splits an endpoint list. Skips empty items, which are common in lists that scripts build. */
function parseEndpoints(list: string): readonly string[] {
  const endpoints = list
    .split(",")
    .map((endpoint) => endpoint.trim())
    .filter((endpoint) => endpoint !== "");
  if (endpoints.length === 0) throw usageError(`no endpoints in "${list}"`, "kvctl");
  const withUser = endpoints.find((endpoint) => endpoint.includes("@"));
  if (withUser === undefined) return endpoints;
  const host = withUser.slice(withUser.lastIndexOf("@") + 1);
  throw usageError(
    `endpoint ${host} must not contain credentials; use --username and --password-file`,
    "kvctl",
  );
}

/** Reads the proxy variables. As in Go, requests to localhost bypass the proxy. */
function proxyOf(environment: Readonly<Record<string, string | undefined>>): ProxySettings | null {
  const setting = (name: string): string | undefined =>
    nonEmpty(environment[name]) ?? nonEmpty(environment[name.toLowerCase()]);
  const http = setting("HTTP_PROXY");
  const https = setting("HTTPS_PROXY");
  if (http === undefined && https === undefined) return null;
  return {
    ...(http === undefined ? {} : { HTTP_PROXY: http }),
    ...(https === undefined ? {} : { HTTPS_PROXY: https }),
    NO_PROXY: ["localhost", "127.0.0.1", "::1", ...(setting("NO_PROXY")?.split(",") ?? [])].join(","),
  };
}

function parseOutputFormat(text: string): OutputFormat {
  if (text === "simple" || text === "extended" || text === "json") return text;
  // etcdctl sends the request anyway, prints a message and exits with 0.
  throw usageError(`unsupported output format '${text}' (allowed: simple, extended, json, table)`, "kvctl");
}

function nonEmpty(text: string | undefined): string | undefined {
  return text === "" ? undefined : text;
}
