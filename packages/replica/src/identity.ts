// Reads and writes replica.json, which records a data directory's format version and owner. See
// guide/data-directory.md.

import { createHash, randomBytes } from "node:crypto";
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { parseNodeId, type NodeId } from "@kv/raft";
import type { MemberRecord } from "@kv/raft/replica";
import { z } from "zod";
import { writeAtomically } from "./atomic-file.ts";
import { StartError } from "./errors.ts";
import { NAME, PEER_URL, type Settings } from "./options.ts";

const FILE = "replica.json";
const FORMAT = 1;

/** The owner of a data directory. */
export interface Identity {
  readonly cluster: string;
  readonly clusterId: NodeId;
  readonly id: string;
  readonly nodeId: NodeId;
  /** The members that the cluster was created with, or null if this member joined or was restored. */
  readonly bootstrap: readonly MemberRecord[] | null;
  /** Set from an initial member's bootstrap until it knows a leader or, if alone, has a WAL. See bootstrap-guard.ts. */
  readonly isUnconfirmed?: boolean | undefined;
  /** The cluster ID in the WAL, if a forced new cluster has changed `clusterId`. */
  readonly walClusterId?: NodeId | undefined;
}

/** A raft or cluster ID. */
export const NODE_ID: z.ZodType<NodeId> = z
  .string()
  .regex(/^[1-9a-f][0-9a-f]{0,15}$/)
  .transform(parseNodeId);

/** A member's name, raft ID and URL. */
export const MEMBER: z.ZodType<MemberRecord> = z.object({ id: NAME, nodeId: NODE_ID, address: PEER_URL });

const IDENTITY = z.object({
  cluster: NAME,
  clusterId: NODE_ID,
  id: NAME,
  nodeId: NODE_ID,
  bootstrap: z.array(MEMBER).nullable(),
  isUnconfirmed: z.boolean().optional(),
  walClusterId: NODE_ID.optional(),
});

/**
 * Returns the identity of an initial member. The cluster ID is a hash of the name and the whole member list, and
 * the transport rejects other IDs. A member with a different list can therefore neither vote nor be elected.
 */
export function initialIdentity({ cluster, id, members }: Settings): Identity {
  const sorted = [...members].toSorted(([a], [b]) => (a < b ? -1 : 1));
  // A single member needs no agreement. With a random ID, it cannot disturb a cluster that it founded before
  // losing its disk.
  const clusterId = members.size === 1 ? randomId() : hashedId([cluster, sorted]);
  const bootstrap = sorted.map(([name, address]) => ({
    id: name,
    nodeId: hashedId([clusterId, name]),
    address,
  }));
  return { cluster, clusterId, id, nodeId: hashedId([clusterId, id]), bootstrap, isUnconfirmed: true };
}

/** Returns the identity of a joining member. Its raft ID is random, so that its name can be reused safely. */
export function joiningIdentity({ cluster, id }: Settings, clusterId: NodeId): Identity {
  return { cluster, clusterId, id, nodeId: randomId(), bootstrap: null };
}

/**
 * Returns the stored identity, or null for a new directory.
 *
 * @throws {StartError} E_DIRECTORY if the directory is not this member's, or has a newer format.
 */
export async function readIdentity({
  dir,
  cluster,
  id,
}: Pick<Settings, "dir" | "cluster" | "id">): Promise<Identity | null> {
  const names = await readdir(dir);
  if (!names.includes(FILE)) {
    if (!names.includes("member")) return null;
    throw new StartError("E_DIRECTORY", `${dir} has raft data but no ${FILE}: it belongs to another program`);
  }
  const identity = parseIdentity(await readFile(join(dir, FILE), "utf8"), join(dir, FILE));
  if (identity.cluster === cluster && identity.id === id) return identity;
  throw new StartError(
    "E_DIRECTORY",
    `${dir} belongs to member ${identity.id} of cluster ${identity.cluster}, not to ${id} of ${cluster}`,
  );
}

/** Stores the identity atomically and durably. The caller must hold the directory's lock. */
export async function writeIdentity(dir: string, identity: Identity): Promise<void> {
  const text = `${JSON.stringify({ format: FORMAT, ...identity }, null, 2)}\n`;
  await writeAtomically(join(dir, FILE), join(dir, `${FILE}.tmp`), text);
}

function parseIdentity(text: string, path: string): Identity {
  let format: number;
  try {
    const json: unknown = JSON.parse(text);
    ({ format } = z.object({ format: z.int() }).parse(json));
    if (format === FORMAT) return IDENTITY.parse(json);
  } catch (cause) {
    throw new StartError("E_DIRECTORY", `${path} is corrupt`, { cause });
  }
  throw new StartError("E_DIRECTORY", `${path} has format ${format}, which needs a newer @kv/replica`);
}

/** Returns an unused raft or cluster ID. */
export function randomId(): NodeId {
  return hashedId(randomBytes(16).toString("hex"));
}

function hashedId(value: unknown): NodeId {
  // The leading 1 keeps the ID from being zero.
  return parseNodeId(`1${createHash("sha256").update(JSON.stringify(value)).digest("hex").slice(0, 15)}`);
}
