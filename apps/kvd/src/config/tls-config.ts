// Builds the TLS settings from flags, and decides whether listeners require client certificates.

import { verifyError } from "../errors.ts";
import { isSecure, requiresClientCert } from "../tls/load.ts";
import { autoTlsOf, usesAutoTls } from "./auto-tls-config.ts";
import { cipherSuites } from "./cipher-suites.ts";
import type { FlagSet } from "./flag-set.ts";
import { text, word } from "./flag-values.ts";
import { etcd3Value } from "./replace-etcd3.ts";
import { restrictionsOf } from "./restrictions-config.ts";
import type { FlagPrefix, TlsFiles } from "./types.ts";

const TLS_VERSION = word(["TLS1.2", "TLS1.3"]);

const NO_FILES: TlsFiles = {
  certFile: "",
  keyFile: "",
  clientCertAuth: false,
  trustedCaFile: "",
  caFile: "",
};

/** Returns the TLS settings for client or peer connections. `listenUrls` are the SANs for auto-TLS. */
export function tlsFilesOf(flags: FlagSet, prefix: FlagPrefix, listenUrls: readonly string[]): TlsFiles {
  const auto = autoTlsOf(flags, prefix, listenUrls);
  if (auto !== null) return Object.freeze({ ...NO_FILES, protocol: protocolOf(flags), auto });
  const files = {
    certFile: flags.get(`${prefix}cert-file`),
    keyFile: flags.get(`${prefix}key-file`),
    clientCertAuth: requiresCertificates(flags, prefix),
    trustedCaFile: flags.get(`${prefix}trusted-ca-file`),
    caFile: flags.get(`${prefix}ca-file`),
    ...(flags.get("replace-etcd3") && { protocol: protocolOf(flags) }),
    ...(prefix === "peer-" && dialPairOf(flags)),
  };
  const restrictions = restrictionsOf(flags, prefix, files);
  return Object.freeze({ ...files, ...(restrictions !== null && { restrictions }) });
}

function protocolOf(flags: FlagSet): NonNullable<TlsFiles["protocol"]> {
  const suites = etcd3Value(flags, "cipher-suites", cipherSuites);
  const ciphers = suites?.join(":");
  const needsTls13 = etcd3Value(flags, "tls-min-version", TLS_VERSION) === "TLS1.3" || ciphers === "";
  const needsTls12 = etcd3Value(flags, "tls-max-version", TLS_VERSION) === "TLS1.2";
  if (needsTls12 && needsTls13)
    throw verifyError(
      "--tls-max-version is TLS1.2, but --tls-min-version or --cipher-suites requires TLS1.3",
    );
  if (needsTls13) return { minVersion: "TLSv1.3" };
  return { ...(ciphers !== undefined && { ciphers }), ...(needsTls12 && { maxVersion: "TLSv1.2" }) };
}

function dialPairOf(flags: FlagSet): Pick<TlsFiles, "dialPair"> {
  const certFile = etcd3Value(flags, "peer-client-cert-file", text);
  const keyFile = etcd3Value(flags, "peer-client-key-file", text);
  if (certFile !== undefined && keyFile !== undefined) return { dialPair: { certFile, keyFile } };
  if (certFile === undefined && keyFile === undefined) return {};
  throw verifyError("--peer-client-cert-file and --peer-client-key-file must be set together");
}

/**
 * Whether listeners require client certificates. etcd 3 requires them whenever a CA is set, even with the
 * `client-cert-auth: false` of its sample file, so its own settings keep that meaning.
 */
function requiresCertificates(flags: FlagSet, prefix: FlagPrefix): boolean {
  const isMigrating = flags.get("take-over-v3-data") || flags.get("etcd3-peers");
  const isFromEtcd3 = flags.get("replace-etcd3") || (isMigrating && flags.get("config-file") !== "");
  return (
    flags.get(`${prefix}client-cert-auth`) || (isFromEtcd3 && flags.get(`${prefix}trusted-ca-file`) !== "")
  );
}

/** Returns the error if a port's settings leave open which callers it admits, or null. */
export function certAuthErrorOf(
  flags: FlagSet,
  prefix: FlagPrefix,
  listenUrls: readonly string[],
): string | null {
  const name = `${prefix}client-cert-auth` as const;
  const caNames = [`${prefix}trusted-ca-file`, `${prefix}ca-file`] as const;
  const ca = caNames.find((one) => flags.get(one) !== "");
  const where = flags.locate([name, ...caNames]);
  if (ca === undefined)
    return flags.get(name) ? `--${name} requires --${prefix}trusted-ca-file${where}` : null;
  if (flags.isSet(name) && !flags.get(name)) return null;
  if (usesAutoTls(flags, prefix))
    return `--${prefix}auto-tls verifies no certificate; set --${prefix}cert-file for --${ca}, or --${name}=false${where}`;
  if (!requiresCertificates(flags, prefix) && flags.get(`${prefix}ca-file`) === "")
    return `--${ca} requires --${name}=true, or --${name}=false to admit callers without a certificate${where}`;
  // An explicit http URL is allowed, because a running cluster adds TLS in steps.
  const listen = prefix === "" ? "listen-client-urls" : "listen-peer-urls";
  if (flags.isSet(listen) || listenUrls.some(isSecure)) return null;
  return `--${ca} has no effect on the default http listeners; set --${listen} to an https URL${where}`;
}

/** Lists the flags that https listeners lack to require certificates as etcd 3 would, or returns "". */
export function missingCertAuthOf(flags: FlagSet, urls: Record<FlagPrefix, readonly string[]>): string {
  const isOpen = (prefix: FlagPrefix): boolean => {
    const files = tlsFilesOf(flags, prefix, urls[prefix]);
    return files.trustedCaFile !== "" && !requiresClientCert(files) && urls[prefix].some(isSecure);
  };
  return (["", "peer-"] as const)
    .filter(isOpen)
    .map((prefix) => `--${prefix}client-cert-auth`)
    .join();
}

/** Decides whether a client certificate names a user. @throws {KvdError} `E_VERIFY` */
export function clientCertUserOf(flags: FlagSet, listenUrls: readonly string[]): boolean | "etcd3" {
  // In etcd 3, a CA alone requires certificates but does not make them name users.
  if (flags.get("replace-etcd3") && !flags.isSet("client-cert-user")) {
    const hasCa = flags.get("trusted-ca-file") !== "" && !usesAutoTls(flags, "");
    return flags.get("client-cert-auth") && hasCa && "etcd3";
  }
  if (!flags.get("client-cert-user")) return false;
  const { caFile, clientCertAuth, trustedCaFile } = tlsFilesOf(flags, "", listenUrls);
  const hasMtls = caFile !== "" || (clientCertAuth && trustedCaFile !== "");
  if (hasMtls && listenUrls.some((url) => /^https:/i.test(url))) return true;
  throw verifyError(
    `--client-cert-user requires --client-cert-auth, --trusted-ca-file and an https client URL${flags.locate(["client-cert-user"])}`,
  );
}
