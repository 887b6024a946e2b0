// Selects the HTTP proxy for an endpoint, following the rules of Go and curl.

import { KvctlError } from "../errors/kvctl-error.ts";
import type { ProxySettings } from "../flags/global-flags.ts";
import { LOOPBACK_URL } from "./is-local.ts";

/**
 * Returns the proxy URL for an endpoint, or null to connect directly. Local addresses always bypass the
 * proxy. That includes 0.0.0.0, which members may advertise and which the proxy would resolve to itself.
 *
 * @throws {KvctlError} E_USAGE if the proxy's scheme is not http or https
 */
export function proxyFor(endpoint: string, settings: ProxySettings): string | null {
  const { protocol, hostname, port } = new URL(endpoint);
  const isTls = protocol === "https:";
  const proxy = isTls ? settings.HTTPS_PROXY : settings.HTTP_PROXY;
  if (proxy === undefined || LOOPBACK_URL.test(endpoint)) return null;
  const host = hostname.replace(/^\[|\]$/g, "").toLowerCase();
  const target = { host, port: port === "" ? (isTls ? "443" : "80") : port };
  const exceptions = settings.NO_PROXY.split(/[\s,]+/).filter((text) => text !== "");
  if (exceptions.some((exception) => covers(exception.toLowerCase(), target))) return null;
  // Proxies are often given as host:port.
  const url = /^[a-z][a-z0-9+.-]*:\/\//i.test(proxy) ? proxy : `http://${proxy}`;
  if (/^https?:/i.test(url)) return url;
  const name = isTls ? "HTTPS_PROXY" : "HTTP_PROXY";
  throw new KvctlError("E_USAGE", `${name} must use the http or https scheme, got ${url.split(":", 1)[0]}`);
}

interface Target {
  readonly host: string;
  readonly port: string;
}

/**
 * Reports whether a NO_PROXY entry matches the target. An entry is `*`, an address, a network (`10.0.0.0/8`),
 * a domain and its subdomains (`example.com`), or subdomains only (`.example.com`, `*.example.com`). All but
 * networks may include a port.
 */
function covers(exception: string, { host, port }: Target): boolean {
  if (exception === "*") return true;
  const { BlockList, isIP } = process.getBuiltinModule("node:net");
  const [network = "", bits] = exception.split("/", 2);
  if (bits !== undefined) {
    const family = isIP(network);
    const length = /^\d{1,3}$/.test(bits) ? Number(bits) : Number.NaN;
    if (family === 0 || isIP(host) === 0 || !(length <= (family === 4 ? 32 : 128))) return false;
    const list = new BlockList();
    list.addSubnet(network, length, family === 4 ? "ipv4" : "ipv6");
    return list.check(host, isIP(host) === 4 ? "ipv4" : "ipv6");
  }

  const [, bracketed, plain, wantedPort] =
    isIP(exception) === 6 ? [null, exception] : (/^(?:\[(.*)\]|([^:]*))(?::(\d+))?$/.exec(exception) ?? []);
  const name = bracketed ?? plain ?? "";
  if (name === "" || (wantedPort !== undefined && wantedPort !== port)) return false;
  if (isIP(name) === 6 && isIP(host) === 6) return new URL(`http://[${name}]`).hostname === `[${host}]`;
  const domain = name.replace(/^\*(?=\.)/, "");
  return domain.startsWith(".") ? host.endsWith(domain) : host === domain || host.endsWith(`.${domain}`);
}
