// Keeps a member from opening a port that etcd 3 would have closed. In etcd 3 a trusted CA alone requires client
// certificates, and its sample file says `client-cert-auth: false`, which kvd obeys without --replace-etcd3.

import type { Store } from "@kv/store";
import type { Member } from "../../api/server-api.ts";
import { probePeers, slowLinkOptions } from "../../cluster/probe-peers.ts";
import type { ServerConfig } from "../../config/config.ts";
import { StartError } from "../../errors/fatal-errors.ts";
import { takeoverOf } from "../accounts/takeover-record.ts";

type Config = Pick<ServerConfig, "missingCertAuth">;

/** Checks a state that the member has loaded from its disk or received from the leader. @throws {StartError} */
export function checkTakeoverMtls(state: Pick<Store, "peek">, { missingCertAuth }: Config): void {
  if (missingCertAuth !== undefined && takeoverOf(state) !== null) throw mtlsRequired(missingCertAuth);
}

/**
 * Queries the other members before a join, so that the peer port does not serve until the snapshot has arrived. kv 1.3.0
 * does not report the record.
 *
 * @throws {StartError}
 */
export async function checkPeersTakeoverMtls(
  plan: { readonly id: string; readonly known: readonly Member[] },
  config: ServerConfig,
): Promise<void> {
  if (config.missingCertAuth === undefined) return;
  const peers = plan.known.filter(({ id }) => id !== plan.id);
  const probes = await probePeers(peers, "status", slowLinkOptions(config));
  if (probes.some(({ status }) => status?.isTakenOver === true)) throw mtlsRequired(config.missingCertAuth);
}

function mtlsRequired(missing: string): StartError {
  const fields = { code: "takeover-mtls-required", missing, hint: "start kvd with --replace-etcd3" };
  const message = "the cluster took over etcd 3, in which a trusted CA requires client certificates";
  return new StartError("E_CLUSTER_CONFIG", message, { fields });
}
