// What the Services, Locks and Leases pages share: the title bar, filtering and paging, and countdowns.

import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { encodeKey, tidyKey } from "../keys/path.ts";
import { readableBelow } from "../live/patterns.ts";
import { clock, count } from "../parts/format.ts";
import { now } from "../parts/now.ts";
import { usePoll, type Polled } from "../parts/poll.ts";
import { Problem } from "../parts/problem.tsx";
import { goTo, route } from "../route.ts";
import { messageOf } from "../session/api.ts";
import { me } from "../session/me.ts";

/** A key that a client keeps alive. */
export interface HeldKey {
  readonly key: string;
  /** The start of the value. */
  readonly value: string;
  readonly createdIndex: number;
  readonly lease: string | null;
  /** The seconds left, or null if the key is permanent or its lease belongs to another user. */
  readonly remaining: number | null;
}

/** The filter and the first row that the user has chosen. */
export interface Selection {
  readonly text: string;
  readonly start: number;
  readonly setText: (text: string) => void;
  readonly setStart: (start: number) => void;
}

interface Counts {
  readonly total: number;
  /** The keys that are too long to list. */
  readonly tooLongCount: number;
}

/** One page of what the server finds below the route's directory. */
export interface Listing<T> extends Polled<T & Counts>, Selection {
  readonly isDenied: boolean;
}

export function useSelection(): Selection {
  const chosen = useSignal({ text: "", start: 0 });
  return {
    ...chosen.value,
    setText: (text) => (chosen.value = { text, start: 0 }),
    setStart: (start) => (chosen.value = { ...chosen.value, start }),
  };
}

/** Polls one page of `path` for the readable parts of the route's directory. */
export function useListing<T>(path: string, limit: number): Listing<T> {
  const selection = useSelection();
  const keys = readableBelow(me.value?.read ?? [], route.value.key).map((key) => `&key=${encodeKey(key)}/`);
  const query = `text=${encodeKey(selection.text.trim())}&start=${selection.start}&limit=${limit}`;
  return {
    ...selection,
    ...usePoll<T & Counts>(`${path}?${query}${keys.join("")}`),
    isDenied: keys.length === 0,
  };
}

export function TitleBar(props: {
  readonly title: string;
  readonly summary: string | null;
  readonly selection: Selection;
  readonly children?: ComponentChildren;
}) {
  const { title, summary, selection, children } = props;
  return (
    <header class="title-bar">
      <h1>{title}</h1>
      <p class="summary">{summary}</p>
      {children}
      <label class="check">
        Filter
        <input
          type="search"
          spellcheck={false}
          value={selection.text}
          onInput={(event) => selection.setText(event.currentTarget.value)}
        />
      </label>
    </header>
  );
}

/** The title bar of a listing, with a field for its directory, and the reason if it has no rows. */
export function ListingHeader(props: {
  readonly title: string;
  readonly summary: string | null;
  readonly listing: Listing<unknown>;
  /** Shown if the directory has no rows. */
  readonly children: ComponentChildren;
}) {
  const { title, summary, listing, children } = props;
  const { page, key } = route.value;
  const typed = useSignal(key || "/");
  const onSubmit = (event: Event): void => {
    event.preventDefault();
    goTo(page, tidyKey(typed.value.trim()));
  };
  const empty = listing.text === "" ? children : "Nothing matches the filter.";
  return (
    <>
      <TitleBar title={title} summary={listing.isDenied ? null : summary} selection={listing}>
        <form onSubmit={onSubmit}>
          <label class="check">
            Directory
            <input
              type="text"
              spellcheck={false}
              autocapitalize="none"
              enterKeyHint="go"
              value={typed.value}
              onInput={(event) => (typed.value = event.currentTarget.value)}
            />
          </label>
        </form>
      </TitleBar>
      <Problem text={listing.error && `Failed to read this directory: ${messageOf(listing.error)}`} />
      {listing.data !== null && listing.data.tooLongCount > 0 && (
        <p class="warning">
          This page omits {count(listing.data.tooLongCount, "key")} of over 1,000 characters.
        </p>
      )}
      {listing.data?.total === 0 && (
        <p class="note">{listing.isDenied ? "You do not have permission to read this directory." : empty}</p>
      )}
    </>
  );
}

/** Counts down from the time that was left at `atMs`. */
export function Remaining(props: {
  readonly of: Pick<HeldKey, "remaining" | "lease">;
  readonly atMs: number;
}) {
  const { remaining, lease } = props.of;
  if (remaining === null) return <td class="figure soft">{lease === null ? "no expiry" : "leased"}</td>;
  if (remaining <= 0) return <td class="figure">expiring</td>;
  // The countdown stops at 1, because a heartbeat has probably arrived since the last poll.
  const elapsed = Math.max(0, Math.floor((now.value - props.atMs) / 1_000));
  return <td class="figure">{clock(Math.max(1, remaining - elapsed))}</td>;
}
