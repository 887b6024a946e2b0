// Detects URLs that refer to the local host.

import { hostname, networkInterfaces } from "node:os";

/** Matches loopback and wildcard URLs, which always refer to the caller's own host. */
export const LOOPBACK_URL = /^https?:\/\/(?:localhost|127\.[\d.]+|0\.0\.0\.0|\[::1?\])(?::|$)/i;

/** Reports whether `url` refers to this host by loopback address, host name or interface address. */
export function isLocalUrl(url: string): boolean {
  if (LOOPBACK_URL.test(url)) return true;
  const host = URL.parse(url)?.hostname.replace(/^\[|\]$/g, "");
  return host === hostname().toLowerCase() || ownAddresses().includes(host ?? "");
}

/**
 * Returns the interface addresses, or none if the call fails (a systemd unit without AF_NETLINK, or no free
 * descriptors).
 */
function ownAddresses(): readonly string[] {
  try {
    return Object.values(networkInterfaces()).flatMap((known) => (known ?? []).map(({ address }) => address));
  } catch (error) {
    if (error instanceof Error && "syscall" in error) return [];
    throw error;
  }
}
