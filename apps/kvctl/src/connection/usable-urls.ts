// Filters the members' advertised URLs down to those that are usable from this host.

import { isLocalUrl, LOOPBACK_URL } from "./is-local.ts";

/**
 * Returns the endpoints to use after a sync. `configured` holds the endpoints that were queried.
 *
 * If the servers are remote, advertised loopback URLs are dropped, because a local server may belong to
 * another cluster. If nothing remains, the result is `configured`. A local port that no member advertises
 * indicates a tunnel or a container, so `configured` is kept in that case too.
 */
export function usableFromHere(
  advertised: readonly string[],
  configured: readonly string[],
): readonly string[] {
  const secure = withoutTlsDowngrade(configured, advertised);
  if (secure.length === 0) return configured;
  const others = secure.filter((url) => !LOOPBACK_URL.test(url));
  // Check this first, because isLocalUrl enumerates the network interfaces.
  if (others.length === secure.length) return secure;
  const here = configured.filter(isLocalUrl);
  if (here.length === 0) return others.length === 0 ? configured : others;
  const ports = new Set(secure.filter((url) => LOOPBACK_URL.test(url)).map(portOf));
  return here.some((url) => ports.has(portOf(url))) ? secure : configured;
}

/**
 * Drops http URLs if all configured endpoints use https. Members behind a TLS-terminating proxy advertise
 * http, which would send the password in clear text.
 */
function withoutTlsDowngrade(
  configured: readonly string[],
  advertised: readonly string[],
): readonly string[] {
  if (!configured.every(isHttps) || advertised.every(isHttps)) return advertised;
  return advertised.filter(isHttps);
}

function isHttps(url: string): boolean {
  return url.startsWith("https:");
}

function portOf(url: string): string | undefined {
  return URL.parse(url)?.port;
}
