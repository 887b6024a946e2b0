// The view of the selected key.

import { computed, signal } from "@preact/signals";
import type { EventNode, KeyEvent } from "../live/messages.ts";
import { View } from "../live/view.ts";
import { route } from "../route.ts";
import { Code, isCode, messageOf } from "../session/api.ts";
import { readableForm } from "../session/me.ts";
import { isKnownDirectory, namesInPatterns } from "./directories.ts";
import { isRemoval } from "./names.ts";
import { isAtOrBelow } from "./path.ts";
import { isSameContent, readNodes, ttlOf, valueOf, type StoredValue } from "./value.ts";

/** The state of the selected key. */
export type Shown =
  | { readonly kind: "loading"; readonly key: string }
  | { readonly kind: "directory"; readonly key: string }
  | { readonly kind: "value"; readonly key: string; readonly value: StoredValue }
  /** `last` is the previous value, if the key was deleted while selected. */
  | {
      readonly kind: "missing";
      readonly key: string;
      readonly last: StoredValue | null;
      readonly hasExpired: boolean;
    }
  | { readonly kind: "problem"; readonly key: string; readonly message: string; readonly isDenied: boolean };

interface Found {
  readonly index: number;
  readonly shown: Shown;
}

/** `initial` is shown until the view's first read returns. */
const selected = signal<{ readonly initial: Shown; readonly view: View<Found> }>({
  initial: { kind: "directory", key: "" },
  view: new View(),
});

export const shown = computed((): Shown => {
  const { initial, view } = selected.value;
  const { data, error } = view.state.value;
  if (data !== null) return data.shown;
  // During an outage, a directory's own view reports the error.
  if (error === null || (initial.kind === "directory" && error.isTemporary)) return initial;
  const isDenied = isCode(error, Code.Unauthorized);
  return { kind: "problem", key: initial.key, message: messageOf(error), isDenied };
});

/** Selects a key. */
export function show(key: string): void {
  const { initial, view: before } = selected.value;
  if (initial.key === key) return void refresh();
  before.close();
  const view = new View<Found>({
    read: (gone, previous) => read(key, gone, previous?.shown ?? null),
    follow: { indexOf: ({ index }) => index, apply },
    // A TTL refresh has no event, so even a watched key is polled.
    isPolled: () => route.peek().page === "keys",
  });
  selected.value = { initial: { kind: isKnownDirectory(key) === true ? "directory" : "loading", key }, view };
}

/** Reloads the selected key, for example after a write. */
export function refresh(): Promise<void> {
  return selected.peek().view.reload();
}

/** Returns a key's current value, or null if it does not exist. */
export async function readValue(key: string, gone: AbortSignal): Promise<StoredValue | null> {
  return (await readNodes([key], gone)).nodes.map(valueOf)[0] ?? null;
}

async function read(key: string, gone: AbortSignal, previous: Shown | null): Promise<Found> {
  const form = readableForm(key);
  // A permission under the key implies a directory, and the server would deny the request.
  if (key === "" || (form === null && namesInPatterns(key).length > 0))
    return { index: Number.POSITIVE_INFINITY, shown: { kind: "directory", key } };
  const { index, nodes } = await readNodes([form ?? key], gone);
  // A read can precede the event of an expiry. The server rounds a TTL up to a second.
  const isDue = previous?.kind === "value" && ttlOf(previous.value) === 1;
  return { index, shown: next(previous ?? { kind: "loading", key }, nodes[0], isDue) };
}

function apply(found: Found, events: readonly KeyEvent[]): Found {
  const { key } = found.shown;
  let now = found.shown;
  for (const event of events) {
    const changed = event.node.key ?? "";
    if (isRemoval(event)) {
      if (isAtOrBelow(key, changed)) now = next(now, undefined, event.action === "expire");
    } else if (changed === key) now = next(now, event.node, false);
    // A write under a missing directory creates it without a separate event.
    else if (isAtOrBelow(changed, key) && now.kind !== "directory") now = { kind: "directory", key };
  }
  return now === found.shown ? found : { ...found, shown: now };
}

/** Returns the state of a key that now has `node`. It is `before` if nothing has changed, which avoids a render. */
function next(before: Shown, node: EventNode | undefined, hasExpired: boolean): Shown {
  const { key, kind } = before;
  const last = kind === "value" ? before.value : null;
  if (node === undefined) return kind === "missing" ? before : { kind: "missing", key, last, hasExpired };
  if (node.dir === true) return kind === "directory" ? before : { kind: "directory", key };
  const value = valueOf(node);
  const isSame = last?.modifiedIndex === value.modifiedIndex && isSameContent(last, value);
  return isSame ? before : { kind: "value", key, value };
}
