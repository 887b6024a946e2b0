// Starts a replica: locks the data directory, listens, establishes the member's identity, opens the WAL and
// connects the parts.

import type { Replica } from "@kv/raft/replica";
import type { HttpHandler } from "@kv/rafthttp";
import { kvEngine } from "@kv/server";
import { lockDirectory, nodeFileSystem, openStorage, type OpenedStorage } from "@kv/wal";
import { connect } from "./connect.ts";
import { checkBootstrap, discoverClusterId, joinCluster } from "./first-start.ts";
import { initialIdentity, joiningIdentity, readIdentity, writeIdentity, type Identity } from "./identity.ts";
import { resolveOptions, type Settings, type StartOptions } from "./options.ts";

/** Peers retry, so a stopping member need not wait long for their requests. */
const CLOSE_GRACE_MS = 100;

const STARTING: HttpHandler = () => ({ status: 503, headers: [], body: "the member is starting\n" });

/**
 * Starts one member of a replicated state machine. The same call creates the cluster and restarts the member,
 * also after a crash. It resolves without waiting for a quorum, so call `read` before using the state machine.
 *
 * Rejects with a `StartError`, a `WalError` from `@kv/wal` if the directory is locked or corrupt, a `RaftError`
 * if `machine.restore` throws, or the system error if the port or directory cannot be used.
 */
export async function startReplica<Command, Result>(
  options: StartOptions<Command, Result>,
): Promise<Replica<Command, Result>> {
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
    const stored = await readIdentity(settings);

    // Listen before storing or announcing an address, in case it is wrong.
    let serve = STARTING;
    const serverTls = tls === null ? null : { ...tls, requestCert: true };
    const listener = await kvEngine((request) => serve(request), { ...listen, tls: serverTls, logger });
    cleanups.push(() => listener.close(CLOSE_GRACE_MS));

    const identity = stored ?? (await createIdentity(settings));
    const storage = await openStorage(dir, {
      nodeId: identity.nodeId,
      clusterId: identity.clusterId,
      logger,
    });
    cleanups.push(() => storage.stable.close());
    await prepareEmptyWal(settings, identity, storage, stored !== null);

    const { replica, handler } = await connect({
      settings,
      identity,
      storage,
      machine: options.machine,
      onStop: release,
    });
    cleanups.pop(); // the replica now owns the storage
    serve = handler;
    return replica;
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

// With a stored identity, an empty WAL means that the first start was interrupted or that the WAL was deleted.
async function prepareEmptyWal(
  settings: Settings,
  identity: Identity,
  { isNew }: OpenedStorage,
  wasStored: boolean,
): Promise<void> {
  if (!isNew) return;
  if (identity.bootstrap === null) await joinCluster(settings, identity);
  else if (wasStored) await checkBootstrap(settings, identity);
}
