// Which URLs name the machine that kvctl runs on.

import { hostname, networkInterfaces } from "node:os";

/** Leads whoever uses it to the machine that they are on, also 0.0.0.0, where servers listen. */
export const OWN_MACHINE = /^https?:\/\/(?:localhost|127\.[\d.]+|0\.0\.0\.0|\[::1?\])(?::|$)/i;

/** Whether the URL names this machine, by any of its names. Several members on one may well know each other by others. */
export function isHere(url: string): boolean {
  if (OWN_MACHINE.test(url)) return true;
  const host = URL.parse(url)?.hostname.replace(/^\[|\]$/g, "");
  return host === hostname().toLowerCase() || ownAddresses().includes(host ?? "");
}

/** Empty where the system does not tell: in a unit without AF_NETLINK, or with no file descriptor left. */
function ownAddresses(): readonly string[] {
  try {
    return Object.values(networkInterfaces()).flatMap((known) => (known ?? []).map(({ address }) => address));
  } catch (error) {
    if (error instanceof Error && "syscall" in error) return [];
    throw error;
  }
}
