// Finding the first members of a cluster in the DNS: SRV records name their peer addresses, and who
// resolves to an address that this member advertises is this member.

import { lookup } from "node:dns/promises";
import type { Resolver } from "node:dns/promises";
import { isIP } from "node:net";
import { KvdError } from "./errors.ts";
import type { Logger } from "./logger.ts";

/** What is asked of the DNS. */
export type NameService = Pick<Resolver, "resolveSrv" | "resolve4" | "resolve6">;

/** Who looks for a cluster. */
export interface SrvOptions {
  readonly domain: string;
  readonly name: string;
  readonly advertisePeerUrls: readonly string[];
  /** Whether the cluster begins with this list. One that runs is joined by a list of exactly its members. */
  readonly isNew: boolean;
}

const SERVICES = [
  ["_etcd-server-ssl", "https"],
  ["_etcd-server", "http"],
] as const;

/** An SRV record. */
interface Found {
  readonly service: string;
  readonly scheme: string;
  readonly host: string;
  readonly port: number;
  /** None: the DNS does not know the host yet, or does not answer. */
  readonly addresses: readonly string[];
}

/**
 * The initial cluster as the SRV records of a domain give it, `name=url,name=url`. Members other than
 * the own one are called by numbers.
 *
 * @throws {KvdError} `E_CLUSTER`
 */
export async function clusterFromSrv(
  options: SrvOptions,
  names: NameService,
  logger: Logger,
): Promise<string> {
  const log = logger.child({ pkg: "discovery" });
  const own = await ownPlaces(options.advertisePeerUrls, names, log);
  const found: Found[] = [];
  const failures: Error[] = [];
  for (const [service, scheme] of SERVICES) {
    const query = `${service}._tcp.${options.domain}`;
    try {
      // In this order, which is that of the list.
      for (const { name: target, port } of await names.resolveSrv(query)) {
        const host = target.replace(/\.$/, "");
        const addresses = await addressesOf(target, names).catch(() => []); // said below
        if (addresses.length === 0) log.warn(`couldn't resolve host ${host}:${port} during SRV discovery`);
        // Machines that start together get their addresses one after the other: without the others the first one would be a
        // cluster of its own, and they another one beside it.
        const isListed = addresses.length > 0 || (options.isNew && host !== "");
        if (isListed) found.push({ service, scheme, host, port, addresses });
      }
    } catch (cause) {
      if (!isDnsError(cause)) throw cause;
      const reason = `error querying DNS SRV records for ${service} lookup ${query}: ${reasonOf(cause)}`;
      failures.push(new Error(reason, { cause }));
    }
  }
  const [, last] = failures;
  if (last === undefined) return listOf(found, { name: options.name, own, log });
  for (const { message } of failures) log.warn(message);
  log.error("SRV discovery failed: too many errors querying DNS SRV records");
  throw new KvdError("E_CLUSTER", `error setting up initial cluster: ${last.message}`, { cause: last });
}

/** `name=url` of each. The own member is the one of its name; else the one that shares an address with it. */
function listOf(
  found: readonly Found[],
  { name, own, log }: { readonly name: string; readonly own: ReadonlySet<string>; readonly log: Logger },
): string {
  // Members may share an address that moves between them, but no name.
  const isNamed = ({ host, port }: Found): boolean => own.has(placeOf(host, port));
  const isThere = ({ port, addresses }: Found): boolean =>
    addresses.some((address) => own.has(placeOf(address, port)));
  const isOwn = found.some(isNamed) ? isNamed : isThere;
  let nextNumber = 0;
  const numberOfOther = (): string => {
    const number = String(nextNumber++);
    return number === name ? numberOfOther() : number;
  };
  return found
    .map((one) => {
      const url = `${one.scheme}://${one.host}:${one.port}`;
      log.notice(`got bootstrap from DNS for ${one.service} at ${url}`);
      return `${isOwn(one) ? name : numberOfOther()}=${url}`;
    })
    .join(",");
}

/** The advertised places: as they are named, and at each of their addresses. */
async function ownPlaces(
  urls: readonly string[],
  names: NameService,
  log: Logger,
): Promise<ReadonlySet<string>> {
  const places = new Set<string>();
  for (const url of urls) {
    const { hostname, host, port, protocol } = new URL(url);
    const name = hostname.replace(/^\[|\]$/g, "");
    const ownPort = Number(port) || (protocol === "https:" ? 443 : 80);
    try {
      for (const one of [name, ...(await addressesOf(name, names))]) places.add(placeOf(one, ownPort));
    } catch (cause) {
      if (!isDnsError(cause)) throw cause;
      log.error(`couldn't resolve host ${host} during SRV discovery`);
      const reason = `lookup ${hostname}: ${reasonOf(cause)}`;
      throw new KvdError("E_CLUSTER", `error setting up initial cluster: ${reason}`, { cause });
    }
  }
  return places;
}

function placeOf(host: string, port: number): string {
  return `${host.replace(/\.$/, "").toLowerCase()}:${port}`;
}

/** All addresses of a host, whose order is another one each time: by the DNS, else as the system knows it (its hosts file). */
async function addressesOf(host: string, names: NameService): Promise<readonly string[]> {
  if (isIP(host) !== 0) return [host];
  for (const resolve of [() => names.resolve4(host), () => names.resolve6(host)]) {
    try {
      const addresses = await resolve();
      if (addresses.length > 0) return addresses;
    } catch (error) {
      if (!isDnsError(error)) throw error; // a name of the other family, or of the hosts file
    }
  }
  return (await lookup(host, { all: true })).map(({ address }) => address);
}

function isDnsError(error: unknown): error is Error & { readonly code: string } {
  return error instanceof Error && "syscall" in error && "code" in error && typeof error.code === "string";
}

function reasonOf(error: { readonly code: string }): string {
  if (error.code === "EBADNAME") return "this is no name of a domain";
  if (error.code === "EBADRESP")
    return "EBADRESP: some releases of Node.js refuse SRV answers with compressed names: use --initial-cluster, or another Node.js";
  return error.code === "ENOTFOUND" || error.code === "ENODATA" ? "no such host" : error.code;
}
