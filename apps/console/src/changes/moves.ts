// Recognizes the moves of v3 keys. If a key's path becomes a directory, the key moves to that directory's `~value`. The
// stream reports a move as a deletion and a creation, although no client has deleted the key.

import { homeOf, isValuePath } from "../../../../packages/store/src/key-space/key-mapping.ts";
import type { KeyEvent } from "../live/messages.ts";

/** An event. If it has `isMove`, it stands for the preceding deletion too. */
export type JoinedEvent = KeyEvent & { readonly isMove?: true };

/** Replaces the two events of each move with the second one. They arrive together, because they are one transaction. */
export function joinMoves(events: readonly KeyEvent[]): JoinedEvent[] {
  return events.flatMap((event, at) => {
    if (isMove(event, events[at + 1])) return [];
    return isMove(events[at - 1], event) ? { ...event, isMove: true as const } : event;
  });
}

function isMove(removal: KeyEvent | undefined, creation: KeyEvent | undefined): boolean {
  if (removal?.action !== "delete" || creation?.action !== "create") return false;
  const [{ node, prevNode }, { key = "", value, valueBase64, modifiedIndex }] = [removal, creation.node];
  return (
    modifiedIndex === node.modifiedIndex + 1 &&
    isValuePath(key) &&
    homeOf(key) === homeOf(node.key ?? "") &&
    prevNode?.dir !== true &&
    prevNode?.value === value &&
    prevNode?.valueBase64 === valueBase64
  );
}
