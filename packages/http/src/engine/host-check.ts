// Protects against DNS rebinding. A website that points its own name at a listener is same-origin with it, and only
// the Host header shows the difference. With TLS, the browser verifies the name itself.

import { BlockList, isIP, type Server } from "node:net";
import { systemClock } from "@kv/rafthttp";
import type { HttpHandler, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { WarningLimiter } from "@kv/rafthttp/internal";
import type { ListenOptions } from "./engine.ts";
import { isGrpcCall } from "./http2/stream-request.ts";

/** The response to a request that fails a {@link hostCheck}. */
export const UNKNOWN_HOST: HttpResponse = {
  status: 421,
  headers: [
    ["Content-Type", "text/plain; charset=utf-8"],
    ["X-Content-Type-Options", "nosniff"],
  ],
  body: "Host header not allowed. Add the name to --host-whitelist, or use HTTPS.\n",
};

/** The longest DNS name. It limits what a request can put into the log output. */
const NAME_MAX_LENGTH = 253;

const LOOPBACK = new BlockList();
LOOPBACK.addSubnet("127.0.0.0", 8);
LOOPBACK.addAddress("::1", "ipv6");

/** Applies a {@link hostCheck} if `server`, which does not listen yet, binds a loopback address without TLS. */
export function withLoopbackHosts(handler: HttpHandler, server: Server, options: ListenOptions): HttpHandler {
  if (options.tls !== null) return handler;
  const ownName = hostNameOf(options.host);
  const isAccepted = hostCheck((name) => name === ownName || options.acceptsHost?.(name) === true);
  const warnings = new WarningLimiter(options.logger, systemClock);
  let isLoopback = false;
  server.once("listening", () => (isLoopback = listensOnLoopback(server)));
  return (request) => {
    if (!isLoopback || isAccepted(request)) return handler(request);
    const host = request.header("host")?.slice(0, NAME_MAX_LENGTH) ?? "";
    warnings.warn("rejected a request for an unknown host name", { code: "host-rejected", host });
    return UNKNOWN_HOST;
  };
}

/** Reports whether `server` is bound to a loopback address. */
export function listensOnLoopback(server: Server): boolean {
  const bound = server.address();
  if (bound === null || typeof bound === "string") return false;
  return LOOPBACK.check(bound.address, bound.family === "IPv6" ? "ipv6" : "ipv4");
}

/**
 * Returns a test that passes the requests for `localhost`, an IP address or a name that `accepts` allows, and those
 * that no rebound page can send. Browsers always send a Host, and never gRPC without TLS.
 */
export function hostCheck(accepts: (name: string) => boolean): (request: HttpRequest) => boolean {
  // Most requests repeat the previous header.
  let accepted = "";
  return (request) => {
    const header = request.header("host") ?? "";
    if (header === accepted || isGrpcCall(request) || request.isSecure === true) return true;
    const name = hostNameOf(header);
    if (name !== "" && name !== "localhost" && isIP(name) === 0 && !accepts(name)) return false;
    accepted = header;
    return true;
  };
}

/** Reports whether one of `urls` has the host `name`, which is in the form of {@link hostNameOf}. */
export function hasHost(urls: readonly string[], name: string): boolean {
  return urls.some((url) => hostNameOf(URL.parse(url)?.host ?? "") === name);
}

/** Converts a Host header to lower case, and strips the port, IPv6 brackets and a trailing dot. */
function hostNameOf(host: string): string {
  if (isIP(host) !== 0) return host;
  const address = /^\[([^\]]*)\](?::\d*)?$/.exec(host)?.[1];
  return address ?? host.replace(/:\d*$/, "").replace(/\.$/, "").toLowerCase();
}
