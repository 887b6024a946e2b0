// Reads all v2 keys, from a server's listing or from a data directory.

import { setTimeout as delay } from "node:timers/promises";
import { ClientError, EtcdError } from "@kv/client";
import type { Client, Node } from "@kv/client";
import type { MigrationNode } from "@kv/gateway/internal";
import type { MemberPaths } from "../data/locate.ts";
import { readMember } from "../data/read-member.ts";
import type { MemberData } from "../data/read-member.ts";
import { KvctlError, failure } from "../errors/kvctl-error.ts";
import { ExitCode } from "../errors/exit-codes.ts";
import { isHidden } from "../tree/key-path.ts";
import { walk } from "../tree/walk.ts";
import { V2_READ } from "../tree/read-tree.ts";

/** The store paths of client keys, and of users and roles. */
export const KEYS_ROOT = "/1";
const USERS_ROOT = "/2";

export interface V2Node extends MigrationNode {
  readonly modifiedIndex: number;
}

/** All keys at one index. */
export interface V2Tree {
  /** `X-Etcd-Index`. */
  readonly index: number;
  readonly nodes: ReadonlyMap<string, V2Node>;
}

/** A source of v2 keys that can be read repeatedly. */
export interface V2Reader {
  /** Whether it includes hidden keys, users and roles. */
  readonly includesHidden: boolean;
  readonly read: () => Promise<V2Tree>;
  /** Returns the server's current index, or 0 if it has no v2 API. */
  readonly index: () => Promise<number>;
}

/**
 * The interval for polling a data directory. A member persists its commit index only with the next WAL entry.
 */
const POLL_INTERVAL_MS = 50;
const CATCH_UP_TIMEOUT_MS = 5_000;

/** The minimum number of reads regardless of the timeout, because a large directory takes seconds to read. */
const ATTEMPTS_MIN = 3;

/** Returns a reader that lists keys through the v2 API. */
export function listingReader(client: Client): V2Reader {
  return {
    includesHidden: false,
    index: async () => (await indexOf(client)) ?? 0,
    read: async () => {
      await requireV2(client, "start etcd with --enable-v2, or use --data-dir");
      const { node, etcdIndex } = await client.keys.get("/", { ...V2_READ, recursive: true });
      const nodes = Array.from(walk(node), v2NodeOf).slice(1);
      return { index: etcdIndex, nodes: new Map(nodes.map((one) => [one.path, one])) };
    },
  };
}

/**
 * Returns a reader for a data directory. If the server has a v2 API, reads wait until the directory has
 * caught up with it.
 */
export function directoryReader(place: MemberPaths, client: Client): V2Reader {
  let isEtcd35 = false; // cached, so that reads during the hold need only one pass
  return {
    includesHidden: true,
    index: async () => (await indexOf(client)) ?? 0,
    read: async () => {
      const wanted = await indexOf(client);
      const deadlineMs = performance.now() + CATCH_UP_TIMEOUT_MS;
      for (let attempts = 1; ; attempts++) {
        const data = await readMember(place, Infinity, { isEtcd35 });
        isEtcd35 = data.state.revisedAt !== null;
        const tree = treeOf(data);
        if (wanted === null || tree.index === wanted) return tree;
        if (tree.index > wanted) {
          checkNotAhead(place, tree, await indexOf(client));
          return tree;
        }
        if (attempts >= ATTEMPTS_MIN && performance.now() > deadlineMs) {
          const reason = `the directory is at index ${tree.index}, behind the server (${wanted}). It may belong to a stopped or removed member, or to another cluster. If its member is running, use that member as the only endpoint`;
          throw new KvctlError("E_COMMAND", `Error:  ${place.directory}: ${reason}`);
        }
        await delay(POLL_INTERVAL_MS);
        await indexOf(client);
      }
    },
  };
}

/**
 * Throws if the directory is ahead of `index`, which was read from the server afterwards. No member of that
 * cluster can be.
 */
function checkNotAhead({ directory }: MemberPaths, tree: V2Tree, index: number | null): void {
  if (index === null || tree.index <= index) return;
  const reason = `the directory is at index ${tree.index}, ahead of the server (${index}). It may predate a restore, or belong to another cluster.`;
  const hint =
    "Use the directory of a running member, or specify its cluster with --from. If the member is running, make it write a snapshot (--snapshot-count 1)";
  throw new KvctlError("E_COMMAND", `Error:  ${directory}: ${reason} ${hint}`);
}

/** Throws unless the server has a v2 API. A data directory does not show whether v2 is enabled. */
export async function requireV2(
  client: Client,
  hint = "start etcd with --enable-v2 (removed in etcd 3.6)",
): Promise<void> {
  if ((await indexOf(client)) !== null) return;
  throw failure(`no v2 API at ${client.endpoints.join(", ")}: ${hint}`);
}

/** Reports whether a listing includes `path`, which requires that no segment starts with `_`. */
export function isListed(path: string): boolean {
  return path.startsWith(`${KEYS_ROOT}/`) && !isHidden(path);
}

/** Reports whether a listing includes `path` without replacing any of its bytes. */
export function isListable(path: string): boolean {
  return isListed(path) && path.isWellFormed();
}

/** Returns the v2 index, or null if there is no v2 API. The quorum read also appends a WAL entry. */
async function indexOf(client: Client): Promise<number | null> {
  try {
    return (await client.keys.get("/", V2_READ)).etcdIndex;
  } catch (error) {
    const isResponse =
      error instanceof EtcdError || (error instanceof ClientError && error.code === "E_BAD_RESPONSE");
    if (isResponse && !(error instanceof EtcdError && error.errorCode !== null)) return null;
    throw error;
  }
}

function treeOf({ place, log, state, stateProblem }: MemberData): V2Tree {
  const corruption = log.error?.message ?? stateProblem;
  if (corruption !== null) {
    throw new KvctlError("E_FILE", `Error:  ${place.directory} is corrupt: ${corruption}`, {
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

function v2NodeOf({ key, dir, value, expiration, modifiedIndex }: Node): V2Node {
  return {
    path: KEYS_ROOT + key,
    value: dir ? null : (value ?? ""),
    expiration: expiration === null ? null : BigInt(Date.parse(expiration)) * 1_000_000n,
    modifiedIndex,
  };
}
