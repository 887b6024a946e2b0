// Reads several directories at one store index, linearizably and with their exact bytes.

import { posix } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { EtcdError, EtcdErrorCode } from "@kv/client";
import type { Node } from "@kv/client";
import { withDeniedDirectory } from "../errors/format-error.ts";
import type { Session } from "../connection/session.ts";
import { argumentError, failure } from "../errors/kvctl-error.ts";

/** A directory's files without the hidden ones, by relative key such as `/db/host`. */
export interface DirectoryState {
  readonly files: ReadonlyMap<string, string>;
  readonly etcdIndex: number;
}

interface Read {
  readonly nodes: readonly Node[];
  readonly etcdIndex: number;
  readonly isUnchanged: () => Promise<boolean>;
}

/** Concurrent reads usually share an index, so even directories that change constantly need few attempts. */
const ATTEMPTS_MAX = 100;

/**
 * Normalizes a directory argument, so that it starts and ends with a slash. A grant on `/dir/*` covers this form.
 *
 * @throws {KvctlError} E_ARGUMENT if it is empty, as after an unset shell variable
 */
export function directoryArgument(word: string | undefined): string {
  if (word === undefined || word === "") throw argumentError("directory required");
  return posix.join("/", word, "/");
}

/**
 * Returns a key relative to a {@link directoryArgument}.
 *
 * @throws {KvctlError} E_ARGUMENT if the key is the directory itself
 */
export function relativeKey(directory: string, key: string): string {
  if (key.length < directory.length) throw argumentError(`${key} is a key, not a directory`);
  return key.slice(directory.length - 1);
}

/** @throws {EtcdError} 100 if a directory does not exist */
export async function readDirectories(
  session: Pick<Session, "client" | "signal">,
  directories: readonly string[],
): Promise<readonly DirectoryState[]> {
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    const reads = await Promise.all(
      directories.map(async (directory) => {
        try {
          return { directory, ...(await read(session, directory)) };
        } catch (error) {
          throw withDeniedDirectory(error, directory, "read");
        }
      }),
    );
    const etcdIndex = reads.reduce((latest, one) => Math.max(latest, one.etcdIndex), 0);
    // An earlier read is valid at the latest index too if its directory is still unchanged.
    const earlier = reads.filter((one) => one.etcdIndex < etcdIndex);
    if ((await Promise.all(earlier.map((one) => one.isUnchanged()))).includes(false)) continue;
    return reads.map(({ directory, nodes }) => ({
      files: new Map(nodes.map(({ key, value }) => [relativeKey(directory, key), value ?? ""])),
      etcdIndex,
    }));
  }
  throw failure("the directories change too often to be read at one index");
}

async function read(session: Pick<Session, "client" | "signal">, directory: string): Promise<Read> {
  const { keys } = session.client;
  const options = { recursive: true, stale: false, signal: session.signal };
  const listing = keys.list(directory, options);
  const nodes = await filesOf(listing).catch(nullOn(EtcdErrorCode.NotImplemented));
  if (nodes === null) return readV2(session, directory);
  const again = keys.list(directory, { ...options, unchangedSince: listing.index, limit: 1, values: false });
  return {
    nodes,
    etcdIndex: listing.index,
    isUnchanged: async () => (await filesOf(again).catch(nullOn(EtcdErrorCode.DirectoryChanged))) !== null,
  };
}

/** Reads from etcd, which has no listings and no transactions. */
async function readV2(session: Pick<Session, "client" | "signal">, directory: string): Promise<Read> {
  const options = { recursive: true, sorted: true, quorum: true, signal: session.signal };
  const { node: root, etcdIndex } = await session.client.keys.get(directory, options);
  const tree = [root];
  for (const node of tree) for (const child of node.nodes ?? []) tree.push(child);
  const nodes = tree.filter(({ dir }) => !dir);
  checkExactBytes(nodes);
  return {
    nodes,
    etcdIndex,
    isUnchanged: async () => isDeepStrictEqual(nodes, (await readV2(session, directory)).nodes),
  };
}

/** @throws {KvctlError} if a node from the v2 API contains U+FFFD, with which that API replaces invalid UTF-8 */
export function checkExactBytes(nodes: readonly Pick<Node, "key" | "value">[]): void {
  for (const { key, value } of nodes)
    if (`${key}${value}`.includes("\ufffd"))
      throw failure(
        `${key} may contain non-UTF-8 bytes, which this server cannot return; store it as text, such as base64`,
      );
}

async function filesOf(listing: AsyncIterable<Node>): Promise<readonly Node[]> {
  const nodes = [];
  for await (const node of listing) if (!node.dir) nodes.push(node);
  return nodes;
}

function nullOn(errorCode: number): (error: unknown) => null {
  return (error) => {
    if (error instanceof EtcdError && error.errorCode === errorCode) return null;
    throw error;
  };
}
