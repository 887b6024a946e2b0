// Whether the cluster that a member is to be cut off from by --force-new-cluster still goes on. Its members would hear
// from this one that they were removed, and stop; what they have agreed on without it would be lost with them. That
// happens where the flag was left in the settings after a restore, or is tried to heal one member.

import { setTimeout as delay } from "node:timers/promises";
import { ConfChangeType, EntryType, type Entry, type NodeId } from "@kv/raft";
import { decodeConfChange } from "@kv/raft/codec";
import { fetchMembers, fetchStatus, type AskOptions } from "@kv/rafthttp";
import { decodeMemberContext } from "../cluster/member.ts";
import { parseMemberStatus } from "../cluster/member-status.ts";
import type { ServerConfig } from "../config.ts";
import { StartError } from "../errors.ts";
import type { Member } from "../server-api.ts";
import { lookUpNames } from "./names.ts";

const TIMEOUT_MS = 1_000;
const ASK_AGAIN_MS = 250;

/** The members after `entries`, from those before them. */
export function membersAfter(
  before: readonly Member[],
  entries: readonly Entry[],
): ReadonlyMap<NodeId, Member> {
  const members = new Map(before.map((member) => [member.id, member]));
  for (const { type, data } of entries) {
    if (type !== EntryType.ConfChange || data === null) continue;
    const change = decodeConfChange(data);
    if (change.type === ConfChangeType.RemoveNode) members.delete(change.nodeId);
    const told = change.context === null ? null : decodeMemberContext(change.context);
    // What only gives a member of etcd 3 its vote does not say where it is.
    if (told !== null && told.peerUrls.length > 0) members.set(change.nodeId, { ...told, id: change.nodeId });
  }
  return members;
}

/**
 * Waits for others that start at the same time, as after a loss of power, and for their election. Members of etcd and of
 * earlier releases do not tell of their leader; of them it counts that they run.
 *
 * @throws {StartError} `E_BOOTSTRAPPED` when one of the others has a leader, or with this one there is a majority.
 */
export async function refuseWhileOthersLead(
  own: NodeId,
  members: ReadonlyMap<NodeId, Member>,
  config: Pick<ServerConfig, "electionMs" | "peerTls">,
): Promise<void> {
  const ask: AskOptions = { timeoutMs: TIMEOUT_MS, tls: config.peerTls ?? null };
  const others = [...members.values()].filter(({ id }) => id !== own);
  if (others.length === 0) return;
  await lookUpNames([...members.values()].flatMap(({ peerUrls }) => peerUrls));
  if (!members.has(own)) {
    const expecting = await whoExpects(own, members, ask);
    if (expecting === undefined) return;
    throw new StartError("E_BOOTSTRAPPED", whyNot(expecting, "runs, and this one was added to it"));
  }
  const startMs = performance.now();
  const running = new Set<Member>();
  for (;;) {
    // One round after the other.
    const answers = await Promise.all(others.map((member) => hasLeader(member, ask)));
    const led = others[answers.indexOf(true)];
    if (led !== undefined) throw new StartError("E_BOOTSTRAPPED", whyNot(led, "has a leader"));
    for (const [i, member] of others.entries()) if (answers[i] === false) running.add(member);
    const patienceMs = (running.size > 0 ? 6 : 3) * config.electionMs;
    if (performance.now() - startMs >= patienceMs) break;
    await delay(ASK_AGAIN_MS);
  }
  for (const member of await whoKnows(own, members, ask)) running.add(member);
  const [waiting] = running;
  if (waiting === undefined || running.size + 1 <= members.size / 2) return;
  throw new StartError("E_BOOTSTRAPPED", whyNot(waiting, "runs, and there is a majority with this one"));
}

/** The others that run and have this member in their list. Nobody if its own place is taken: a copy harms no cluster of etcd. */
async function whoKnows(
  own: NodeId,
  members: ReadonlyMap<NodeId, Member>,
  ask: AskOptions,
): Promise<readonly Member[]> {
  const asked = [...members.values()];
  const answers = await Promise.all(asked.map(({ peerUrls }) => isKnownAt(peerUrls, own, ask)));
  const knowing = asked.filter((_, i) => answers[i]);
  return knowing.some(({ id }) => id === own) ? [] : knowing;
}

/**
 * A running member of the cluster that `own` joins, whose log may still end before the entry that adds it. A backup has an id of
 * its own, which nobody knows; but where a member was, the same backup may run already, and that one does not list the member.
 */
async function whoExpects(
  own: NodeId,
  members: ReadonlyMap<NodeId, Member>,
  ask: AskOptions,
): Promise<Member | undefined> {
  const knowing = await whoKnows(own, members, ask);
  const answers = await Promise.all(knowing.map(({ id, peerUrls }) => isKnownAt(peerUrls, id, ask)));
  return knowing[answers.indexOf(true)];
}

async function isKnownAt(peerUrls: readonly string[], id: NodeId, ask: AskOptions): Promise<boolean> {
  try {
    const { members } = await Promise.any(peerUrls.map((url) => fetchMembers(url, ask)));
    return members.some((member) => member.id === id);
  } catch {
    return false;
  }
}

/** Whether another process is this member, and this one started from a copy of its directory. */
export async function runsElsewhere(
  own: Member,
  { peerTls }: Pick<ServerConfig, "peerTls">,
): Promise<boolean> {
  await lookUpNames(own.peerUrls);
  // At one's own address nobody answers before the start is over.
  return (await hasLeader(own, { timeoutMs: TIMEOUT_MS, tls: peerTls ?? null })) !== null;
}

/** Null when the member does not tell, or another one is there: who was added with a wrong URL may be of another cluster. */
async function hasLeader({ id, peerUrls }: Member, ask: AskOptions): Promise<boolean | null> {
  try {
    const text = await Promise.any(peerUrls.map((url) => fetchStatus(url, ask)));
    const status = text === null ? null : parseMemberStatus(text);
    return status?.id === id ? status.leader !== null : null;
  } catch {
    return null;
  }
}

function nameOf({ id, name }: Member): string {
  return name === "" ? id : `${name} (${id})`;
}

function whyNot(member: Member, what: string): string {
  return (
    `--force-new-cluster would end a cluster that runs: member ${nameOf(member)} at ${member.peerUrls.join(",")} ${what}. ` +
    "Start without the flag, which may be left in the settings. To go on with this member alone, stop the others first. " +
    "If this is a copy for a trial, make it with kvctl backup, which gives it ids of its own"
  );
}
