// The marker files in the member directory, and the lifetime of each. Earlier releases read them, so their names and
// bytes must not change. The markers of a takeover are in `StagedSwitch` of @kv/wal, because they are file names.

import { join } from "node:path";
import type { Logger } from "@kv/http";
import type { NodeId } from "@kv/raft";
import type { FileSystem } from "@kv/wal";
import { z } from "zod";
import type { Member } from "../api/server-api.ts";
import { membersSchema } from "../cluster/peer-reports.ts";
import { reasonOf } from "../errors/fatal-errors.ts";
import type { FirstStart } from "../guards/first-contact.ts";
import { LOG_ID, type LogIdFile } from "../guards/log-id.ts";
import { StateFile, type DataDir } from "./state-file.ts";

/** The content of each JSON marker. */
export interface Markers {
  /** Exists from a start without data, or after a restore, until the member publishes its attributes. */
  readonly "first-start": FirstStart;
  /** Exists under `auto` until the WAL has the ID. Otherwise a member that loses only its WAL would keep its ID. */
  readonly "join-state": {
    readonly nonce: string;
    /** The peer URLs of a cluster that was found. It stops dialling once it has removed this member's old ID. */
    readonly contacts: readonly string[];
  };
  /** Permanent. It names the cluster that this member helped to create for a level above 0. kv 1.5 stored no `mode`. */
  readonly "initial-level": { readonly clusterId: string; readonly mode?: "new" | "auto" | undefined };
  /** Exists once the member has a snapshot and knows its log ID. A new raft log removes or replaces it. */
  readonly "log-id": { readonly member: string; readonly logId: string };
  /** Permanent. The switch makes a trusted CA require certificates, so a start without the flag must keep that rule. */
  readonly "replace-etcd3": object;
  /** Exists while etcdutl's files are converted, which removes the raft snapshot that lists the members. */
  readonly "restored-members": {
    readonly members: readonly (Pick<Member, "name" | "peerUrls"> & { readonly id: string })[];
    /** The member ID in etcdutl's WAL. A conversion that kvd 1.3 began has none. */
    readonly ownId?: string | undefined;
  };
}

const SCHEMAS: { readonly [Name in keyof Markers]: z.ZodType<Markers[Name]> } = {
  "first-start": z.object({
    mode: z.enum(["new", "join", "restored", "auto"]),
    initialMembers: membersSchema,
  }),
  "join-state": z.object({ nonce: z.string(), contacts: z.array(z.string()) }),
  "initial-level": z.object({ clusterId: z.string(), mode: z.enum(["new", "auto"]).optional() }),
  "log-id": z.object({ member: z.string(), logId: z.string().regex(LOG_ID) }),
  "replace-etcd3": z.object({}),
  "restored-members": z.object({
    members: z.array(z.object({ id: z.string(), name: z.string(), peerUrls: z.array(z.string()) })),
    ownId: z.string().optional(),
  }),
};

const REPLACE_ETCD3 = "replace-etcd3";

/**
 * An empty file, which exists if the last start had --force-new-cluster. Without it, a member that boots before its
 * peers, as after a power loss, would destroy the cluster that has grown around it.
 */
const FORCED = "forced-new-cluster";

export function marker<Name extends keyof Markers>(dataDir: DataDir, name: Name): StateFile<Markers[Name]> {
  return new StateFile(dataDir, name, SCHEMAS[name]);
}

export async function hasMarker(
  { paths, fileSystem }: DataDir,
  name: keyof Markers | typeof FORCED,
): Promise<boolean> {
  return (await fileSystem.status(join(paths.member, name))) !== null;
}

/** Reads the stored log ID. A member without a WAL discards it, as does one whose directory had another owner. */
export async function openLogId(dataDir: DataDir, member: NodeId | null): Promise<LogIdFile> {
  const file = marker(dataDir, "log-id");
  const stored = await file.read();
  if (stored !== null && stored.member !== member) await file.remove();
  return { stored: stored?.member === member ? stored.logId : null, save: (record) => file.write(record) };
}

/** Returns the nonce from which an empty member derives its ID. */
export function newNonce(random: (n: number) => number): string {
  return `${random(2 ** 32)}-${random(2 ** 32)}`;
}

/** Records whether this start used --force-new-cluster. A failure does not stop the start. */
export async function updateForceMarker(
  dataDir: DataDir & { readonly logger: Logger },
  isForced: boolean,
): Promise<void> {
  const { paths, fileSystem, logger } = dataDir;
  const path = join(paths.member, FORCED);
  try {
    if (isForced === (await hasMarker(dataDir, FORCED))) return;
    if (isForced) await (await fileSystem.open(path, "create", 0o600)).close();
    else await fileSystem.remove(path);
    await fileSystem.syncDirectory(paths.member);
  } catch (error) {
    const fields = { code: "force-marker-failed", path, reason: reasonOf(error) };
    logger.warn("cannot record whether --force-new-cluster was set", fields);
  }
}

/** Durably records --replace-etcd3. Idempotent. @throws {StartError} */
export async function recordReplacement(dataDir: DataDir): Promise<void> {
  // A restart must not need free disk space. An earlier process may have been killed before its fsync.
  if (await hasMarker(dataDir, REPLACE_ETCD3)) await dataDir.fileSystem.syncDirectory(dataDir.paths.member);
  else await marker(dataDir, REPLACE_ETCD3).write({});
}

/** Returns the path of the file that records --replace-etcd3, or null. */
export async function findReplacementMarker(dataDir: string, fileSystem: FileSystem): Promise<string | null> {
  const list = async (directory: string): Promise<readonly string[]> =>
    (await fileSystem.status(directory))?.isDirectory ? fileSystem.list(directory) : [];
  const files = await list(join(dataDir, "member"));
  if (files.includes(REPLACE_ETCD3)) return join(dataDir, "member", REPLACE_ETCD3);
  if (files.some((name) => !name.endsWith(".tmp"))) return null;
  // The member may have crashed between moving its data aside and recording the switch again.
  for (const name of await list(dataDir)) {
    const path = join(dataDir, name, "member", REPLACE_ETCD3);
    if (name.startsWith("replaced-") && (await fileSystem.status(path)) !== null) return path;
  }
  return null;
}
