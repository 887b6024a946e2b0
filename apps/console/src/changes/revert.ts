// Restores the versions from before or after a change, if its keys are still as the user saw them. One key is written
// like in the editor, which needs no feature level and offers an undo. Several keys are written in one transaction.

import { field } from "@kv/client/internal";
import { isValuePath } from "../../../../packages/store/src/key-space/key-mapping.ts";
import { undoObstacle, type Lifetime, type UndoObstacle } from "../../../kvctl/src/history/undo-cases.ts";
import { isOwned, isQueueItem, NOT_RESTORED } from "../holders/ownership.ts";
import { hasLostDirectory, LOST_DIRECTORY } from "../keys/directory-ttl.tsx";
import { isRemoval } from "../keys/names.ts";
import { expiryOf, isSameContent, readNodes, valueOf, type Expiry, type StoredValue } from "../keys/value.ts";
import { createValue, deleteValue, replaceValue, whileSame } from "../keys/writes.ts";
import type { EventNode, KeyEvent } from "../live/messages.ts";
import { count } from "../parts/format.ts";
import { notify } from "../parts/notice.ts";
import { ConsoleError, requestJson } from "../session/api.ts";
import { valueField } from "../session/wire.ts";

const TXN_BODY_MAX_BYTES = 1_048_576;

const OBSTACLES: Readonly<Record<UndoObstacle, string>> = {
  owned: "The key belongs to a lock, election or queue claim. To release it, delete the key.",
  queue: "The key is a queue item, whose job would be lost or repeated.",
  lease: "The value's lease has ended, so it cannot be restored.",
  ttl: "The value had a TTL and its owner may be gone, so it cannot be restored.",
};

/** One of the two versions of a change. */
export type Side = "before" | "after";

/** What a restore does to one key. A node is undefined if the key does not exist. */
export interface Step {
  readonly key: string;
  readonly event: KeyEvent;
  readonly current: EventNode | undefined;
  readonly target: EventNode | undefined;
}

/** Returns the key's node on one side of an event, or undefined if the key did not exist. */
export function versionOf(event: KeyEvent, side: Side): EventNode | undefined {
  if (side === "before") return event.prevNode;
  return isRemoval(event) ? undefined : event.node;
}

/** Returns a step for each event. `nodes` are the keys that exist now. */
export function stepsOf(events: readonly KeyEvent[], nodes: readonly EventNode[], side: Side): Step[] {
  return events.map((event) => {
    const { key = "" } = event.node;
    return { key, event, current: nodes.find((node) => node.key === key), target: versionOf(event, side) };
  });
}

/** Reports whether the key differs from the target. */
export function isNeeded({ current, target }: Step): boolean {
  return !isSameState(current, target);
}

/** Returns why an event of a transaction cannot be reverted if it only moved a v3 key, and otherwise null. */
export function obstacleToMove({ action, node }: KeyEvent): string | null {
  return action === "create" && isValuePath(node.key ?? "")
    ? "The key only moved here, because its path became a directory."
    : null;
}

/** Returns why the steps cannot be applied, or null if they can. */
export function obstacleTo(
  steps: readonly Step[],
  nowMs: number,
  orphans: readonly string[] = [],
): string | null {
  const obstacle = steps.map((step) => obstacleToStep(step, nowMs)).find((text) => text !== null);
  if (obstacle !== undefined) return obstacle;
  if (steps.some(({ key, target }) => target !== undefined && orphans.includes(key))) return LOST_DIRECTORY;
  return steps.length > 1 && new Blob([JSON.stringify(txnOf(steps))]).size > TXN_BODY_MAX_BYTES
    ? "The values are too large for one transaction."
    : null;
}

function obstacleToStep(step: Step, nowMs: number): string | null {
  const { event, current, target } = step;
  if (event.node.dir === true || event.prevNode?.dir === true)
    return "The console cannot revert a change to a directory.";
  if (event.action === "expire") return "An expiry cannot be reverted.";
  if (!isNeeded(step)) return null;
  if (current?.dir === true) return "A directory has replaced the key.";
  const obstacle = ruleFor(step, nowMs);
  if (obstacle === "owned" && target !== undefined && isOwned(target)) return NOT_RESTORED;
  return obstacle && OBSTACLES[obstacle];
}

function ruleFor({ key, current, target }: Step, nowMs: number): UndoObstacle | null {
  // The server rejects a write with a lease that has ended.
  const facts = { isQueueItem: isAppendedItem(key), isLeaseAlive: true, nowMs };
  return undoObstacle(lifetimeOf(current, nowMs), lifetimeOf(target, nowMs), facts);
}

/** Reports whether `kvctl undo`, if need be with `--queues`, applies a step. It leaves directories with a TTL alone. */
export function canKvctlUndo(step: Step, nowMs: number): boolean {
  const { action, node, prevNode } = step.event;
  if (action === "expire") return false;
  if ((prevNode ?? node).dir === true) return (prevNode?.expiration ?? node.expiration) === undefined;
  return (ruleFor(step, nowMs) ?? "queue") === "queue";
}

