// Parses the value of a service registration, for Prometheus targets and `kvctl dns`.

import { isIPv6 } from "node:net";

/** Surrounding white space is allowed, because `echo` and editors end a value with a newline. */
const ADDRESS = /^\s*((?:[\w.-]+|\[(.+)\]):([1-9]\d{0,4}))\s*$/;

/** A DNS name has at most 253 characters. */
const ADDRESS_MAX_UNITS = 300;

/** Returns the `HOST:PORT` that a value consists of, or null. */
export function addressOf(value: string): string | null {
  const match = value.length > ADDRESS_MAX_UNITS ? null : ADDRESS.exec(value);
  if (match === null) return null;
  const [, address = null, ipv6, port] = match;
  return Number(port) <= 65_535 && (ipv6 === undefined || isIPv6(ipv6)) ? address : null;
}
