// Parses URL lists and --initial-cluster as etcd does. Operators and clients match etcd's error messages.

import { lookup } from "node:dns/promises";
import { isIP } from "node:net";
import { parsePeerUrl } from "@kv/rafthttp";
import type { ServerConfig } from "../config/config.ts";
import type { Member } from "../api/server-api.ts";

/** An invalid URL or URL list. The message is etcd's. */
export class UrlError extends Error {
  override readonly name = "UrlError";
}

/** Validates, trims and sorts a list of peer or client URLs. @throws {UrlError} */
export function parseUrls(urls: readonly string[]): readonly string[] {
  if (urls.length === 0) throw new UrlError("no valid URLs given");
  return urls.map((url) => checkUrl(url.trim())).toSorted(compareBytewise);
}

/** Like {@link parseUrls}, and also requires that the transport can dial each URL. @throws {UrlError} */
export function parsePeerUrls(urls: readonly string[]): readonly string[] {
  const parsed = parseUrls(urls);
  const unusable = parsed.find((url) => !isPeerUrl(url));
  if (unusable !== undefined) throw new UrlError(`URL does not name a host and a port: ${unusable}`);
  return parsed;
}

/** Whether the transport can use a URL. */
export function isPeerUrl(url: string): boolean {
  try {
    parsePeerUrl(url);
    return true;
  } catch {
    return false;
  }
}

function checkUrl(url: string): string {
  const match = /^(https?):\/\/([^/?#]*)([^?#]*)/i.exec(url);
  if (match === null) throw new UrlError(`URL scheme must be http or https: ${url}`);
  const [, scheme = "", authority = "", path = ""] = match;
  const host = authority.slice(authority.lastIndexOf("@") + 1);
  if (!/^(\[[^\]]*\]|[^:[\]]*):\d*$/.test(host)) {
    throw new UrlError(`URL address does not have the form "host:port": ${url}`);
  }
  if (path !== "") throw new UrlError(`URL must not contain a path: ${url}`);
  return scheme.toLowerCase() + url.slice(scheme.length); // IDs are hashes of this text
}

/**
 * Parses `name=url,name=url`. A name may repeat, and empty items are skipped.
 *
 * @returns the sorted URLs of each name, in order of first occurrence.
 * @throws {UrlError}
 */
export function parseInitialCluster(text: string): ReadonlyMap<string, readonly string[]> {
  const listed = new Map<string, string[]>();
  for (const item of text.split(",")) {
    const trimmed = item.trim();
    if (trimmed === "") continue;
    const at = trimmed.indexOf("=");
    const name = at < 0 ? trimmed : trimmed.slice(0, at);
    const url = at < 0 ? "" : trimmed.slice(at + 1);
    const urls = listed.get(name);
    if (urls === undefined) listed.set(name, [url]);
    else urls.push(url);
  }
  return new Map([...listed].map(([name, urls]) => [name, parsePeerUrls(urls)]));
}

type InitialCluster = Pick<ServerConfig, "name" | "initialCluster">;

/** The other members in --initial-cluster. None if it is malformed, because a restart does not need it. */
export function otherInitialMembers(config: InitialCluster): Pick<Member, "name" | "peerUrls">[] {
  try {
    const members = [...parseInitialCluster(config.initialCluster)];
    return members.flatMap(([name, peerUrls]) => (name === config.name ? [] : [{ name, peerUrls }]));
  } catch (error) {
    if (error instanceof UrlError) return [];
    throw error;
  }
}

/** The sorted peer URLs of {@link otherInitialMembers}. */
export function otherInitialUrls(config: InitialCluster): readonly string[] {
  const urls = otherInitialMembers(config).flatMap(({ peerUrls }) => peerUrls);
  return urls.toSorted(compareBytewise);
}

/** Formats an initial cluster as etcd prints it, sorted bytewise. */
export function formatInitialCluster(cluster: ReadonlyMap<string, readonly string[]>): string {
  return [...cluster]
    .flatMap(([name, urls]) => urls.map((url) => `${name}=${url}`))
    .toSorted(compareBytewise)
    .join(",");
}

/** Resolves all addresses of a host name; rejects if it has none. */
type AddressesOf = (host: string) => Promise<readonly { readonly address: string }[]>;

/** The variants of one URL, one for each address of its host. */
type ResolvedUrls = readonly string[];

const systemAddresses: AddressesOf = (host) => lookup(host, { all: true });

/** Whether two URL lists are equal after resolving host names. */
export async function sameUrls(
  a: readonly string[],
  b: readonly string[],
  addressesOf: AddressesOf = systemAddresses,
): Promise<boolean> {
  if (a.length !== b.length) return false;
  const left = a.toSorted(compareBytewise);
  const right = b.toSorted(compareBytewise);
  if (left.every((url, i) => url === right[i])) return true;
  const resolvedLeft = await Promise.all(left.map((url) => resolveHost(url, addressesOf)));
  const resolvedRight = await Promise.all(right.map((url) => resolveHost(url, addressesOf)));
  return areAllAmong(resolvedLeft, resolvedRight) && areAllAmong(resolvedRight, resolvedLeft);
}

/** Whether each of `some` shares an address with one of `others`. A name may have IPv4 and IPv6 addresses. */
function areAllAmong(some: readonly ResolvedUrls[], others: readonly ResolvedUrls[]): boolean {
  return some.every((urls) => others.some((other) => other.some((url) => urls.includes(url))));
}

/** Replaces the host name with each of its addresses. `localhost` and IP addresses are not resolved. */
async function resolveHost(url: string, addressesOf: AddressesOf): Promise<ResolvedUrls> {
  if (!URL.canParse(url)) return [url]; // a peer's URL parser may be more lenient
  const { protocol, hostname, port } = new URL(url);
  const host = hostname.replace(/^\[|\]$/g, "");
  if (host === "" || host === "localhost" || isIP(host) !== 0) return [url];
  try {
    const found = await addressesOf(host);
    const hosts = found.map(({ address }) => (isIP(address) === 6 ? `[${address}]` : address));
    return hosts.map((one) => `${protocol}//${one}:${port}`);
  } catch {
    return [url]; // an unresolvable name equals only itself
  }
}

/** Compares strings by their UTF-8 bytes, as Go does. */
export function compareBytewise(a: string, b: string): number {
  return Buffer.compare(Buffer.from(a), Buffer.from(b));
}
