// A listen URL taken apart. Which URLs are acceptable at all is decided by @kv/server;
// Go's parser is laxer than WHATWG's, so `new URL` would refuse some of them.

import { isIP } from "node:net";
import { networkInterfaces } from "node:os";
import { isSystemError } from "./system-error.ts";

/** Where to listen. `host` is "" for all interfaces; IPv6 addresses are without brackets. */
export interface Address {
  readonly host: string;
  readonly port: number;
}

/** Takes apart a URL that `parseUrls` has accepted; an absent port is 0. */
export function addressOf(url: string): Address {
  const match = /^https?:\/\/(?:[^/?#]*@)?(?:\[([^\]]*)\]|([^:/?#]*)):(\d*)/i.exec(url);
  if (match === null) throw new TypeError(`not a checked URL: ${url}`);
  return { host: match[1] ?? match[2] ?? "", port: Number(match[3]) };
}

/** Whether a checked URL leads whoever uses it to the machine that they are on. */
export function isOwnMachine(url: string): boolean {
  const { host } = addressOf(url);
  return isEveryAddress(url) || host === "localhost" || host === "::1" || host.startsWith("127.");
}

/** Whether a checked URL names all addresses of a machine, which only a listener can mean. */
export function isEveryAddress(url: string): boolean {
  return ["", "0.0.0.0", "::"].includes(addressOf(url).host);
}

/**
 * Whether who listens at these URLs may be reached at `url`, as far as this machine knows: a name may lead anywhere. null: the
 * system does not tell which addresses are its own.
 */
export function isListenedAt(url: string, listening: readonly string[]): boolean | null {
  const { host, port } = addressOf(url);
  const there = listening.filter((one) => addressOf(one).port === port);
  if (there.length === 0) return false;
  if (isIP(host) === 0 || there.some((one) => addressOf(one).host === host)) return true;
  return there.some(isEveryAddress) && isOwnAddress(host);
}

function isOwnAddress(host: string): boolean | null {
  if (host.startsWith("127.")) return true;
  try {
    const addresses = Object.values(networkInterfaces()).flatMap((known) => known ?? []);
    return addresses.some(({ address }) => address === host);
  } catch (error) {
    // A unit may leave AF_NETLINK out of RestrictAddressFamilies=, and there may be no file descriptor left.
    if (!isSystemError(error)) throw error;
    return null;
  }
}
