// Client endpoints from DNS: `_etcd-client-ssl._tcp` and `_etcd-client._tcp` of a domain.

import type { SrvRecord } from "node:dns";
import { Resolver } from "node:dns/promises";
import { KvctlError } from "./errors.ts";

/** Looks up SRV records. */
export type ResolveSrv = (name: string) => Promise<readonly SrvRecord[]>;

const LOOKUPS = [
  { scheme: "https", service: "_etcd-client-ssl._tcp" },
  { scheme: "http", service: "_etcd-client._tcp" },
];

/** {@link srvEndpoints} by the system's resolver; given up when `signal` is aborted. */
export async function discoverEndpoints(domain: string, signal: AbortSignal | undefined): Promise<string[]> {
  const resolver = new Resolver();
  const cancel = (): void => resolver.cancel();
  signal?.addEventListener("abort", cancel, { once: true });
  try {
    return await srvEndpoints(domain, (name) => resolver.resolveSrv(name));
  } catch (cause) {
    if (signal?.aborted !== true) throw cause;
    const message = `Error:  no endpoints of ${domain}: DNS did not answer within --total-timeout`;
    throw new KvctlError("E_COMMAND", message, { cause });
  } finally {
    signal?.removeEventListener("abort", cancel);
  }
}

/**
 * The endpoints that the domain lists, https first, then by priority.
 *
 * @throws {KvctlError} E_COMMAND if there are none: other endpoints may be of another cluster
 */
export async function srvEndpoints(domain: string, resolve: ResolveSrv): Promise<string[]> {
  const found = await Promise.allSettled(LOOKUPS.map(({ service }) => resolve(`${service}.${domain}`)));
  const reasons = found.flatMap((lookup) => (lookup.status === "rejected" ? [String(lookup.reason)] : []));
  if (reasons.length === LOOKUPS.length) {
    const cure = reasons.some((reason) => reason.includes("EBADRESP"))
      ? ": some releases of Node.js refuse SRV answers with compressed names: use --endpoints, or another Node.js"
      : "";
    throw new KvctlError("E_COMMAND", `Error:  no endpoints of ${domain}: ${reasons.join("; ")}${cure}`);
  }
  const endpoints = found.flatMap((lookup, offset) => {
    // A service without records is an error of the resolver, and usual for one of the two.
    if (lookup.status === "rejected") return [];
    return lookup.value
      .toSorted((a, b) => a.priority - b.priority)
      .map(({ name, port }) => ({ host: name.replace(/\.$/, ""), port }))
      .filter(({ host }) => host !== "") // the root stands for "not offered here"
      .map(({ host, port }) => `${LOOKUPS[offset]?.scheme}://${host}:${port}`);
  });
  if (endpoints.length > 0) return endpoints;
  throw new KvctlError("E_COMMAND", `Error:  no endpoints of ${domain}: its SRV records name none`);
}
