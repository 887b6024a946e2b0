// Measures the event group of an index. A watch stream omits hidden and unreadable keys, so the console cannot tell
// from the stream alone whether it has all of a transaction.

import type { ChangeLog } from "@kv/store";
import { runMarkOf, VERSION_KEY } from "../../api/apply-runs.ts";

/** A gateway's group can have millions of events. The console handles far fewer than this. */
const COUNTED_EVENTS_MAX = 1_000;

/** The indexes of a group, and its number of events. On a gateway, all events share one index. */
interface GroupExtent {
  readonly from: number;
  readonly through: number;
  readonly size: number;
  /** The indexes at which a v3 delete removed a directory that it had emptied. `size` omits them. */
  readonly emptied?: readonly number[];
}

/** Returns the group that contains `index`, or null if the change log no longer has it. */
export function groupAt(changes: ChangeLog, index: number): GroupExtent | null {
  const [found] = changes.from(index);
  if (found === undefined || found.groupFrom > index || found.groupFrom < changes.startIndex) return null;
  const { groupFrom: from, groupThrough: through } = found;
  let size = 0;
  const keys: string[] = [];
  const emptied: number[] = [];
  for (const event of changes.from(from)) {
    if (event.groupThrough !== through || size === COUNTED_EVENTS_MAX) break;
    const isEmptied =
      event.prevNode?.version === 0 && keys.some((key) => key.startsWith(`${event.node.key}/`));
    keys.push(event.node.key);
    if (isEmptied) emptied.push(event.etcdIndex);
    // An `apply` of one step also swaps its version key, which needs no revert.
    else if (!event.node.key.endsWith(VERSION_KEY) || runMarkOf(event.node.value) !== null) size++;
  }
  return emptied.length === 0 ? { from, through, size } : { from, through, size, emptied };
}
