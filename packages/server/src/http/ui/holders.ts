// Finds the service instances and the locks below some directories, one page at a time. The console polls these
// pages, because a heartbeat changes a key's remaining time without a watch event.

import { isV3Contender } from "@kv/shared/contender-keys";
import type { NodeExtern } from "@kv/store";
import { copyExtern, isValuePath, keyOfStorePath, valueLengthOf } from "@kv/store/internal";
import { byLockOrder, isLockKey } from "../../api/recipe-keys.ts";
import type { Server } from "../../api/server-api.ts";
import { clientKey, valueStart } from "../../streams/node-json.ts";
import type { RouteCall } from "../routing/route-call.ts";
import { leaseUserOf } from "../call/lease-access.ts";
import { PREVIEW_UNITS, type KeyReader } from "./key-reader.ts";
import { namesOf, searchPattern } from "./search.ts";

/** The number of services whose instances are counted separately. */
const SERVICES_MAX = 24;
/** The number of keys returned per lock: the holder and the first waiters. */
const LOCK_KEYS_MAX = 51;

/** A page omits longer keys. One key can have megabytes, which every child of such a directory repeats. */
export const KEY_UNITS_MAX = 1_024;

/** Selects a page. */
export interface PageQuery {
  /** The directories to search, which need not exist. */
  readonly key: readonly string[];
  /** Text that the key or the value must contain. */
  readonly text: string;
  readonly start: number;
  readonly limit: number;
}

interface Deps {
  readonly server: Server;
  readonly reader: KeyReader;
}

/** Returns a page of the files below the directories, and the number of files in each of the first parents. */
export async function listInstances(
  call: RouteCall,
  query: PageQuery,
  { server, reader }: Deps,
): Promise<object> {
  const matches = filterOf(query);
  const services = new Map<string, number>();
  const instances: object[] = [];
  let hasMoreServices = false;
  let tooLongCount = 0;
  let total = 0;
  await reader.visitExisting(call, query.key, {
    recursive: true,
    sorted: true,
    node(node) {
      // A v3 service that names its key after its lease looks like a candidate in an election.
      const isLock = isV3Contender(node) ? valueLengthOf(node) === 0 : isLockKey(node);
      if (node.dir || isLock || !matches(node)) return;
      if (node.key.length > KEY_UNITS_MAX) {
        tooLongCount++;
        return;
      }
      if (total++ >= query.start && instances.length < query.limit) instances.push(rowOf(node, call, server));
      const service = parentOf(node);
      const count = services.get(service) ?? 0;
      if (count > 0 || services.size < SERVICES_MAX) services.set(service, count + 1);
      else hasMoreServices = true;
    },
  });
  return { total, tooLongCount, instances, services: [...services], hasMoreServices };
}

/** Returns a page of the directories that contain a lock's key, each with its holder and first waiters. */
export async function listLocks(call: RouteCall, query: PageQuery, deps: Deps): Promise<object> {
  const matches = filterOf(query);
  const directories: string[] = [];
  /** The last lock found, and the locks that contain it, whose keys may continue after it. */
  let open: string[] = [];
  let tooLongCount = 0;
  let total = 0;
  await deps.reader.visitExisting(call, query.key, {
    recursive: true,
    sorted: true,
    node(node, isRequested) {
      if (isRequested || !isLockKey(node) || !matches(node)) return;
      if (node.key.length > KEY_UNITS_MAX) {
        tooLongCount++;
        return;
      }
      const directory = parentOf(node);
      if (open.includes(directory)) return;
      open = [...open.filter((outer) => directory.startsWith(outer)), directory];
      if (total++ >= query.start && directories.length < query.limit) directories.push(directory);
    },
  });
  const locks = [];
  for (const directory of directories) locks.push(await readLock(call, directory, deps));
  return { total, tooLongCount, locks: locks.filter(({ keyCount }) => keyCount > 0) };
}

/** Reads every file of the directory, because clients also wait for a file that no lock has created. */
async function readLock(
  call: RouteCall,
  key: string,
  { server, reader }: Deps,
): Promise<{ key: string; keyCount: number; keys: object[] }> {
  let nodes: NodeExtern[] = [];
  let keyCount = 0;
  const oldest = (): NodeExtern[] => nodes.toSorted(byLockOrder).slice(0, LOCK_KEYS_MAX);
  await reader.visitExisting(call, [key], {
    recursive: false,
    node(node) {
      if (node.dir || isValuePath(node.key)) return;
      keyCount++;
      if (node.key.length > KEY_UNITS_MAX) return;
      if (nodes.push(withPosition(node, server)) > 4 * LOCK_KEYS_MAX) nodes = oldest();
    },
  });
  return { key, keyCount, keys: oldest().map((node) => rowOf(node, call, server)) };
}

/** Adds the create revision of a v3 contender, because a Proclaim resets its createdIndex. */
function withPosition(node: NodeExtern, server: Server): NodeExtern {
  const key = isV3Contender(node) ? keyOfStorePath(node.key) : null;
  if (key === null) return node;
  const createRevision =
    (server.mode === "gateway" ? null : server.v3.keys.get(key))?.createRevision ?? node.createdIndex;
  return Object.assign(copyExtern(node, { createdIndex: createRevision }), { createRevision });
}

function filterOf({ text }: PageQuery): (node: NodeExtern) => boolean {
  const pattern = searchPattern(text);
  return (node) =>
    text === "" ||
    namesOf(clientKey(node.key)).some((name) => pattern.test(name)) ||
    pattern.test(node.value ?? "");
}

function parentOf({ key }: NodeExtern): string {
  return clientKey(key.slice(0, key.lastIndexOf("/")));
}

/** Does not reveal the remaining time of another user's lease, or of any lease to a guest. */
function rowOf(node: NodeExtern, { caller }: RouteCall, server: Server): object {
  const { key, createdIndex, expiration, ttl, lease: id } = node;
  const leases = server.mode === "gateway" || caller.identity.kind === "guest" ? null : server.leases.local;
  const lease = id === undefined ? null : leases?.get(id, leaseUserOf(caller.identity));
  const secondsLeft = expiration === null ? null : Math.max(0, ttl);
  return {
    key: clientKey(key),
    value: valueStart(node, PREVIEW_UNITS) ?? "",
    createdIndex,
    lease: id ?? null,
    remaining: leases && lease ? leases.remainingSeconds(lease) : secondsLeft,
  };
}
