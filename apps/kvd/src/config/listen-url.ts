// Parses and classifies listen URLs that @kv/server has validated. `new URL` cannot be used, because it
// rejects some URLs that Go's parser accepts.

import { isIP } from "node:net";
import { networkInterfaces } from "node:os";
import { isSystemError } from "../log/system-error.ts";

/** A listen address. `host` is "" for all interfaces, and IPv6 addresses have no brackets. */
export interface Address {
  readonly host: string;
  readonly port: number;
}

/** Extracts the address from a URL that `parseUrls` has accepted. A missing port is 0. */
export function addressOf(url: string): Address {
  const match = /^https?:\/\/(?:[^/?#]*@)?(?:\[([^\]]*)\]|([^:/?#]*)):(\d*)/i.exec(url);
  if (match === null) throw new TypeError(`not a checked URL: ${url}`);
  return { host: match[1] ?? match[2] ?? "", port: Number(match[3]) };
}

/**
 * Whether a validated URL has a loopback or wildcard host, so that dialing it reaches the caller's own
 * machine.
 */
export function isLocalAddress(url: string): boolean {
  return isWildcardAddress(url) || isLoopback(url);
}

export function isLoopback(url: string): boolean {
  const { host } = addressOf(url);
  return host === "localhost" || host === "::1" || host.startsWith("127.");
}

/** Whether a validated URL has a wildcard host, which is meaningful only for a listener. */
export function isWildcardAddress(url: string): boolean {
  return ["", "0.0.0.0", "::"].includes(addressOf(url).host);
}

/**
 * Whether `url` may reach one of the listeners. A host name matches if its port does, because it may resolve
 * to any address. Returns null if the local addresses cannot be listed.
 */
export function isListenedAt(url: string, listening: readonly string[]): boolean | null {
  const { host, port } = addressOf(url);
  const onPort = listening.filter((one) => addressOf(one).port === port);
  if (onPort.length === 0) return false;
  if (isIP(host) === 0 || onPort.some((one) => addressOf(one).host === host)) return true;
  return onPort.some(isWildcardAddress) && isOwnAddress(host);
}

function isOwnAddress(host: string): boolean | null {
  if (host.startsWith("127.")) return true;
  try {
    const addresses = Object.values(networkInterfaces()).flatMap((known) => known ?? []);
    return addresses.some(({ address }) => address === host);
  } catch (error) {
    // A systemd unit may omit AF_NETLINK from RestrictAddressFamilies=, or file descriptors may be exhausted.
    if (!isSystemError(error)) throw error;
    return null;
  }
}
