// Builds the TLS settings from flags, and decides whether listeners require client certificates.

import { verifyError } from "../errors.ts";
import type { FlagSet } from "./flag-set.ts";
import type { TlsFiles } from "./types.ts";

/** Selects the client flags or their `peer-` counterparts. */
export type FlagPrefix = "" | "peer-";

/** Returns the TLS settings for client or peer connections. */
export function tlsFilesOf(flags: FlagSet, prefix: FlagPrefix): TlsFiles {
  return Object.freeze({
    certFile: flags.get(`${prefix}cert-file`),
    keyFile: flags.get(`${prefix}key-file`),
    clientCertAuth: requiresCertificates(flags, prefix),
    trustedCaFile: flags.get(`${prefix}trusted-ca-file`),
    caFile: flags.get(`${prefix}ca-file`),
  });
}

/**
 * Whether listeners require client certificates. etcd 3 requires them whenever a trusted CA file is set, and
 * etcd 2.3 only with `--client-cert-auth`. Unless that flag is set, etcd 3's rule applies to its file format and
 * to a member that replaces it.
 */
function requiresCertificates(flags: FlagSet, prefix: FlagPrefix): boolean {
  const hasCa = flags.get(`${prefix}trusted-ca-file`) !== "";
  const isFile = flags.get("config-file") !== "";
  const replacesEtcd3 = flags.get("take-over-v3-data") || flags.get("etcd3-peers");
  // etcd's sample file spells out `client-cert-auth: false`, which must not open a cluster that kvd takes over.
  if (hasCa && isFile && replacesEtcd3) return true;
  if (flags.isSet(`${prefix}client-cert-auth`)) return flags.get(`${prefix}client-cert-auth`);
  return hasCa && (isFile || replacesEtcd3);
}

/** Requires an explicit CA, because with the system trust store any public CA could name a user. */
export function clientCertUserOf(flags: FlagSet, listenUrls: readonly string[]): boolean {
  if (!flags.get("client-cert-user")) return false;
  const { caFile, clientCertAuth, trustedCaFile } = tlsFilesOf(flags, "");
  const hasMtls = caFile !== "" || (clientCertAuth && trustedCaFile !== "");
  if (hasMtls && listenUrls.some((url) => /^https:/i.test(url))) return true;
  throw verifyError(
    `--client-cert-user requires --client-cert-auth, --trusted-ca-file and an https client URL${flags.locate(["client-cert-user"])}`,
  );
}
