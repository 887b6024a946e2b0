// Starts a replica: locks the data directory, listens, establishes the member's identity, opens the WAL and
// connects the parts.

import { kvEngine } from "@kv/http";
import { hasHost } from "@kv/http/internal";
import type { WaitOptions } from "@kv/raft/node";
import type { AnyMachine, Replica } from "@kv/raft/replica";
import { readMembership } from "@kv/raft/internal";
import type { HttpHandler } from "@kv/rafthttp";
import { nodeFileSystem, openStorage, type OpenedStorage } from "@kv/wal";
import { lockDirectory, PREALLOCATED_FORMAT } from "@kv/wal/internal";
import { writeBackup } from "./backup.ts";
import { connect } from "./connect.ts";
import { checkRunningMembers, isNewlyForced } from "./directory-copy.ts";
import { checkBootstrap, checkWalExists, discoverClusterId, joinCluster } from "./first-start.ts";
import {
  initialIdentity,
  joiningIdentity,
  randomId,
  readIdentity,
  writeIdentity,
  type Identity,
} from "./identity.ts";
import { resolveOptions, type Settings, type StartOptions } from "./options.ts";

/** Peers retry, so a stopping member need not wait long for their requests. */
const CLOSE_GRACE_MS = 100;

/** If the newest snapshot is corrupt, the member starts from the previous one and the WAL after it. */
const RETENTION = { maxSnapshots: 2, maxSegments: 1, keepsFallback: true };

const STARTING: HttpHandler = () => ({ status: 503, headers: [], body: "the member is starting\n" });

/** A replica with a data directory. */
export interface DurableReplica<Command, Result> extends Replica<Command, Result> {
  /**
   * Atomically writes a file for `restoreBackup` that includes every command acknowledged before this call. The
   * member keeps serving. `timeoutMs` limits only the wait for a quorum. Rejects like `read`, with the error of
   * `machine.snapshot`, or with a system error.
   */
  backup(file: string, options?: WaitOptions): Promise<void>;
}

/**
 * Starts one member of a replicated state machine. The same call creates the cluster and restarts the member,
 * also after a crash. It resolves without waiting for a quorum, so call `ready` before using the state machine.
 *
 * Rejects with a `StartError`, a `WalError` from `@kv/wal` if the directory is locked or corrupt, a `RaftError`
 * if `machine.restore` fails, or the system error if the port or directory cannot be used.
 */
export async function startReplica<Command, Result>(
  options: StartOptions<Command, Result, AnyMachine<Command, Result>>,
): Promise<DurableReplica<Command, Result>> {
  const settings = resolveOptions(options);
  const { dir, listen, tls, logger } = settings;
  const cleanups: (() => Promise<void>)[] = [];
  const release = async (): Promise<void> => {
    for (const cleanup of cleanups.splice(0).toReversed()) await cleanup();
  };
  try {
    await nodeFileSystem.makeDirectory(dir);
    const lock = await lockDirectory(dir, nodeFileSystem, { logger });
    cleanups.push(() => lock.release());
    const found = await readIdentity(settings);
    if (found !== null) await checkWalExists(dir, found);

    // Listen before storing or announcing an address, in case it is wrong.
    let serve = STARTING;
    const serverTls = tls === null ? null : { ...tls, requestCert: true };
    const acceptsHost = (name: string): boolean => hasHost([...settings.members.values()], name);
    const listener = await kvEngine((request) => serve(request), {
      ...listen,
      tls: serverTls,
      acceptsHost,
      logger,
    });
    cleanups.push(() => listener.close(CLOSE_GRACE_MS));

    const owner = found ?? (await createIdentity(settings));
    const storage = await openStorage(dir, {
      nodeId: owner.nodeId,
      clusterId: owner.walClusterId ?? owner.clusterId,
      ...RETENTION,
      preallocate: true,
      lazySnapshot: "restoreStream" in options.machine,
      logger,
    });
    // Closures must not capture `storage`, which retains the snapshot and entries that were loaded.
    const { stable, memory } = storage;
    cleanups.push(() => stable.close());
    await stable.raiseFormat(PREALLOCATED_FORMAT);
    const identity = await prepareIdentity(settings, owner, storage, found !== null);
    if (identity !== owner) await writeIdentity(dir, identity);
    const stored = await readMembership(memory);
    await checkRunningMembers(settings, identity, stored);
    // Peers that start with this list and without `join` can form a second cluster while this member is down.
    if (identity.bootstrap?.length === 1 && stored.members.length <= 1 && settings.members.size > 1)
      logger.warn("this member is a cluster of its own; start the other members with join: true", {
        code: "members-not-joined",
      });

    const { replica, handler } = await connect({
      settings,
      identity,
      storage,
      stored,
      machine: options.machine,
      onStop: release,
    });
    cleanups.pop(); // the replica now owns the storage
    serve = handler;
    return Object.assign(replica, {
      backup: (file: string, wait: WaitOptions = {}) => writeBackup(replica, memory, file, wait),
    });
  } catch (error) {
    await release();
    throw error;
  }
}

// A joining member stores its raft ID before it is added, so that it can repeat the request after a crash.
async function createIdentity(settings: Settings): Promise<Identity> {
  const identity = settings.join
    ? joiningIdentity(settings, await discoverClusterId(settings))
    : initialIdentity(settings);
  if (!settings.join) await checkBootstrap(settings, identity);
  await writeIdentity(settings.dir, identity);
  return identity;
}

// Joins or checks the cluster if this member is not established, and returns the identity to run under. With a
// stored identity, an empty WAL means that the first start was interrupted or that the WAL was deleted.
async function prepareIdentity(
  settings: Settings,
  identity: Identity,
  storage: OpenedStorage,
  wasStored: boolean,
): Promise<Identity> {
  if (isNewlyForced(storage))
    return { ...identity, clusterId: randomId(), walClusterId: storage.metadata.clusterId };
  if (!storage.isNew && identity.isUnconfirmed !== true) return identity;
  if (identity.bootstrap === null) {
    await joinCluster(settings, identity);
    return identity;
  }
  if (wasStored) await checkBootstrap(settings, identity);
  return { ...identity, isUnconfirmed: identity.bootstrap.length > 1 ? true : undefined };
}
