// Both APIs of an etcd, opened for one command that moves keys.

import { GatewayError, V3Keys } from "@kv/gateway/moving";
import type { Difference, MovedNode, NodeMap, V3Picture } from "@kv/gateway/moving";
import { EtcdError, EtcdErrorCode } from "@kv/client";
import type { Client } from "@kv/client";
import type { Call } from "../commands/command.ts";
import { counted } from "../data/counted.ts";
import { findMember } from "../data/place.ts";
import { argumentError, KvctlError } from "../errors.ts";
import { ExitCode } from "../exit-codes.ts";
import type { Printer } from "../print.ts";
import { IMPORT_PATIENCE_MS, insisting } from "../write-entries.ts";
import { directoryReader, KEYS_ROOT, listingReader } from "./v2-tree.ts";
import type { V2Reader } from "./v2-tree.ts";

/** What a move works on. */
export interface Sides {
  /** The v2 API. */
  readonly client: Client;
  /** The same without a password. */
  readonly guest: Client;
  /** With `--from`: the v2 API of the etcd that gets the keys, without a password. */
  readonly own: Client | null;
  readonly v2: V2Reader;
  readonly v3: V3Keys;
}

/** A listing of everything takes its time. */
const TIMEOUT_MS = 30_000;

const NAMED_MAX = 5;

/** Removals at once: with users each costs etcd a password's hash. */
const CONCURRENCY = 10;

/** Opens both sides for `work`, and puts its failures into words. */
export async function withSides(
  { globals, flags, printer, credentials }: Call,
  work: (sides: Sides) => Promise<void>,
): Promise<ExitCode> {
  const dataDir = flags.text("data-dir");
  const walDir = flags.text("wal-dir");
  if (walDir !== undefined && dataDir === undefined) throw argumentError("--wal-dir goes with --data-dir");
  const place = dataDir === undefined ? null : await findMember(dataDir, walDir ?? "");
  const from = flags.text("from")?.split(",") ?? globals.endpoints;
  const timeoutMs = Math.max(globals.timeoutMs, TIMEOUT_MS);
  const user = await credentials();
  const { dialOptions, openSession } = await import("../session.ts");
  const options = {
    globals: { ...globals, endpoints: from, timeoutMs, totalTimeoutMs: 0 },
    printer,
    style: "keys",
    leavesHanging: false,
    sync: false,
  } as const;
  await using session = await openSession({ ...options, credentials: user });
  await using guests = await openSession({ ...options, credentials: undefined });
  const here = { ...options.globals, endpoints: globals.endpoints };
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
  return ExitCode.Success;
}

export function unixNanos(): bigint {
  return BigInt(Date.now()) * 1_000_000n;
}

/** What stops a move. */
export function failure(message: string, cause?: unknown): KvctlError {
  return new KvctlError("E_COMMAND", `Error:  ${message}`, { exitCode: ExitCode.ServerError, cause });
}

/** `/a, /b and 3 more`, as users know them. */
export function namesOf({ gone, changed }: Difference): string {
  const names = [...new Set([...changed, ...gone].map(({ path }) => path))];
  const shown = names.slice(0, NAMED_MAX).map(keyOf).join(", ");
  return names.length <= NAMED_MAX ? shown : `${shown} and ${names.length - NAMED_MAX} more`;
}

export function isEmpty({ gone, changed }: Difference): boolean {
  return gone.length === 0 && changed.length === 0;
}

/** `2 keys and 1 directory`: those of clients. */
export function sizeOf(nodes: NodeMap): string {
  const own = [...nodes.values()].filter(({ path }) => path.startsWith(`${KEYS_ROOT}/`));
  const directoryCount = own.filter(({ value }) => value === null).length;
  const directories = counted(directoryCount, "directory", "directories");
  return `${counted(own.length - directoryCount, "key")} and ${directories}`;
}

/** The key as the v2 API has it; a user or role as the store. */
export function keyOf(path: string): string {
  return path.startsWith(`${KEYS_ROOT}/`) ? path.slice(KEYS_ROOT.length) : path;
}

/** Removes nodes by the v2 API, a directory with all that is in it. Each comes before what is below it. */
export async function removeNodes(client: Client, nodes: readonly MovedNode[]): Promise<void> {
  const tops: MovedNode[] = [];
  let directory = "";
  for (const node of nodes) {
    if (directory !== "" && node.path.startsWith(`${directory}/`)) continue;
    tops.push(node);
    if (node.value === null) directory = node.path;
  }
  const rest = tops.values();
  // An election in the middle of hours does not end the move.
  const insist = insisting(IMPORT_PATIENCE_MS);
  let hasFailed = false;
  const work = async (): Promise<void> => {
    for (const node of rest) {
      if (hasFailed) return;
      try {
        await insist(() => removeNode(client, node));
      } catch (error) {
        hasFailed = true;
        throw error;
      }
    }
  };
  const workers = Array.from({ length: CONCURRENCY }, work);
  // All of them have ended before somebody else may move keys.
  await Promise.allSettled(workers);
  await Promise.all(workers);
}

async function removeNode(client: Client, { path, value }: MovedNode): Promise<void> {
  try {
    await client.keys.delete(keyOf(path), { recursive: value === null, idempotent: true });
  } catch (error) {
    if (!(error instanceof EtcdError && error.errorCode === EtcdErrorCode.KeyNotFound)) throw error;
  }
}

/** Gateways of another prefix go on as before, and may still pass requests on to v2. Those cannot be found from here. */
export function warnOfNoGateway({ gatewayCount }: V3Picture, printer: Printer): void {
  if (gatewayCount > 0) return;
  const cure = "if yours have a --gateway-prefix, name it here with --prefix";
  printer.error(`Warning:  no gateway runs that serves these keys: ${cure}`);
}
