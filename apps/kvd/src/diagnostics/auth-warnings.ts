// Detects configurations that give clients more access than the operator may expect.

import type { EtcdServer } from "@kv/server";
import type { Logger } from "../log/logger.ts";
import { isLoopback } from "../config/listen-url.ts";
import type { KvdConfig } from "../config/config.ts";
import type { GatewayConfig } from "../config/gateway-config.ts";
import { requiresClientCert, isSecure } from "../tls/load.ts";

const AUTH_ENABLED_KEY = "/2/enabled";

/**
 * Logs whether authentication is enabled after --force-new-cluster. The data is usually a backup, which may
 * predate `auth enable`. Clients that send a password keep working, so the change would otherwise go
 * unnoticed.
 *
 * Waits for the WAL replay, and logs nothing if the member stops first. Never rejects.
 */
export async function logRestoredAuthState(
  server: Pick<EtcdServer, "peek" | "readiness">,
  log: Pick<Logger, "notice">,
): Promise<void> {
  const error = await server.readiness.wait("log", new AbortController().signal);
  if (error !== null) return;
  if (server.peek(AUTH_ENABLED_KEY) === "true") {
    log.notice("authentication is enabled, with the users and permissions stored in the restored data", {
      code: "restored-auth-enabled",
    });
  } else {
    log.notice("authentication is disabled in the restored data; every client has full access", {
      code: "restored-auth-disabled",
    });
  }
}

/**
 * Finds client URLs that expose the gateway's etcd credentials to other machines. The gateway uses its own
 * password or certificate for every request, so an unauthenticated client gets the gateway's permissions in
 * etcd.
 */
export function unauthenticatedUrls(
  { user, tls }: Pick<GatewayConfig, "user" | "tls">,
  { listenClientUrls, clientTls }: Pick<KvdConfig, "listenClientUrls" | "clientTls">,
): readonly string[] {
  if (user === "" && tls.certFile === "") return [];
  return listenClientUrls.filter(
    (url) => !isLoopback(url) && !(isSecure(url) && requiresClientCert(clientTls)),
  );
}
