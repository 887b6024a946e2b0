// Caches the directories that the user has opened, and updates them from watch events.

import { signal } from "@preact/signals";
import { readWithChanges, type ChangeListener } from "../live/live.ts";
import type { KeyEvent } from "../live/messages.ts";
import { Code, isCode, messageOf, requestJson } from "../session/api.ts";
import { me, readableForm } from "../session/me.ts";
import { isRemoval, Names } from "./names.ts";
import { encodeKey, isAtOrBelow, isHidden, nameOf, parentOf } from "./path.ts";

/** A loaded or loading directory. */
export interface Directory {
  readonly names: Names;
  /** Value previews by name. Null for a large directory. */
  readonly beginnings: Map<string, string> | null;
  /** The listing includes all changes up to this store index. */
  readonly index: number;
  /** The read error, if any. */
  readonly problem: string | null;
  readonly isLoading: boolean;
}

/** The preview length that the server sends with a listing. */
export const PREVIEW_UNITS = 200;
/** Directories with more entries have no previews. */
const PREVIEWS_MAX = 200;
const NOTHING: Directory = {
  names: new Names([]),
  beginnings: null,
  index: 0,
  problem: null,
  isLoading: false,
};
const known = new Map<string, Directory>();
const reads = new Map<string, AbortController>();

/** Incremented whenever a result of {@link directory} changes. */
export const directoriesVersion = signal(0);

/** Returns a cached directory. */
export function directory(key: string): Directory | undefined {
  return known.get(key);
}

/** Loads a directory unless it is already cached. */
export function openDirectory(key: string): void {
  const there = known.get(key);
  if (there === undefined || (there.problem !== null && !there.isLoading)) void read(key);
}

/** Reloads a cached directory whose changes may have been missed. */
export function refreshDirectory(key: string): void {
  if (known.has(key)) void read(key);
}

/** Reloads the directories that failed to load, for example while the server was down. */
export function retryDirectories(): void {
  for (const [key, { problem, isLoading }] of known) if (problem !== null && !isLoading) void read(key);
}

/** Evicts a directory and its descendants from the cache. */
export function forgetDirectories(key: string): void {
  for (const one of known.keys()) {
    if (!isAtOrBelow(one, key)) continue;
    known.delete(one);
    reads.get(one)?.abort();
  }
  directoriesVersion.value = directoriesVersion.peek() + 1;
}

/** Applies watch events to the cache. */
export const directoriesListener: ChangeListener = {
  restart(index) {
    // Also reload if the cached index is ahead of the server's, which means that the server lost that
    // history.
    for (const [key, { isLoading, index: seen }] of known) if (!isLoading && seen !== index) void read(key);
  },
  changed(events) {
    let hasChanged = false;
    for (const event of events) if (apply(event)) hasChanged = true;
    if (hasChanged) directoriesVersion.value = directoriesVersion.peek() + 1;
  },
};

async function read(key: string): Promise<void> {
  reads.get(key)?.abort();
  const reading = new AbortController();
  reads.set(key, reading);
  // Allocate a separate Names, because events that arrive during the read mutate it.
  const before = known.get(key) ?? { ...NOTHING, names: new Names([]) };
  put(key, { ...before, problem: null, isLoading: true });
  try {
    const found = await readUpToDate(key, reading.signal);
    if (found === null) forgetDirectories(key);
    else put(key, found);
  } catch (error) {
    if (reading.signal.aborted) return;
    if (isCode(error, Code.KeyNotFound)) forgetDirectories(key);
    // Keep the previous listing. A failed read does not mean that the directory changed.
    else put(key, { ...before, problem: messageOf(error), isLoading: false });
  } finally {
    if (reads.get(key) === reading) reads.delete(key);
  }
}

/** Returns null if the key is a file. */
async function readUpToDate(key: string, gone: AbortSignal): Promise<Directory | null> {
  const form = readableForm(key);
  if (form === null) return { ...NOTHING, names: new Names(namesInPatterns(key)) };
  const { found, changes } = await readWithChanges(async () => {
    const listed: { index: number; names: string[] | null; beginnings: (string | null)[] | null } =
      await requestJson(`/ui/api/names${encodeKey(form)}`, { signal: gone });
    return listed;
  }, gone);
  if (found.names === null) return null;
  const { names, index, beginnings } = found;
  const texts = beginnings?.flatMap((text, at) => (text === null ? [] : [[names[at] ?? "", text] as const]));
  const now = { ...NOTHING, names: new Names(names), beginnings: texts ? new Map(texts) : null, index };
  for (const event of changes) applyTo(now, key, event);
  return now;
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

function put(key: string, found: Directory): void {
  known.set(key, found);
  directoriesVersion.value = directoriesVersion.peek() + 1;
}

/** @returns whether a cached directory changed. */
function apply(event: KeyEvent): boolean {
  const key = event.node.key ?? "";
  if (isHidden(key)) return false;
  let hasChanged = false;
  // A write creates parent directories implicitly, without events for them.
  for (let below = key; below !== ""; below = parentOf(below)) {
    const above = parentOf(below);
    const parent = known.get(above);
    if (parent === undefined || !applyTo(parent, above, event)) continue;
    hasChanged = true;
    // Drop previews once the directory is large, or every change would render thousands of lines.
    if (parent.beginnings !== null && parent.names.count > PREVIEWS_MAX)
      known.set(above, { ...parent, beginnings: null });
  }
  if (isRemoval(event) || event.node.dir !== true) {
    for (const [one, { index }] of known) {
      if (one !== "" && isAtOrBelow(one, key) && event.node.modifiedIndex > index) known.delete(one);
    }
  }
  return hasChanged;
}

function applyTo({ names, beginnings, index }: Directory, parent: string, event: KeyEvent): boolean {
  const key = event.node.key ?? "";
  if (event.node.modifiedIndex <= index || key === parent || !isAtOrBelow(key, parent) || isHidden(key))
    return false;
  const rest = key.slice(parent.length + 1);
  const isOwn = !rest.includes("/");
  if (isRemoval(event)) {
    beginnings?.delete(rest);
    return isOwn && names.remove(rest);
  }
  if (!isOwn) return names.put(rest.slice(0, rest.indexOf("/")), true);
  const { dir, valueBase64, value = valueBase64 && "(binary)" } = event.node;
  if (value !== undefined) beginnings?.set(rest, value.slice(0, PREVIEW_UNITS));
  return names.put(rest, dir === true) || (beginnings !== null && value !== undefined);
}

/** Reports whether a key is a directory, or null if unknown. */
export function isKnownDirectory(key: string): boolean | null {
  if (key === "") return true;
  const parent = parentOf(key);
  // The entries were derived from permissions, and `/web*` may match a file or nothing at all.
  if (readableForm(parent) === null) return null;
  const names = known.get(parent)?.names;
  return names?.has(nameOf(key)) === true ? names.isDirectory(nameOf(key)) : null;
}
