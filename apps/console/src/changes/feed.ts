// Converts watch events to the changes that pages list.

import type { EventNode, KeyEvent } from "../live/messages.ts";
import { isRemoval } from "../keys/names.ts";
import type { JoinedEvent } from "./moves.ts";

const SHOWN_UNITS = 10_000;

/** One change to a key. */
export interface Change {
  readonly key: string;
  readonly index: number;
  readonly kind: "created" | "changed" | "moved" | "deleted" | "expired";
  readonly isDirectory: boolean;
  /** A `performance.now()` timestamp, or null for a change from before the page was opened. */
  readonly atMs: number | null;
  /** Null if there was no value. Long values are truncated. */
  readonly before: string | null;
  readonly after: string | null;
  /** The event with its whole values, or null if they are too long to keep. */
  readonly event: KeyEvent | null;
  /** The number of changes to this key in the feed. */
  readonly times: number;
}

/** Converts an event to a change, with truncated values. */
export function changeOf(event: JoinedEvent, atMs: number | null): Change {
  const { node, prevNode } = event;
  return {
    key: node.key ?? "",
    index: node.modifiedIndex,
    kind: kindOf(event),
    isDirectory: (node.dir ?? prevNode?.dir) === true,
    atMs,
    before: cut(event.isMove ? node : prevNode),
    after: isRemoval(event) ? null : cut(node),
    event: isLong(node) || isLong(prevNode) ? null : event,
    times: 1,
  };
}

function kindOf(event: JoinedEvent): Change["kind"] {
  if (event.isMove) return "moved";
  if (event.action === "expire") return "expired";
  if (isRemoval(event)) return "deleted";
  return event.prevNode === undefined ? "created" : "changed";
}

function isLong(node: EventNode | undefined): boolean {
  return ((node?.value ?? node?.valueBase64)?.length ?? 0) > SHOWN_UNITS;
}

/** Truncates and copies. A plain slice would retain the whole string, and the page may stay open for days. */
function cut(node: EventNode | undefined): string | null {
  const value = node?.valueBase64 === undefined ? node?.value : "(binary)";
  if (value === undefined || value.length <= SHOWN_UNITS) return value ?? null;
  const copy: string = JSON.parse(JSON.stringify(value.slice(0, SHOWN_UNITS)));
  return `${copy}…`;
}
