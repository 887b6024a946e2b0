// Discovers endpoints from a domain's `_etcd-client-ssl._tcp` and `_etcd-client._tcp` SRV records.

import type { SrvRecord } from "node:dns";
import { Resolver } from "node:dns/promises";
import { KvctlError } from "../errors/kvctl-error.ts";

export type ResolveSrv = (name: string) => Promise<readonly SrvRecord[]>;

const LOOKUPS = [
  { scheme: "https", service: "_etcd-client-ssl._tcp" },
  { scheme: "http", service: "_etcd-client._tcp" },
];

/** Runs {@link srvEndpoints} with the system resolver, and cancels the lookup if `signal` is aborted. */
export async function discoverEndpoints(
  domain: string,
  usesTls: boolean,
  signal: AbortSignal | undefined,
): Promise<string[]> {
  const resolver = new Resolver();
  const cancel = (): void => resolver.cancel();
  signal?.addEventListener("abort", cancel, { once: true });
  try {
    return await srvEndpoints(domain, (name) => resolver.resolveSrv(name), usesTls);
  } catch (cause) {
    if (signal?.aborted !== true) throw cause;
    throw srvError(domain, "no DNS response within --total-timeout", cause);
  } finally {
    signal?.removeEventListener("abort", cancel);
  }
}

/**
 * Returns the domain's endpoints, https first and then by priority. With `usesTls`, it returns only https.
 *
 * @throws {KvctlError} E_COMMAND if there are none. Falling back to other endpoints could reach the wrong
 *   cluster.
 */
export async function srvEndpoints(domain: string, resolve: ResolveSrv, usesTls = false): Promise<string[]> {
  const lookups = LOOKUPS.filter(({ scheme }) => scheme === "https" || !usesTls);
  const found = await Promise.allSettled(lookups.map(({ service }) => resolve(`${service}.${domain}`)));
  const reasons = found.flatMap((lookup) => (lookup.status === "rejected" ? [String(lookup.reason)] : []));
  if (reasons.length === lookups.length) {
    const hint = reasons.some((reason) => reason.includes("EBADRESP"))
      ? ": some Node.js versions reject SRV responses with compressed names; use --endpoints or another Node.js version"
      : "";
    throw srvError(domain, `${reasons.join("; ")}${hint}`);
  }
  const endpoints = found.flatMap((lookup, offset) => {
    // The resolver fails for a service without records, which is normal for one of the two.
    if (lookup.status === "rejected") return [];
    return lookup.value
      .toSorted((a, b) => a.priority - b.priority)
      .map(({ name, port }) => ({ host: name.replace(/\.$/, ""), port }))
      .filter(({ host }) => host !== "") // the target "." means "service not offered"
      .map(({ host, port }) => `${lookups[offset]?.scheme}://${host}:${port}`);
  });
  if (endpoints.length > 0) return endpoints;
  throw srvError(domain, "the records list no endpoints");
}

function srvError(domain: string, reason: string, cause?: unknown): KvctlError {
  return new KvctlError("E_AWAY", `Error:  SRV discovery failed for ${domain}: ${reason}`, { cause });
}
