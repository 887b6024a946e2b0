// All keys of the v2 API, as a server lists them or as a data directory has them.

import { setTimeout as delay } from "node:timers/promises";
import { ClientError, EtcdError } from "@kv/client";
import type { Client, Node } from "@kv/client";
import type { MovedNode } from "@kv/gateway/moving";
import type { MemberPlace } from "../data/place.ts";
import { readMember } from "../data/read-member.ts";
import type { MemberData } from "../data/read-member.ts";
import { KvctlError } from "../errors.ts";
import { ExitCode } from "../exit-codes.ts";

/** Where clients' keys, and users with their roles, are in a store. */
export const KEYS_ROOT = "/1";
const USERS_ROOT = "/2";

/** A node as it stands in v2. */
export interface V2Node extends MovedNode {
  readonly modifiedIndex: number;
}

/** The keys of one moment. */
export interface V2Tree {
  /** `X-Etcd-Index`. */
  readonly index: number;
  readonly nodes: ReadonlyMap<string, V2Node>;
}

/** Reads all keys, as often as it is asked. */
export interface V2Reader {
  /** Also hidden keys, users and roles. */
  readonly seesAll: boolean;
  readonly read: () => Promise<V2Tree>;
  /** The index of the server now; 0 without one. */
  readonly index: () => Promise<number>;
}

/** A member writes what the cluster has agreed on with the next entry of its log. */
const LOOK_INTERVAL_MS = 50;
const PATIENCE_MS = 5_000;

/** However long they take: a large directory is read in seconds. */
const LOOKS_MIN = 3;

/** What a server lists. */
export function listingReader(client: Client): V2Reader {
  return {
    seesAll: false,
    index: async () => (await indexOf(client)) ?? 0,
    read: async () => {
      await requireV2(client, "start etcd with --enable-v2, or name a data directory (--data-dir)");
      const { node, etcdIndex } = await client.keys.get("/", { recursive: true, quorum: true });
      return { index: etcdIndex, nodes: new Map(nodesIn(node).map((one) => [one.path, one])) };
    },
  };
}

/** What a member has on its disk; as new as the server, if there is one that speaks v2. */
export function directoryReader(place: MemberPlace, client: Client): V2Reader {
  let isEtcd35 = false; // known from the first reading on, so that those for which gateways wait are quick
  return {
    seesAll: true,
    index: async () => (await indexOf(client)) ?? 0,
    read: async () => {
      const wanted = await indexOf(client);
      const deadlineMs = performance.now() + PATIENCE_MS;
      for (let looks = 1; ; looks++) {
        const data = await readMember(place, Infinity, { isEtcd35 });
        isEtcd35 = data.state.revisedAt !== null;
        const tree = treeOf(data);
        if (wanted === null || tree.index === wanted) return tree;
        if (tree.index > wanted) {
          refuseAhead(place, tree, await indexOf(client));
          return tree;
        }
        if (looks >= LOOKS_MIN && performance.now() > deadlineMs) {
          const reason = `it ends at index ${tree.index}, and the server is at ${wanted}: is it that of a stopped or removed member, or of another cluster? If its member runs, name that as the only endpoint`;
          throw new KvctlError("E_COMMAND", `Error:  ${place.directory}: ${reason}`);
        }
        await delay(LOOK_INTERVAL_MS);
        await indexOf(client);
      }
    },
  };
}

/** `index`: of the server, asked after the directory was read. No member of its cluster has come further. */
function refuseAhead({ directory }: MemberPlace, tree: V2Tree, index: number | null): void {
  if (index === null || tree.index <= index) return;
  const reason = `it ends at index ${tree.index}, and the server is only at ${index}: is it one from before a restore, or of another cluster?`;
  const cure =
    "Name that of a member which runs, or its cluster with --from. If it is one, let it write a snapshot (--snapshot-count 1)";
  throw new KvctlError("E_COMMAND", `Error:  ${directory}: ${reason} ${cure}`);
}

/** For who writes v2, or lets gateways rely on it: a data directory does not tell whether it is served. */
export async function requireV2(
  client: Client,
  cure = "start etcd with --enable-v2, which 3.6 does not have",
): Promise<void> {
  if ((await indexOf(client)) !== null) return;
  const endpoints = client.endpoints.join(", ");
  throw new KvctlError("E_COMMAND", `Error:  there is no v2 API at ${endpoints}: ${cure}`, {
    exitCode: ExitCode.ServerError,
  });
}

/** Whether a listing shows it: neither its name nor one above begins with `_`. */
export function isListed(path: string): boolean {
  return path.startsWith(`${KEYS_ROOT}/`) && !path.includes("/_");
}

/** The index, by a read that the log gets an entry of; null: there is no v2 API. */
async function indexOf(client: Client): Promise<number | null> {
  try {
    return (await client.keys.get("/", { quorum: true })).etcdIndex;
  } catch (error) {
    const isAnswer =
      error instanceof EtcdError || (error instanceof ClientError && error.code === "E_BAD_RESPONSE");
    if (isAnswer && !(error instanceof EtcdError && error.errorCode !== null)) return null;
    throw error;
  }
}

function treeOf({ place, log, state, stateProblem }: MemberData): V2Tree {
  const damage = log.error?.message ?? stateProblem;
  if (damage !== null) {
    throw new KvctlError("E_FILE", `Error:  ${place.directory} is damaged: ${damage}`, {
      exitCode: ExitCode.Unhealthy,
    });
  }
  const nodes = new Map<string, V2Node>();
  for (const { path, value, expiration, modifiedIndex } of state.store.walk("/")) {
    const isMoved = path.startsWith(`${KEYS_ROOT}/`) || path.startsWith(`${USERS_ROOT}/`);
    if (isMoved) nodes.set(path, { path, value, expiration, modifiedIndex });
  }
  return { index: state.store.index, nodes };
}

/** The nodes below one, a directory before what is in it. */
function nodesIn(top: Node): V2Node[] {
  const found: V2Node[] = [];
  const waiting = [...(top.nodes ?? [])];
  for (let node = waiting.pop(); node !== undefined; node = waiting.pop()) {
    const expiration = node.expiration === null ? null : BigInt(Date.parse(node.expiration)) * 1_000_000n;
    const value = node.dir ? null : (node.value ?? "");
    found.push({ path: KEYS_ROOT + node.key, value, expiration, modifiedIndex: node.modifiedIndex });
    for (const child of node.nodes ?? []) waiting.push(child);
  }
  return found;
}
