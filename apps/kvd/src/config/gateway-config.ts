// Builds the settings of gateway mode, and rejects the flags that conflict with it.

import { verifyError } from "../errors.ts";
import type { FlagSet } from "./flag-set.ts";
import type { FlagName } from "./flags.ts";
import type { TlsFiles } from "./types.ts";

/** Settings for gateway mode, which serves the keys of an etcd 3 cluster. */
export interface GatewayConfig {
  readonly endpoints: readonly string[];
  readonly prefix: string;
  /** True if --gateway-prefix was not set at all, as opposed to set to "". */
  readonly isPrefixUnnamed: boolean;
  readonly tls: TlsFiles;
  /** The v3 user. If "", the gateway is unauthenticated or etcd uses its certificate's CN. */
  readonly user: string;
  readonly passwordFile: string;
}

/**
 * Member and proxy flags that a gateway rejects. --data-dir is allowed, because systemd units and container
 * images always set it.
 */
const NON_GATEWAY_FLAGS: readonly FlagName[] = [
  "wal-dir",
  "listen-peer-urls",
  "initial-advertise-peer-urls",
  "initial-cluster",
  "discovery",
  "discovery-srv",
  "proxy",
  "force-new-cluster",
  "take-over-v3-data",
  "etcd3-peers",
  "feature-level",
  "root-password-file",
  "client-cert-user",
];

const GATEWAY_FLAGS: readonly FlagName[] = [
  "gateway-prefix",
  "gateway-trusted-ca-file",
  "gateway-cert-file",
  "gateway-key-file",
  "gateway-user",
  "gateway-password-file",
];

/** Returns null unless --gateway is set. */
export function gatewayOf(flags: FlagSet): GatewayConfig | null {
  const endpoints = flags.get("gateway");
  const prefix = flags.get("gateway-prefix");
  const user = flags.get("gateway-user");
  const passwordFile = flags.get("gateway-password-file");
  const tls: TlsFiles = {
    certFile: flags.get("gateway-cert-file"),
    keyFile: flags.get("gateway-key-file"),
    trustedCaFile: flags.get("gateway-trusted-ca-file"),
    caFile: "",
    clientCertAuth: false,
  };
  if (endpoints.length === 0) {
    const orphan = GATEWAY_FLAGS.find((name) => flags.isSet(name));
    if (orphan !== undefined) throw verifyError(`-${orphan} requires -gateway${flags.locate([orphan])}`);
    return null;
  }
  const conflicting = NON_GATEWAY_FLAGS.find((name) => flags.isSet(name));
  if (conflicting !== undefined)
    throw verifyError(`-${conflicting} cannot be used with -gateway${flags.locate([conflicting])}`);
  if ((user === "") !== (passwordFile === ""))
    throw verifyError(
      `-gateway-user and -gateway-password-file must be set together${flags.locate(["gateway-user", "gateway-password-file"])}`,
    );
  return { endpoints, prefix, isPrefixUnnamed: !flags.isSet("gateway-prefix"), tls, user, passwordFile };
}
