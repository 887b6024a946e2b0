// Decides which Host names the loopback listeners without TLS accept, besides localhost and IP addresses.

import { hasHost } from "@kv/server/internal/member";
import type { KvdConfig } from "../config/config.ts";

/** Returns the test for the client and metrics listeners. */
export function clientHosts({ hostWhitelist, server }: KvdConfig): (name: string) => boolean {
  return (name) =>
    hostWhitelist.includes("*") || isListed(hostWhitelist, name) || hasHost(server.advertiseClientUrls, name);
}

/**
 * Returns the test for the peer listeners. Peers dial the URLs of the membership, which `memberUrls` returns, or before
 * the bootstrap those of --initial-cluster. The port has no authentication, so `*` does not apply.
 */
export function peerHosts(
  { hostWhitelist, server }: KvdConfig,
  memberUrls: () => readonly string[],
): (name: string) => boolean {
  const initialUrls = server.initialCluster.split(",").map((entry) => entry.slice(entry.indexOf("=") + 1));
  const configured = [...server.initialAdvertisePeerUrls, ...initialUrls];
  return (name) => isListed(hostWhitelist, name) || hasHost(configured, name) || hasHost(memberUrls(), name);
}

function isListed(hosts: readonly string[], name: string): boolean {
  return hosts.some((host) => host.toLowerCase() === name);
}
