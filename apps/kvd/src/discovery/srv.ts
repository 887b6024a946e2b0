// Bootstraps a cluster from DNS SRV records, which list the peer addresses. The record that matches an
// advertised peer URL is the local member.

import { lookup } from "node:dns/promises";
import type { Resolver } from "node:dns/promises";
import { isIP } from "node:net";
import { KvdError } from "../errors.ts";
import type { Logger } from "../log/logger.ts";
import { isSystemError } from "../log/system-error.ts";

/** The resolver methods that SRV discovery uses. */
export type NameService = Pick<Resolver, "resolveSrv" | "resolve4" | "resolve6">;

export interface SrvOptions {
  readonly domain: string;
  readonly name: string;
  readonly advertisePeerUrls: readonly string[];
  /**
   * True when bootstrapping a new cluster. Joining a running cluster requires a list of exactly its members.
   */
  readonly isNew: boolean;
}

const SERVICES = [
  ["_etcd-server-ssl", "https"],
  ["_etcd-server", "http"],
] as const;

interface SrvTarget {
  readonly service: string;
  readonly scheme: string;
  readonly host: string;
  readonly port: number;
  /** Empty if the host has no records yet or DNS did not respond. */
  readonly addresses: readonly string[];
}

/**
 * Builds the initial cluster, `name=url,name=url`, from a domain's SRV records. Other members get numbers as
 * names.
 *
 * @throws {KvdError} `E_CLUSTER`
 */
export async function clusterFromSrv(
  options: SrvOptions,
  names: NameService,
  logger: Logger,
): Promise<string> {
  const log = logger.child({ pkg: "discovery" });
  const own = await advertisedEndpoints(options.advertisePeerUrls, names, log);
  const found: SrvTarget[] = [];
  const failures: Error[] = [];
  for (const [service, scheme] of SERVICES) {
    const query = `${service}._tcp.${options.domain}`;
    try {
      // Resolve sequentially, to keep the order of the records.
      for (const { name: target, port } of await names.resolveSrv(query)) {
        const host = target.replace(/\.$/, "");
        const addresses = await addressesOf(target, names).catch(() => []); // logged below
        if (addresses.length === 0)
          log.warn(`couldn't resolve host ${host}:${port} during SRV discovery`, {
            code: "srv-host-unresolved",
          });
        // Keep unresolved hosts when bootstrapping. Machines that start together get their addresses at
        // different times, and the first one would otherwise form a separate cluster.
        const isListed = addresses.length > 0 || (options.isNew && host !== "");
        if (isListed) found.push({ service, scheme, host, port, addresses });
      }
    } catch (cause) {
      if (!isSystemError(cause)) throw cause;
      const reason = `error querying DNS SRV records for ${service} lookup ${query}: ${reasonOf(cause)}`;
      failures.push(new Error(reason, { cause }));
    }
  }
  const [, last] = failures;
  if (last === undefined) return listOf(found, { name: options.name, own, log });
  for (const { message } of failures) log.warn(message, { code: "srv-query-failed" });
  log.error("SRV discovery failed: too many errors querying DNS SRV records", { code: "srv-query-failed" });
  throw new KvdError("E_CLUSTER", `error setting up initial cluster: ${last.message}`, {
    fields: { code: "srv-query-failed" },
    cause: last,
  });
}

/**
 * Formats the records as `name=url`. The local member is matched by host name, or failing that by address.
 */
function listOf(
  found: readonly SrvTarget[],
  { name, own, log }: { readonly name: string; readonly own: ReadonlySet<string>; readonly log: Logger },
): string {
  // Prefer host names, because members may share a floating address.
  const matchesName = ({ host, port }: SrvTarget): boolean => own.has(hostPort(host, port));
  const matchesAddress = ({ port, addresses }: SrvTarget): boolean =>
    addresses.some((address) => own.has(hostPort(address, port)));
  const isOwn = found.some(matchesName) ? matchesName : matchesAddress;
  let nextNumber = 0;
  const nextPeerName = (): string => {
    const number = String(nextNumber++);
    return number === name ? nextPeerName() : number;
  };
  return found
    .map((one) => {
      const url = `${one.scheme}://${one.host}:${one.port}`;
      log.notice(`got bootstrap from DNS for ${one.service} at ${url}`);
      return `${isOwn(one) ? name : nextPeerName()}=${url}`;
    })
    .join(",");
}

/** Returns `host:port` for each advertised URL, both by name and by every resolved address. */
async function advertisedEndpoints(
  urls: readonly string[],
  names: NameService,
  log: Logger,
): Promise<ReadonlySet<string>> {
  const endpoints = new Set<string>();
  for (const url of urls) {
    const { hostname, host, port, protocol } = new URL(url);
    const name = hostname.replace(/^\[|\]$/g, "");
    const ownPort = Number(port) || (protocol === "https:" ? 443 : 80);
    try {
      for (const one of [name, ...(await addressesOf(name, names))]) endpoints.add(hostPort(one, ownPort));
    } catch (cause) {
      if (!isSystemError(cause)) throw cause;
      log.error(`couldn't resolve host ${host} during SRV discovery`, { code: "srv-host-unresolved" });
      const reason = `lookup ${hostname}: ${reasonOf(cause)}`;
      throw new KvdError("E_CLUSTER", `error setting up initial cluster: ${reason}`, {
        fields: { code: "srv-host-unresolved" },
        cause,
      });
    }
  }
  return endpoints;
}

function hostPort(host: string, port: number): string {
  return `${host.replace(/\.$/, "").toLowerCase()}:${port}`;
}

/**
 * Returns all addresses of a host, in no fixed order. Queries DNS first, then the system resolver, which
 * reads /etc/hosts.
 */
async function addressesOf(host: string, names: NameService): Promise<readonly string[]> {
  if (isIP(host) !== 0) return [host];
  for (const resolve of [() => names.resolve4(host), () => names.resolve6(host)]) {
    try {
      const addresses = await resolve();
      if (addresses.length > 0) return addresses;
    } catch (error) {
      if (!isSystemError(error)) throw error; // try the other address family, then /etc/hosts
    }
  }
  return (await lookup(host, { all: true })).map(({ address }) => address);
}

function reasonOf(error: { readonly code: string }): string {
  if (error.code === "EBADNAME") return "invalid domain name";
  if (error.code === "EBADRESP")
    return "EBADRESP: some Node.js versions reject SRV responses with compressed names; use --initial-cluster or another Node.js version";
  return error.code === "ENOTFOUND" || error.code === "ENODATA" ? "no such host" : error.code;
}
