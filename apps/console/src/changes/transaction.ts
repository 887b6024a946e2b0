// Reads the whole transaction of a listed change, whatever the page's directory and row limit.

import type { KeyEvent } from "../live/messages.ts";
import { watchedDirectories } from "../live/patterns.ts";
import { client, ConsoleError, requestJson } from "../session/api.ts";
import { mayWrite, me } from "../session/me.ts";
import { eventOf } from "../session/wire.ts";
import type { Change } from "./feed.ts";

/** The server's limit on the checks, the reads and the writes of a transaction. */
const KEYS_MAX = 128;

/** A change, and the others that were applied with it. A plain write is a transaction of one key. */
export interface Transaction {
  readonly event: KeyEvent;
  /** The events that the user can see, including `event`. */
  readonly events: readonly KeyEvent[];
  /** The number of changed keys, or null if the server no longer knows it. */
  readonly size: number | null;
}

interface Group {
  readonly from: number;
  readonly through: number;
  readonly size: number;
  /** The indexes that removed emptied directories, which restoring their keys creates again. */
  readonly emptied?: readonly number[];
}

/** @throws also if the values of the change are lost. */
export async function readTransaction(change: Change, signal: AbortSignal): Promise<Transaction> {
  const { key, index } = change;
  const isListed = ({ node }: KeyEvent): boolean => node.key === key && node.modifiedIndex === index;
  const { group }: { group: Group | null } = await requestJson(`/ui/api/group?index=${index}`, { signal });
  const readable = me.value?.read ?? [];
  const directories = watchedDirectories(readable);
  const isReadable = group !== null && group.size > 1 && group.size <= KEYS_MAX && directories.length > 0;
  const events = isReadable ? await readGroup(directories, true, group, signal) : [];
  const event =
    events.find(isListed) ??
    change.event ??
    (await readGroup([key], false, { from: index, through: index }, signal)).find(isListed);
  if (event === undefined)
    throw new ConsoleError(
      "The server no longer has the values of this change, so it cannot be shown or reverted.",
    );
  return { event, events: events.includes(event) ? events : [event], size: group?.size ?? null };
}

/** Returns why the console cannot revert all keys of a transaction together, or null if it can. */
export function obstacleToWhole({ events, size }: Transaction): string | null {
  if (size === null) return "The server no longer knows whether this change was part of a transaction.";
  if (size > KEYS_MAX) return `The console cannot revert more than ${KEYS_MAX} keys in one transaction.`;
  if (events.length < size)
    return "This change has further steps, or some of its keys are hidden, not readable by you, or no longer in the server's history.";
  return events.every(({ node }) => mayWrite(node.key ?? ""))
    ? null
    : "You do not have permission to write all keys of this transaction.";
}

async function readGroup(
  keys: readonly string[],
  recursive: boolean,
  { from, through, emptied = [] }: Omit<Group, "size">,
  signal: AbortSignal,
): Promise<readonly KeyEvent[]> {
  for await (const group of client().changesThrough(
    keys.map((key) => `${key}/`),
    through,
    { from, recursive, hidden: false, signal },
  )) {
    if (group.type === "gap") break;
    return group.events
      .map(eventOf)
      .filter(({ node }) => node.modifiedIndex <= through && !emptied.includes(node.modifiedIndex));
  }
  return [];
}
