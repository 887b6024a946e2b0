// Lists the head of a queue for `GET /kv/list/DIR?unclaimed=true`, so that a consumer does not download the keys of the
// jobs that it cannot take. docs/reference/recipe-keys.md specifies the layout.

import { compareText } from "@kv/shared/byte-strings";
import type { LocalState } from "../api/local-state.ts";
import { nextIteration } from "../scheduling/time-slicing.ts";
import { firstLine, lastLine } from "./listing-lines.ts";
import { nodeJson } from "./node-json.ts";

type Store = LocalState["store"];
type Children = ReturnType<Store["peekChildren"]>;
type StoreNode = NonNullable<ReturnType<NonNullable<Children>["get"]>>;

/** The names of delayed items lie in this range, ordered by their due time. */
const DELAYED = { start: "delayed-", end: "delayed." };
/** The search for due items stops after this many that still wait. Producers' clocks differ, so one is not enough. */
const WAITING_MAX = 64;
/** How many attempt counters are checked for a missing item. */
const COUNTERS_CHECKED = 64;
/** The most text of each section of the response, in UTF-16 units, because the response is not streamed. */
const SECTION_UNITS_MAX = 128 * 1024;
/** How many names are indexed per event-loop iteration, which takes a few milliseconds. */
const INDEXED_PER_SLICE = 2_048;
const NAME_DIGITS = 20;

/**
 * Returns the body: the tickets, the first unclaimed items, and attempt counters whose item is gone. Each range of item
 * names contributes up to `limit` items plus one per ticket, because the oldest item can be in any range.
 */
export async function queueHeadText(
  store: Store,
  path: string,
  limit: number,
): Promise<{ readonly index: number; readonly text: string }> {
  const childrenOf = (part: string): Children => store.peekChildren(`${path}/${part}`);
  while (!extendIndex(childrenOf("items"))) await nextIteration();

  // The rest is synchronous, so that all lines are from one index.
  const { index } = store;
  const [tickets, items, claims] = [childrenOf("claim-tickets"), childrenOf("items"), childrenOf("claims")];
  let text = firstLine(index);
  let more = false;
  const addSection = (part: string, nodes: Iterable<StoreNode>, count: number): void => {
    const endLength = text.length + SECTION_UNITS_MAX;
    let added = 0;
    for (const node of nodes) {
      if (node.children !== null || node.name.startsWith("_")) continue;
      if (added++ === count || text.length > endLength) {
        more = true;
        return;
      }
      text += lineOf(`${path}/${part}`, node);
    }
  };
  function* unclaimed(start: string, end: string | null): Generator<StoreNode, void, void> {
    let waiting = 0;
    for (const item of items?.sortedFrom(start) ?? []) {
      if (end !== null && compareText(item.name, end) >= 0) return;
      const claim = claims?.get(item.name);
      if (claim === undefined) yield item;
      else if (start === DELAYED.start && claim.stored === "delayed" && ++waiting === WAITING_MAX) return;
    }
  }

  addSection("claim-tickets", tickets?.values() ?? [], Infinity);
  // Items imported from another cluster can be named after indexes that this one has not reached.
  const starts = ["", String(index + 1).padStart(NAME_DIGITS, "0"), DELAYED.start, DELAYED.end];
  for (const [at, start] of starts.entries())
    addSection("items", unclaimed(start, starts[at + 1] ?? null), limit + (tickets?.size ?? 0));
  const counters = Iterator.from(childrenOf("tries")?.values() ?? []).take(COUNTERS_CHECKED);
  const orphans = counters.filter(({ name }) => items?.has(name) !== true);
  addSection("tries", orphans, Infinity);
  return { index, text: text + lastLine(more) };
}

/** Adds a slice of names to a directory's sorted index, and reports whether the index is complete. */
function extendIndex(children: Children): boolean {
  children?.extendIndex(INDEXED_PER_SLICE);
  return children?.sortedFrom("") !== null;
}

function lineOf(directory: string, { name, modifiedIndex, createdIndex }: StoreNode): string {
  const file = { value: null, dir: false, expiration: null, ttl: 0, nodes: null };
  return `${nodeJson({ ...file, key: `${directory}/${name}`, modifiedIndex, createdIndex })}\n`;
}
