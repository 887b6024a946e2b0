// Protects against CSRF and DNS rebinding. A form on any website can POST to any address, and pointing a
// domain at a member makes it same-origin with that domain.

import { hostCheck, UNKNOWN_HOST } from "@kv/http/internal";
import type { HttpHandler, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { auditOf } from "../../auth/access/audit-record.ts";
import { textResponse } from "../encoding/responses.ts";

/** The trusted origins and host names. */
export interface BrowserChecks {
  /** Origins that may POST, as in `withCors`: exact strings, or `*` for any. */
  readonly origins: readonly string[];
  /** Allowed Host names in addition to `localhost` and IP addresses. `*` or an empty list allows any. */
  readonly hosts: readonly string[];
}

const ANY = "*";

const FOREIGN_ORIGIN = textResponse(403, "Cross-origin request rejected. Allow the origin with --cors.");

/** Wraps `handler` to reject cross-origin POSTs and requests for an unknown Host. */
export function withBrowserChecks(handler: HttpHandler, { origins, hosts }: BrowserChecks): HttpHandler {
  const isAnyOrigin = origins.includes(ANY);
  const isAnyHost = hosts.length === 0 || hosts.includes(ANY);
  const knownHosts = new Set(hosts.map((host) => host.toLowerCase()));
  const isKnownHost = hostCheck((name) => knownHosts.has(name));
  return (request) => {
    if (!isAnyHost && !isKnownHost(request)) return deny(request, UNKNOWN_HOST);
    // Other mutating methods need a CORS preflight, which fails.
    if (request.method === "POST" && !isAnyOrigin && isForeign(request, origins))
      return deny(request, FOREIGN_ORIGIN);
    return handler(request);
  };
}

function deny(request: HttpRequest, response: HttpResponse): HttpResponse {
  auditOf(request)?.deny();
  return response;
}

/**
 * Reports whether the request is cross-origin. Only browsers send Origin, and `null` means an opaque origin.
 */
function isForeign(request: HttpRequest, origins: readonly string[]): boolean {
  const origin = request.header("origin") ?? "";
  if (origin === "" || origins.includes(origin)) return false;
  // A proxy may have rewritten Host, so also trust these two headers, which a page cannot forge.
  if (request.header("sec-fetch-site") === "same-origin") return false;
  const forwarded = request.header("x-forwarded-host")?.split(",") ?? [];
  const own = [request.header("host") ?? "", ...forwarded];
  const scheme = /^https?:\/\//i.exec(origin)?.[0].toLowerCase();
  if (scheme === undefined) return true;
  const defaultPort = scheme === "https://" ? /:443$/ : /:80$/;
  const authority = (text: string): string => text.trim().toLowerCase().replace(defaultPort, "");
  const from = authority(origin.slice(scheme.length));
  return !own.some((host) => host !== "" && authority(host) === from);
}
