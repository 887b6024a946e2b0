// Recovers from permanent quorum loss by making one stopped member the only voter of a new cluster.

import { warningsOnly } from "@kv/http";
import { readMembership } from "@kv/raft/internal";
import { forceNewCluster as removeOtherMembers, nodeFileSystem, openStorage } from "@kv/wal";
import { lockDirectory } from "@kv/wal/internal";
import { z } from "zod";
import { StartError } from "./errors.ts";
import { checkWalExists } from "./first-start.ts";
import { readIdentity, type Identity } from "./identity.ts";
import { NAME, parseOptions } from "./options.ts";

/** Options for `forceNewCluster`. They have the same values as for `startReplica`. */
export interface ForceNewClusterOptions {
  readonly cluster: string;
  /** The surviving member's name. */
  readonly id: string;
  /** The surviving member's data directory. */
  readonly dir: string;
}

const OPTIONS = z.strictObject({ cluster: NAME, id: NAME, dir: z.string().min(1) });

/**
 * Makes a stopped member the only member of its cluster. Start it with `startReplica`, then add members. Every
 * command in its WAL takes effect, and those that only the other members had are lost. The other members must never
 * start again with their data, or two clusters accept commands.
 *
 * Rejects without changing the raft log: with a `StartError` if an option is invalid (E_CONFIG) or `dir` does not
 * hold a current member of that name (E_DIRECTORY), or with a `WalError` if the member is running (E_LOCKED).
 */
export async function forceNewCluster(options: ForceNewClusterOptions): Promise<void> {
  const { cluster, id, dir } = parseOptions(OPTIONS, options);
  if ((await nodeFileSystem.status(dir)) === null)
    throw new StartError("E_DIRECTORY", `${dir} does not exist`);
  const lock = await lockDirectory(dir, nodeFileSystem, { logger: warningsOnly });
  try {
    const identity = await readIdentity({ cluster, id, dir });
    if (identity === null) throw new StartError("E_DIRECTORY", `${dir} is not a member's data directory`);
    await checkWalExists(dir, identity);
    await keepOnly(identity, dir);
  } finally {
    await lock.release();
  }
}

async function keepOnly({ id, nodeId, clusterId, walClusterId }: Identity, dir: string): Promise<void> {
  const owner = { nodeId, clusterId: walClusterId ?? clusterId };
  const storage = await openStorage(dir, { ...owner, lazySnapshot: true, logger: warningsOnly });
  try {
    // Every entry is about to be committed, including a removal of this member.
    const { memory } = storage;
    memory.setHardState({ ...memory.initialState().hardState, commit: memory.lastIndex() });
    const { members } = await readMembership(memory);
    if (!members.some((member) => member.nodeId === nodeId))
      throw new StartError(
        "E_DIRECTORY",
        `${id} was removed or has not finished joining: use another member`,
      );
    await removeOtherMembers(storage);
  } finally {
    await storage.stable.close();
  }
}
