// Which endpoints are asked through a proxy, by the rules of Go's programs and of curl.

import { KvctlError } from "./errors.ts";
import type { ProxySettings } from "./globals.ts";
import { OWN_MACHINE } from "./own-machine.ts";

/**
 * The URL of the proxy for an endpoint; null: it is asked directly. So is this machine, also as 0.0.0.0, which members may
 * advertise: behind a proxy that is the proxy's.
 *
 * @throws {KvctlError} E_USAGE for a proxy that speaks something else than HTTP
 */
export function proxyFor(endpoint: string, settings: ProxySettings): string | null {
  const { protocol, hostname, port } = new URL(endpoint);
  const isTls = protocol === "https:";
  const proxy = isTls ? settings.HTTPS_PROXY : settings.HTTP_PROXY;
  if (proxy === undefined || OWN_MACHINE.test(endpoint)) return null;
  const host = hostname.replace(/^\[|\]$/g, "").toLowerCase();
  const target = { host, port: port === "" ? (isTls ? "443" : "80") : port };
  const exceptions = settings.NO_PROXY.split(/[\s,]+/).filter((text) => text !== "");
  if (exceptions.some((exception) => covers(exception.toLowerCase(), target))) return null;
  // A proxy is most often given as host:port.
  const url = /^[a-z][a-z0-9+.-]*:\/\//i.test(proxy) ? proxy : `http://${proxy}`;
  if (/^https?:/i.test(url)) return url;
  const name = isTls ? "HTTPS_PROXY" : "HTTP_PROXY";
  throw new KvctlError("E_USAGE", `${name} must be an http proxy, got one for ${url.split(":", 1)[0]}`);
}

interface Target {
  readonly host: string;
  readonly port: string;
}

/**
 * Whether an entry of NO_PROXY means the target: `*`, an address, a network (`10.0.0.0/8`), a domain with all below it
 * (`example.com`) or only what is below it (`.example.com`, `*.example.com`); each but a network may have a port.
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
