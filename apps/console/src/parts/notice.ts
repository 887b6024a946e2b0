// Toast notifications with optional undo.

import { computed, signal } from "@preact/signals";
import type { ComponentChildren } from "preact";

export interface Notice {
  readonly text: ComponentChildren;
  /** The undo action and its subject, or null if there is none. */
  readonly undo: { readonly about: string; readonly act: () => Promise<void> } | null;
  readonly isProblem: boolean;
}

/** How long a notice offers its undo. */
export const UNDO_MS = 30_000;
const NOTICE_MS = 8_000;
const SHOWN_MAX = 3;

/** Undo notices are not replaced by unrelated ones, because they hold the only copy of a deleted value. */
const pending = signal<readonly Notice[]>([]);

/** The notices to show. An earlier one returns if a later one is dismissed. */
export const notices = computed(() => pending.value.slice(-SHOWN_MAX));

/** Shows a notice until it times out or the next one replaces it. */
export function notify(text: ComponentChildren, options: { readonly isProblem?: boolean } = {}): void {
  put({ text, undo: null, isProblem: options.isProblem === true });
}

/** Shows an error notice, unless `text` is null. */
export function notifyProblem(text: string | null): void {
  if (text !== null) notify(text, { isProblem: true });
}

/**
 * Shows a notice with an Undo button, replacing any earlier one for `about`. `act` performs the undo and
 * rejects if that is no longer possible.
 */
export function offerUndo(text: ComponentChildren, about: string, act: () => Promise<void>): void {
  put({ text, undo: { about, act }, isProblem: false });
}

/** Shows a notice for its full time again, unless it has been removed. */
export function renewNotice(notice: Notice): void {
  if (pending.value.includes(notice)) put({ ...notice });
}

/** Removes all notices, which hold the keys and values of the user who has caused them. */
export function clearNotices(): void {
  pending.value = [];
}

export function dismissNotice(notice: Notice): void {
  pending.value = pending.value.filter((one) => one !== notice);
}

function put(next: Notice): void {
  const kept = pending.value.filter(({ undo }) => undo !== null && undo.about !== next.undo?.about);
  pending.value = [...kept, next];
  setTimeout(() => dismissNotice(next), next.undo === null ? NOTICE_MS : UNDO_MS);
}
