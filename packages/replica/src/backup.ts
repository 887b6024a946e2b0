// Writes a backup file, and creates the first member of a new cluster from one.
//
//   "kv-replica-backup 1\n" | the data of a snapshot | SHA-256 of everything before it

import { createHash, randomUUID } from "node:crypto";
import { open, readdir, type FileHandle } from "node:fs/promises";
import { EMPTY_CONF_STATE, RaftError, type MemoryStorage } from "@kv/raft";
import type { WaitOptions } from "@kv/raft/node";
import type { Replica } from "@kv/raft/replica";
import { snapshotForNewCluster } from "@kv/raft/internal";
import { nodeFileSystem, seedDataDir } from "@kv/wal";
import { z } from "zod";
import { writeAtomically } from "./atomic-file.ts";
import { StartError } from "./errors.ts";
import { randomId, writeIdentity } from "./identity.ts";
import { NAME, parseOptions, PEER_URL } from "./options.ts";

const MAGIC = Buffer.from("kv-replica-backup 1\n");
const DIGEST_BYTES = 32;
const CHUNK_BYTES = 1024 * 1024;

/** Options for `restoreBackup`. */
export interface RestoreOptions {
  /** A file written by `DurableReplica.backup`. */
  readonly file: string;
  /** The new data directory, which must be empty or missing. */
  readonly dir: string;
  /** The new cluster's name. It may equal the original's. */
  readonly cluster: string;
  /** The name of the new cluster's first member. */
  readonly id: string;
  /** That member's peer URL. */
  readonly url: string;
}

const PATH = z.string().min(1);
const RESTORE_OPTIONS = z.strictObject({ file: PATH, dir: PATH, cluster: NAME, id: NAME, url: PEER_URL });

/** See `DurableReplica.backup`. */
export async function writeBackup(
  replica: Replica<never, unknown>,
  memory: MemoryStorage,
  file: string,
  options: WaitOptions,
): Promise<void> {
  if (!PATH.safeParse(file).success) throw new RaftError("E_CONFIG", "backup needs a file name");
  // The generator starts once the file is open, so a wrong path fails before the snapshot is taken.
  const content = async function* (): AsyncGenerator<Uint8Array> {
    await replica.read(options);
    await replica.node.takeSnapshot();
    const hash = createHash("sha256").update(MAGIC);
    yield MAGIC;
    // With `snapshotFiles`, every snapshot has a source.
    for await (const chunk of memory.snapshot().source!.read()) {
      options.signal?.throwIfAborted();
      hash.update(chunk);
      yield chunk;
    }
    yield hash.digest();
  };
  await writeAtomically(file, `${file}.${randomUUID()}.tmp`, content());
}

/**
 * Creates the data directory of a single-member cluster with a backup's state and request IDs. Start it with
 * `startReplica`, then add members. The cluster has a new ID, so it never exchanges messages with the original.
 *
 * Rejects with a `StartError` before writing anything: E_CONFIG for an invalid option or a corrupt file, or
 * E_DIRECTORY if `dir` is not empty. After a system error or `WalError`, empty the directory and retry.
 */
export async function restoreBackup(options: RestoreOptions): Promise<void> {
  const { file, dir, cluster, id, url } = parseOptions(RESTORE_OPTIONS, options);
  const handle = await open(file);
  try {
    const dataEnd = await verify(handle, file);
    await nodeFileSystem.makeDirectory(dir);
    if ((await readdir(dir)).some((name) => name !== "lost+found"))
      throw new StartError("E_DIRECTORY", `${dir} is not empty`);
    const [clusterId, nodeId] = [randomId(), randomId()];
    const confState = { ...EMPTY_CONF_STATE, voters: [nodeId] };
    const state = snapshotForNewCluster(readRange(handle, MAGIC.length, dataEnd), {
      id,
      nodeId,
      address: url,
    });
    const seed = { metadata: { nodeId, clusterId }, meta: { index: 1, term: 1, confState }, state };
    await seedDataDir({ dataDir: dir, walDir: "" }, seed, nodeFileSystem);
    // Write the identity last, because no member starts from raft data without one.
    await writeIdentity(dir, { cluster, clusterId, id, nodeId, bootstrap: null });
  } finally {
    await handle.close();
  }
}

/** Checks the file's format and checksum, and returns the offset of the checksum. */
async function verify(handle: FileHandle, file: string): Promise<number> {
  const hasAt = async (offset: number, bytes: Buffer): Promise<boolean> =>
    bytes.equals((await handle.read(Buffer.alloc(bytes.length), 0, bytes.length, offset)).buffer);
  const dataEnd = (await handle.stat()).size - DIGEST_BYTES;
  if (dataEnd <= MAGIC.length || !(await hasAt(0, MAGIC)))
    throw new StartError("E_CONFIG", `${file} is not a backup that this @kv/replica can read`);
  const hash = createHash("sha256");
  for await (const chunk of readRange(handle, 0, dataEnd)) hash.update(chunk);
  if (await hasAt(dataEnd, hash.digest())) return dataEnd;
  throw new StartError("E_CONFIG", `${file} is corrupt or truncated`);
}

function readRange(handle: FileHandle, start: number, end: number): AsyncIterable<Uint8Array> {
  return handle.createReadStream({ start, end: end - 1, autoClose: false, highWaterMark: CHUNK_BYTES });
}