/** Returns the keys of `events` that do not exist, and whose directory with a TTL has been removed since. */
export async function orphansOf(events: readonly KeyEvent[], nodes: readonly EventNode[]): Promise<string[]> {
  const missing = stepsOf(events, nodes, "before").filter(({ current }) => current === undefined);
  const areLost = await Promise.all(
    missing.map(({ key, event }) => hasLostDirectory(key, event.node.modifiedIndex)),
  );
  return missing.filter((_, at) => areLost[at]).map(({ key }) => key);
}

/** Reports whether a key is named like the items that a queue appends. */
export function isAppendedItem(key: string): boolean {
  return isQueueItem(key) && /\/\d{20}$/.test(key);
}

function lifetimeOf(node: EventNode | undefined, nowMs: number): Lifetime | null {
  if (node === undefined) return null;
  const [{ lease }, ttl] = [node, ttlLeft(node, nowMs)];
  const expiresAtMs = ttl === null ? undefined : nowMs + 1_000 * ttl;
  return { expires: (ttl ?? lease) !== undefined, lease, expiresAtMs, isOwned: isOwned(node) };
}

/** Returns what a step does besides the value, which the user must know before confirming, or null. */
export function warningOf(step: Step): string | null {
  const { key, current, target } = step;
  if (!isNeeded(step)) return null;
  if (target === undefined)
    return isQueueItem(key) ? "is deleted. If it is a queue item, its job never runs." : null;
  if (target.lease !== undefined) return `is restored with its lease ${target.lease}, unless that has ended.`;
  if (target.expiration !== undefined)
    return current?.expiration === undefined
      ? "is restored with its remaining TTL."
      : "keeps its current TTL.";
  if ((current?.expiration ?? current?.lease) !== undefined) return "no longer expires.";
  return current === undefined && isQueueItem(key)
    ? "is created again. If it is a queue item, its job runs again."
    : null;
}

/** A key has changed since the user saw it. */
export class ConflictError extends Error {}

/**
 * Applies all steps or none. Nothing is written once `gone` is aborted.
 *
 * @throws {ConflictError} if a key differs from its step's `current`
 */
export async function restore(shown: readonly Step[], gone: AbortSignal): Promise<void> {
  // Compare the content rather than the index, which a TTL refresh also changes.
  const { nodes } = await readNodes(
    shown.map(({ key }) => key),
    new AbortController().signal,
  );
  const steps = shown.map((step) => ({ ...step, current: nodes.find(({ key }) => key === step.key) }));
  if (steps.some(({ current }, at) => !isSameState(current, shown[at]?.current))) throw new ConflictError();
  const events = steps.map(({ event }) => event);
  const obstacle = obstacleTo(steps, Date.now(), await orphansOf(events, nodes));
  if (gone.aborted) return;
  if (obstacle !== null) throw new ConsoleError(obstacle);
  if (steps.length === 1 && steps[0] !== undefined) return restoreKey(steps[0]);
  await requestJson("/kv/txn", { method: "POST", json: txnOf(steps) });
  notify(`Restored ${count(steps.filter(isNeeded).length, "key")}.`);
}

async function restoreKey({ key, current, target }: Step): Promise<void> {
  if (target === undefined) return current && deleteValue(valueOf(current));
  const { bytes, text } = valueOf(target);
  if (current === undefined) return createValue(key, bytes ?? text, restoredExpiry(target, null));
  return whileSame(valueOf(current), (now) => replaceValue(now, bytes ?? text, restoredExpiry(target, now)));
}

function txnOf(steps: readonly Step[]): object {
  const checks = steps.map(({ key, current }) => ({
    ...field("key", key),
    ...(current === undefined ? { exists: false } : { modifiedIndex: current.modifiedIndex }),
  }));
  const writes = steps.filter(isNeeded).map(({ key, current, target }) => {
    if (target === undefined) return { op: "delete", ...field("key", key) };
    const { value = "", valueBase64 } = target;
    const expiry = restoredExpiry(target, current === undefined ? null : valueOf(current));
    const content = valueBase64 === undefined ? valueField(value) : { valueBase64 };
    return {
      op: "set",
      ...field("key", key),
      ...content,
      ...(typeof expiry === "number" ? { ttl: expiry } : expiry),
    };
  });
  return { checks, writes };
}

function isSameState(a: EventNode | undefined, b: EventNode | undefined): boolean {
  if (a === undefined || b === undefined) return a === b;
  const hasSameExpiry = a.lease === b.lease && (a.expiration === undefined) === (b.expiration === undefined);
  return (a.dir === true) === (b.dir === true) && hasSameExpiry && isSameContent(valueOf(a), valueOf(b));
}

/** If both values have a TTL, the current one is kept, because the client that refreshes it relies on it. */
function restoredExpiry(previous: EventNode, current: StoredValue | null): Expiry {
  if (previous.lease !== undefined) return { lease: previous.lease };
  const ttl = ttlLeft(previous, Date.now());
  if (ttl === null) return null;
  return current !== null && current.expiresAtMs !== null ? expiryOf(current) : Math.max(1, ttl);
}

/** Returns the seconds left, or null without a TTL. The TTL at the event bounds the error of a slow clock. */
function ttlLeft({ expiration, ttl = 0 }: EventNode, nowMs: number): number | null {
  return expiration === undefined ? null : Math.min(ttl, Math.ceil((Date.parse(expiration) - nowMs) / 1_000));
}
