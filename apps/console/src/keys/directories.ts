// The views of the directories that are open in the tree or selected.

import { signal } from "@preact/signals";
import { isWatched } from "../live/live.ts";
import type { EventNode, KeyEvent } from "../live/messages.ts";
import { View } from "../live/view.ts";
import { Code, isCode, messageOf, requestJson } from "../session/api.ts";
import { me, readableForm } from "../session/me.ts";
import { isRemoval, Names } from "./names.ts";
import { encodeKey, isAtOrBelow, nameOf, parentOf } from "./path.ts";

/** The entries of a directory. One that does not exist has none. */
interface Listing {
  readonly names: Names;
  /** Value previews by name. Null for a large directory. */
  readonly beginnings: Map<string, string> | null;
  /** The store index at which the directory was read. */
  readonly index: number;
}

/** A loaded or loading directory. */
export interface Directory extends Listing {
  /** The read error, if any. */
  readonly problem: string | null;
  readonly isLoading: boolean;
}

/** The preview length that the server sends with a listing. */
export const PREVIEW_UNITS = 200;
/** Directories with more entries have no previews. */
const PREVIEWS_MAX = 200;
const NOTHING: Listing = { names: new Names([]), beginnings: null, index: Number.POSITIVE_INFINITY };

const views = signal<ReadonlyMap<string, View<Listing>>>(new Map());

/** Returns a directory if it is open. */
export function directory(key: string): Directory | undefined {
  const state = views.value.get(key)?.state.value;
  if (state === undefined) return undefined;
  const { data, error } = state;
  return { ...(data ?? NOTHING), problem: error && messageOf(error), isLoading: (data ?? error) === null };
}

/** Opens these directories, and closes the others. */
export function keepDirectories(keys: ReadonlySet<string>): void {
  const before = views.peek();
  for (const [key, view] of before) if (!keys.has(key)) view.close();
  views.value = new Map([...keys].map((key) => [key, before.get(key) ?? open(key)]));
}

function open(key: string): View<Listing> {
  return new View<Listing>({
    read: (gone) => read(key, gone),
    follow: { indexOf: ({ index }) => index, apply: (listing, events) => applyAll(listing, key, events) },
    isPolled: () => !isWatched(key),
  });
}

async function read(key: string, gone: AbortSignal): Promise<Listing> {
  const form = readableForm(key);
  if (form === null) return { ...NOTHING, names: new Names(namesInPatterns(key)) };
  const found = await requestJson<{
    index: number;
    names: string[] | null;
    beginnings?: (string | null)[] | null;
  }>(`/ui/api/names${encodeKey(form)}`, { signal: gone }).catch((error: unknown) => {
    if (!isCode(error, Code.KeyNotFound, Code.NotDirectory)) throw error;
    return { index: error.index ?? 0, names: null, beginnings: [] };
  });
  const { names, index, beginnings = [] } = found;
  const texts = beginnings?.flatMap((text, at) =>
    text === null ? [] : [[names?.[at] ?? "", text] as const],
  );
  return { names: new Names(names ?? []), beginnings: texts ? new Map(texts) : null, index };
}

/** Derives entries for an unreadable directory from the user's read patterns under it. */
export function namesInPatterns(key: string): readonly string[] {
  const patterns = me.value?.read ?? [];
  const below = patterns
    .filter((pattern) => pattern.startsWith(`${key}/`))
    .map((pattern) => pattern.slice(key.length + 1));
  const names = below.map((rest) => (rest.includes("/") ? rest.slice(0, rest.indexOf("/") + 1) : rest));
  // Treat `/web*` as the directory `/web`. Clients such as confd need the permission in this form.
  const shown = new Set(names.map((name) => name.replace(/(.)\*$/, "$1/")));
  // A grant for a directory has both `/web` and `/web/*`.
  return [...shown].filter((name) => !name.endsWith("*") && name !== "" && !shown.has(`${name}/`));
}

function applyAll(listing: Listing, key: string, events: readonly KeyEvent[]): Listing | null {
  let hasChanged = false;
  for (const event of events) {
    const changed = event.node.key ?? "";
    if (isRemoval(event) && isAtOrBelow(key, changed)) return null;
    if (changed !== key && isAtOrBelow(changed, key) && apply(listing, changed.slice(key.length + 1), event))
      hasChanged = true;
  }
  // Drop previews once the directory is large, or every change would render thousands of lines.
  const beginnings = listing.names.count > PREVIEWS_MAX ? null : listing.beginnings;
  return hasChanged ? { ...listing, beginnings } : listing;
}

/** `rest` is the event's key relative to the directory. Returns whether the listing has changed. */
function apply({ names, beginnings }: Listing, rest: string, event: KeyEvent): boolean {
  if (rest.startsWith("_")) return false;
  const isOwn = !rest.includes("/");
  if (isRemoval(event)) {
    beginnings?.delete(rest);
    return isOwn && names.remove(rest);
  }
  // A write creates parent directories implicitly, without events for them.
  if (!isOwn) return names.put(rest.slice(0, rest.indexOf("/")), true);
  const preview = previewOf(event.node);
  if (preview === undefined) beginnings?.delete(rest);
  else beginnings?.set(rest, preview);
  return names.put(rest, event.node.dir === true) || beginnings !== null;
}

/** Returns the start of a file's value. */
export function previewOf({ valueBase64, value }: EventNode): string | undefined {
  return valueBase64 === undefined ? value?.slice(0, PREVIEW_UNITS) : "(binary)";
}

/** Reports whether a key is a directory, or null if unknown. */
export function isKnownDirectory(key: string): boolean | null {
  if (key === "") return true;
  const parent = parentOf(key);
  // The entries were derived from permissions, and `/web*` may match a file or nothing at all.
  if (readableForm(parent) === null) return null;
  const names = directory(parent)?.names;
  return names?.has(nameOf(key)) === true ? names.isDirectory(nameOf(key)) : null;
}
