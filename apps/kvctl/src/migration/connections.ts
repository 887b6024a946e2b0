// Opens etcd's v2 and v3 APIs for a migration command, and provides helpers that those commands share.

import { GatewayError, V3Keys } from "@kv/gateway/internal";
import type { Difference, MigrationNode, NodeMap } from "@kv/gateway/internal";
import { EtcdErrorCode } from "@kv/client";
import type { Client } from "@kv/client";
import { isCode } from "@kv/client/internal";
import type { Call } from "../cli/command.ts";
import { nameSome, pluralize } from "../io/pluralize.ts";
import { findMember } from "../data/locate.ts";
import { argumentError, failure } from "../errors/kvctl-error.ts";
import type { Printer } from "../io/print.ts";
import { createRetrier, forEachConcurrently } from "../dump/bulk.ts";
import { directoryReader, KEYS_ROOT, listingReader } from "./v2-tree.ts";
import type { V2Reader } from "./v2-tree.ts";
import { dialOptions, openSession } from "../connection/session.ts";

export interface Connections {
  readonly client: Client;
  /** A client for the same endpoints that avoids the cost of a password check if it can. */
  readonly guest: Client;
  /** With `--from`, an unauthenticated client for the target cluster's v2 API. */
  readonly own: Client | null;
  readonly v2: V2Reader;
  readonly v3: V3Keys;
}

/** The minimum request timeout, because listing all keys is slow. */
const TIMEOUT_MS = 30_000;

const NAMED_MAX = 5;

/** The number of concurrent deletes. With authentication, each costs etcd a password hash. */
const CONCURRENCY = 10;

/** Opens the connections, runs `work`, and converts gateway errors to KvctlError. */
export async function withConnections(
  { globals, flags, printer, credentials }: Call,
  work: (connections: Connections) => Promise<void>,
): Promise<void> {
  const dataDir = flags.text("data-dir");
  const walDir = flags.text("wal-dir");
  if (walDir !== undefined && dataDir === undefined) throw argumentError("--wal-dir requires --data-dir");
  const place = dataDir === undefined ? null : await findMember(dataDir, walDir ?? "");
  const source = { ...globals, endpoints: flags.text("from")?.split(",") ?? globals.endpoints };
  const timeouts = { timeoutMs: Math.max(globals.timeoutMs, TIMEOUT_MS), totalTimeoutMs: 0 };
  const user = await credentials();
  const options = {
    globals: { ...source, ...timeouts },
    printer,
    style: "keys",
    product: "etcd",
    sync: false,
  } as const;
  await using session = await openSession({ ...options, credentials: user });
  // Without a password, a request runs as the certificate's user, who may have more permissions unless the user is root.
  const mayEscalate = source.certFile !== null && user?.username !== "root";
  await using guests = await openSession({ ...options, credentials: mayEscalate ? user : undefined });
  const here = { ...globals, ...timeouts };
  await using own = flags.has("from")
    ? await openSession({ ...options, globals: here, credentials: undefined })
    : null;
  await using v3 = new V3Keys({
    ...dialOptions(globals),
    user: user === undefined ? null : { name: user.username, password: user.password },
    prefix: flags.text("prefix") ?? "",
    now: unixNanos,
  });
  const { client } = session;
  const v2 = place === null ? listingReader(client) : directoryReader(place, client);
  try {
    await work({ client, guest: guests.client, own: own?.client ?? null, v2, v3 });
  } catch (cause) {
    if (!(cause instanceof GatewayError)) throw cause;
    throw failure(cause.message, cause);
  }
}

export function unixNanos(): bigint {
  return BigInt(Date.now()) * 1_000_000n;
}

/** Formats keys for a message, such as `/a, /b and 3 more`. */
export function listKeys(nodes: readonly MigrationNode[]): string {
  return nameSome([...new Set(nodes.map(({ path }) => path))].map(keyOf), NAMED_MAX);
}

/** Prints a warning that names the nodes, if there are any. */
export function warnIfAny(
  printer: Printer,
  nodes: readonly MigrationNode[],
  message: (names: string) => string,
): void {
  if (nodes.length > 0) printer.warn(message(listKeys(nodes)));
}

export function namesOf({ gone, changed }: Difference): string {
  return listKeys([...changed, ...gone]);
}

export function isEmpty({ gone, changed }: Difference): boolean {
  return gone.length === 0 && changed.length === 0;
}

/** Formats the number of client keys, such as `2 keys and 1 directory`. */
export function sizeOf(nodes: NodeMap): string {
  const own = [...nodes.values()].filter(({ path }) => path.startsWith(`${KEYS_ROOT}/`));
  const directoryCount = own.filter(({ value }) => value === null).length;
  const directories = pluralize(directoryCount, "directory", "directories");
  return `${pluralize(own.length - directoryCount, "key")} and ${directories}`;
}

/** Converts a store path to a v2 key. Paths of users and roles are returned unchanged. */
export function keyOf(path: string): string {
  return path.startsWith(`${KEYS_ROOT}/`) ? path.slice(KEYS_ROOT.length) : path;
}

/**
 * Deletes nodes through the v2 API, directories recursively. Each directory must precede its contents in
 * `nodes`.
 */
export async function removeNodes(client: Client, nodes: readonly MigrationNode[]): Promise<void> {
  const tops: MigrationNode[] = [];
  let directory = "";
  for (const node of nodes) {
    if (directory !== "" && node.path.startsWith(`${directory}/`)) continue;
    tops.push(node);
    if (node.value === null) directory = node.path;
  }
  const retry = createRetrier();
  await forEachConcurrently(tops, CONCURRENCY, (node) => retry(() => removeNode(client, node)));
}

async function removeNode(client: Client, { path, value }: MigrationNode): Promise<void> {
  try {
    await client.keys.delete(keyOf(path), { recursive: value === null, idempotent: true });
  } catch (error) {
    if (!isCode(error, EtcdErrorCode.KeyNotFound)) throw error;
  }
}
