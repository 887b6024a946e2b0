// What browsers do in the name of pages that have no business here. A form on any website may POST to any address,
// and a domain whose owner points it at a member makes that member part of his own website.

import { isIP } from "node:net";
import type { HttpHandler, HttpRequest } from "@kv/rafthttp/http";
import { textResponse } from "./responses.ts";

/** Which pages and names are trusted. */
export interface BrowserChecks {
  /** Origins that may send forms, as for `withCors`: exact texts, or `*` for all. */
  readonly origins: readonly string[];
  /** Names that clients may call this server by, beside `localhost` and IP addresses; `*` or none: any. */
  readonly hosts: readonly string[];
}

const ANY = "*";

const FOREIGN_ORIGIN = textResponse(
  403,
  "A page of another website may not write here. Its origin can be allowed with --cors.",
);

const UNKNOWN_HOST = textResponse(
  421,
  "This server is not known by the name in the Host header. It can be allowed with --host-whitelist; with https any name is.",
);

/** Wraps `handler` so that it sees no request that a browser sends for a foreign page, or to a name that is not ours. */
export function withBrowserChecks(handler: HttpHandler, { origins, hosts }: BrowserChecks): HttpHandler {
  const isAnyOrigin = origins.includes(ANY);
  const isAnyHost = hosts.length === 0 || hosts.includes(ANY);
  const knownHosts = new Set(["localhost", ...hosts.map((host) => host.toLowerCase())]);
  return (request) => {
    if (!isAnyHost && !isKnownHost(request, knownHosts)) return UNKNOWN_HOST;
    // Before anything else that changes something a browser asks with OPTIONS, and hears that it may not.
    if (request.method === "POST" && !isAnyOrigin && isForeign(request, origins)) return FOREIGN_ORIGIN;
    return handler(request);
  };
}

/** Browsers always send a Host. With TLS the certificate has told them whether the name is right. */
function isKnownHost(request: HttpRequest, known: ReadonlySet<string>): boolean {
  const host = nameOf(request.header("host") ?? "");
  return host === "" || known.has(host) || isIP(host) !== 0 || request.isSecure === true;
}

/** Without the port, the brackets of an IPv6 address and the dot that a full name may end with. */
function nameOf(host: string): string {
  if (isIP(host) !== 0) return host;
  const address = /^\[([^\]]*)\](?::\d*)?$/.exec(host)?.[1];
  return address ?? host.replace(/:\d*$/, "").replace(/\.$/, "").toLowerCase();
}

/** Only browsers send an Origin; `null` is that of pages that do not say where they come from. */
function isForeign(request: HttpRequest, origins: readonly string[]): boolean {
  const origin = request.header("origin") ?? "";
  if (origin === "" || origins.includes(origin)) return false;
  // No page can set these two, and a proxy in front may have changed the Host.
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
