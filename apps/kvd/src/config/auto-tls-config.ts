// Builds the settings of --auto-tls and --peer-auto-tls. As in etcd, a certificate file takes precedence over
// auto-TLS, and auto-TLS over all other certificate settings of its port.

import { join } from "node:path";
import type { FlagSet } from "./flag-set.ts";
import { boolean, positive, unsigned } from "./flag-values.ts";
import { addressOf } from "./listen-url.ts";
import { dataDirOf, etcd3Value } from "./replace-etcd3.ts";
import type { AutoTls, ConfigWarning, FlagPrefix } from "./types.ts";

/** The folder of the data directory in which etcd keeps generated certificates. */
export const AUTO_TLS_FOLDER = "fixtures";

const PREFIXES = ["", "peer-"] as const;
const DAYS_PER_YEAR = 365;

const DIAL_PAIR_FLAGS = ["peer-client-cert-file", "peer-client-key-file"];

export function usesAutoTls(flags: FlagSet, prefix: FlagPrefix): boolean {
  const hasFiles = flags.get(`${prefix}cert-file`) !== "" || flags.get(`${prefix}key-file`) !== "";
  return isRequested(flags, prefix) && !hasFiles;
}

/** Returns null unless the port uses auto-TLS. @throws {KvdError} `E_VERIFY` */
export function autoTlsOf(flags: FlagSet, prefix: FlagPrefix, listenUrls: readonly string[]): AutoTls | null {
  if (!usesAutoTls(flags, prefix)) return null;
  // In etcd's configuration file, 0 selects the default.
  const schema = flags.get("config-file") === "" ? positive : unsigned;
  const years = etcd3Value(flags, "self-signed-cert-validity", schema) || 1;
  const hosts = new Set(listenUrls.map((url) => addressOf(url).host.replace(/%.*/, ""))); // without an IPv6 zone
  return {
    dir: join(dataDirOf(flags), AUTO_TLS_FOLDER, prefix === "" ? "client" : "peer"),
    hosts: [...hosts].filter((host) => host !== ""),
    validityDays: years * DAYS_PER_YEAR,
  };
}

/** Returns one warning for all ports with auto-TLS, and warnings about the settings that are overridden. */
export function autoTlsWarnings(flags: FlagSet): readonly ConfigWarning[] {
  const warnings = PREFIXES.flatMap((prefix) => overriddenWarnings(flags, prefix));
  const used = PREFIXES.filter((prefix) => usesAutoTls(flags, prefix));
  if (used.length === 0) return warnings;
  const message = "auto-TLS encrypts connections but does not authenticate them";
  const flag = used.map((prefix) => `--${prefix}auto-tls`).join(",");
  return [{ message, code: "tls-auto-unauthenticated", flag }, ...warnings];
}

function overriddenWarnings(flags: FlagSet, prefix: FlagPrefix): readonly ConfigWarning[] {
  if (!isRequested(flags, prefix)) return [];
  if (!usesAutoTls(flags, prefix)) {
    const message = "flag ignored: a certificate file takes precedence over auto-TLS";
    return [{ message, code: "flag-ignored", flag: `--${prefix}auto-tls` }];
  }
  const overridden = [
    ...([`${prefix}trusted-ca-file`, `${prefix}ca-file`] as const).filter((name) => flags.get(name) !== ""),
    ...DIAL_PAIR_FLAGS.filter((name) => prefix === "peer-" && Boolean(flags.etcd3.get(name))),
  ];
  return overridden.map((name) => ({
    message: "flag ignored: auto-TLS verifies no certificate",
    code: "flag-ignored",
    flag: `--${name}`,
  }));
}

function isRequested(flags: FlagSet, prefix: FlagPrefix): boolean {
  return etcd3Value(flags, `${prefix}auto-tls`, boolean) === true;
}
