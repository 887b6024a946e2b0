// Parses members and their addresses, and renders a member's kvd.yaml and the administrator's admin.env.

import { isIP } from "node:net";
import { join, resolve } from "node:path";
import { argumentError } from "../errors/kvctl-error.ts";
import { shellWord } from "../io/shell-quote.ts";

/** A `NAME=HOST,…` argument. The member advertises the first host, and its certificate covers all. */
export interface Member {
  readonly name: string;
  readonly hosts: readonly string[];
}

/** The settings that all members share. cluster.json stores them for members that are added later. */
export interface ClusterSettings {
  readonly token: string;
  /** The initial members, as `NAME=PEER_URL`. */
  readonly initialCluster: readonly string[];
  readonly clientPort: number;
  readonly peerPort: number;
  readonly dataDir: string;
}

/** A name is also a file name and a CN, which is limited to 64 characters. */
const NAME = /^[a-z\d][\w.@-]{0,63}$/i;
/** Names that would collide with the directory's own files, also on a case-insensitive file system. */
const RESERVED_NAME = /^(?:client-)?ca$|\.(?:crt|key|env|json)$/i;
/** A host name. Its last label is not a number, because URLs would treat that as an IPv4 address. */
const DNS_NAME = /^(?=.{1,253}$)(?:(?!-)[\w-]{1,63}(?<!-)\.)*(?!-|\d+$|0x[\da-f]*$)[\w-]{1,63}(?<!-)$/;

/**
 * Parses `NAME` and `NAME=HOST,…` arguments.
 *
 * @throws {KvctlError} E_ARGUMENT
 */
export function parseMembers(words: readonly string[]): readonly Member[] {
  const members = words.map((word) => {
    const [name = "", list] = word.split(/=(.*)/s);
    if (!NAME.test(name))
      throw argumentError(`invalid name "${name}": use up to 64 letters, digits and the characters . _ - @`);
    if (RESERVED_NAME.test(name)) throw argumentError(`the name ${name} is reserved`);
    return { name, hosts: [...new Set(list?.split(",").map(parseHost))] };
  });
  const name = firstDuplicate(members.map((member) => member.name.toLowerCase()));
  if (name !== undefined) throw argumentError(`the name ${name} is given twice`);
  const host = firstDuplicate(members.flatMap(({ hosts }) => hosts.slice(0, 1)));
  if (host === undefined) return members;
  throw argumentError(
    `two members have the host ${host}; on one machine, use 127.0.0.1, 127.0.0.2 and so on`,
  );
}

function parseHost(text: string): string {
  const host = text.replace(/^\[(.*)\]$/, "$1").toLowerCase();
  const isValid = isIP(host) === 0 ? DNS_NAME.test(host) : !host.includes("%");
  if (!isValid)
    throw argumentError(`invalid host "${text}": expected an IP address or DNS name without scheme or port`);
  // Spell IPv6 addresses as URLs do, so that equal addresses compare equal.
  const canonical = isIP(host) === 6 ? new URL(`https://[${host}]`).hostname.slice(1, -1) : host;
  if (canonical !== "0.0.0.0" && canonical !== "::") return canonical;
  throw argumentError(`invalid host "${text}": use the address at which clients and peers reach the member`);
}

function firstDuplicate(items: readonly string[]): string | undefined {
  return items.find((item, at) => items.indexOf(item) !== at);
}

/**
 * Parses cluster.json, and throws if it is invalid. With zod here, the bundler would split zod into one more chunk
 * for every other command to load.
 */
export function parseSettings(text: string): ClusterSettings {
  const { token, initialCluster, clientPort, peerPort, dataDir }: Record<string, unknown> = JSON.parse(text);
  if (typeof token !== "string" || typeof dataDir !== "string")
    throw new Error("token and dataDir must be strings");
  if (typeof clientPort !== "number" || typeof peerPort !== "number")
    throw new Error("clientPort and peerPort must be numbers");
  if (!Array.isArray(initialCluster)) throw new Error("initialCluster must be a list");
  return { token, initialCluster: initialCluster.map(String), clientPort, peerPort, dataDir };
}

/** Returns the URL that a member advertises for a port. */
export function urlOf({ hosts: [host = ""] }: Pick<Member, "hosts">, port: number): string {
  return `https://${isIP(host) === 6 ? `[${host}]` : host}:${port}`;
}

/** Renders kvd.yaml. A JSON string is also a valid YAML string. */
export function memberConfig(member: Member, settings: ClusterSettings): string {
  const { token, initialCluster, clientPort, peerPort, dataDir } = settings;
  const [host = "", ...others] = member.hosts;
  // A DNS name may resolve to a loopback address on its own machine, as it does on Debian.
  const isBindable = others.length === 0 && (isIP(host) !== 0 || host === "localhost");
  const listener = isBindable ? member : { hosts: ["0.0.0.0"] };
  return `# Start this member with: kvd --config-file kvd.yaml
# Relative paths start at this file's directory.
base-dir: .
name: ${JSON.stringify(member.name)}
data-dir: ${JSON.stringify(dataDir)}

listen-client-urls: ${urlOf(listener, clientPort)}
advertise-client-urls: ${urlOf(member, clientPort)}
listen-peer-urls: ${urlOf(listener, peerPort)}
initial-advertise-peer-urls: ${urlOf(member, peerPort)}

initial-cluster-state: auto
initial-cluster-token: ${JSON.stringify(token)}
initial-cluster:
${initialCluster.map((peer) => `  - ${JSON.stringify(peer)}`).join("\n")}

client-transport-security:
  cert-file: member.crt
  key-file: member.key
  trusted-ca-file: client-ca.crt
  client-cert-auth: true
peer-transport-security:
  cert-file: member.crt
  key-file: member.key
  trusted-ca-file: ca.crt
  client-cert-auth: true
`;
}

/** Renders admin.env. Its paths are absolute, because a POSIX shell cannot locate a file that it sources. */
export function adminEnvironment(directory: string, endpoints: readonly string[]): string {
  const pathOf = (file: string): string => shellWord(join(resolve(directory), file));
  return `# Source this file to point kvctl and etcdctl at the cluster. If you move the directory, update the paths.
export ETCDCTL_ENDPOINTS=${shellWord(endpoints.join(","))}
export ETCDCTL_CA_FILE=${pathOf("ca.crt")}
export ETCDCTL_CERT_FILE=${pathOf("admin.crt")}
export ETCDCTL_KEY_FILE=${pathOf("admin.key")}
# etcdctl 3 has other names for the same files.
export ETCDCTL_CACERT=${pathOf("ca.crt")}
export ETCDCTL_CERT=${pathOf("admin.crt")}
export ETCDCTL_KEY=${pathOf("admin.key")}
`;
}
