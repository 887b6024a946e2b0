// Decides whether a client certificate identifies the sender of a request. A certificate authenticates a connection,
// and a proxy or a browser sends other parties' requests over its own.

import type { HttpRequest } from "@kv/rafthttp/http";

/** Every release of kvd's proxy and gateway, and etcd's proxy, adds the first of these. */
const PROXY_HEADERS = ["x-forwarded-for", "forwarded", "via", "x-real-ip"];

/** Returns why the connection's certificate must not name the user of this request, or null if it may. */
export function whyNotCertificateUser(request: Pick<HttpRequest, "header" | "remote">): string | null {
  // Members hold such certificates, and a member's name may equal a user's.
  if (request.remote.isServer === true) return "certificate is also valid for servers";
  if (PROXY_HEADERS.some((name) => request.header(name) !== undefined)) return "request came through a proxy";
  // Pages cannot forge these headers. --cors does not help here, because it may list `*`.
  const site = request.header("sec-fetch-site");
  const origin = request.header("origin");
  const isOwnSite =
    site === undefined
      ? origin === undefined || origin === `https://${request.header("host")}`
      : site === "same-origin" || site === "none";
  return isOwnSite ? null : "request came from another website";
}
