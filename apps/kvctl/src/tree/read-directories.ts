// Reads several directories at one store index, linearizably and with their exact bytes.

import { isDeepStrictEqual } from "node:util";
import { EtcdErrorCode } from "@kv/client";
import type { Node } from "@kv/client";
import { isCode } from "@kv/client/internal";
import { withDeniedDirectory } from "../errors/format-error.ts";
import type { Session } from "../connection/session.ts";
import { argumentError, failure } from "../errors/kvctl-error.ts";
import { rootOf } from "./key-path.ts";
import { mayBeInexact, readTree } from "./read-tree.ts";

/** A directory's files, by relative key such as `/db/host`. */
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
  return `${rootOf(word)}/`;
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

/**
 * `hidden` is "all", or the relative keys of the hidden files or directories to include from each directory.
 *
 * @throws {EtcdError} 100 if a directory does not exist
 */
export async function readDirectories(
  session: Pick<Session, "client" | "signal">,
  directories: readonly string[],
  hidden: "all" | readonly string[] = [],
): Promise<readonly DirectoryState[]> {
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    const groups = await Promise.all(
      directories.map(async (directory) => {
        try {
          if (hidden === "all") return { directory, parts: [await read(session, directory, true)] };
          const named = hidden.map((key) => readIfPresent(session, rootOf(directory) + key));
          return { directory, parts: await Promise.all([read(session, directory), ...named]) };
        } catch (error) {
          throw withDeniedDirectory(error, directory, "read");
        }
      }),
    );
    const reads = groups.flatMap(({ parts }) => parts);
    const etcdIndex = reads.reduce((latest, one) => Math.max(latest, one.etcdIndex), 0);
    // An earlier read is valid at the latest index too if its directory is still unchanged.
    const earlier = reads.filter((one) => one.etcdIndex < etcdIndex);
    if ((await Promise.all(earlier.map((one) => one.isUnchanged()))).includes(false)) continue;
    return groups.map(({ directory, parts }) => ({
      files: new Map(
        parts
          .flatMap(({ nodes }) => nodes)
          .map(({ key, value }) => [relativeKey(directory, key), value ?? ""]),
      ),
      etcdIndex,
    }));
  }
  throw failure("the directories change too often to be read at one index");
}

async function read(
  session: Pick<Session, "client" | "signal">,
  directory: string,
  hidden = false,
): Promise<Read> {
  const { client, signal } = session;
  const options = { stale: false, hidden, signal };
  // Leases do not matter here, so the v2 API will do if its bytes are exact.
  const tree = await readTree(client, directory, { ...options, onBlocked: () => undefined });
  const nodes = tree.nodes.filter(({ dir }) => !dir);
  if (!tree.isExact) checkExactBytes(nodes);
  const isUnchanged = async (): Promise<boolean> => {
    if (!tree.isExact) return isDeepStrictEqual(nodes, (await read(session, directory, hidden)).nodes);
    const probe = { ...options, recursive: true, unchangedSince: tree.index, limit: 1, values: false };
    try {
      for await (const _ of client.keys.list(directory, probe));
      return true;
    } catch (error) {
      if (isCode(error, EtcdErrorCode.DirectoryChanged)) return false;
      throw error;
    }
  };
  return { nodes, etcdIndex: tree.index, isUnchanged };
}

async function readIfPresent(session: Pick<Session, "client" | "signal">, key: string): Promise<Read> {
  const { nodes, etcdIndex } = await read(session, key).catch((error: unknown) => {
    if (!isCode(error, EtcdErrorCode.KeyNotFound) && !isCode(error, EtcdErrorCode.NotDirectory)) throw error;
    return { nodes: [], etcdIndex: error.index ?? 0 };
  });
  const isUnchanged = async (): Promise<boolean> =>
    isDeepStrictEqual(nodes, (await readIfPresent(session, key)).nodes);
  return { nodes, etcdIndex, isUnchanged };
}

/** @throws {KvctlError} if a node from the v2 API contains U+FFFD, with which that API replaces invalid UTF-8 */
export function checkExactBytes(nodes: readonly Pick<Node, "key" | "value">[]): void {
  const inexact = nodes.find(mayBeInexact);
  if (inexact !== undefined)
    throw failure(
      `${inexact.key} may contain non-UTF-8 bytes, which this server cannot return; store it as text, such as base64`,
    );
}
