import { expect, test } from "vitest";
import type { KeyEvent } from "../live/messages.ts";
import { RecentChanges, type Grouping } from "./recent.ts";

const at = (key: string, index: number) => ({ key, createdIndex: index, modifiedIndex: index });
const deleted = (key: string, before: object = { value: "x" }): KeyEvent => ({
  action: "delete",
  node: at(key, 7),
  prevNode: { ...at(key, 1), ...before },
});
const created = (key: string, fields: object = { value: "x" }): KeyEvent => ({
  action: "create",
  node: { ...at(key, 8), ...fields },
});

function kinds(events: readonly KeyEvent[], key = "", grouping: Grouping = "each"): string[] {
  const rows = new RecentChanges(key, grouping, 10);
  rows.add(events, null);
  return rows.changes.map(({ kind }) => kind).toReversed();
}

test.each([
  ["/app", "/app/~value"],
  ["/app", "/app/~value/~value"],
  ["/app/~value", "/app/~value/~value"],
])("shows a move from %s to %s as one row, and nowhere as a deletion", (from, to) => {
  const events = [deleted(from), created(to)];
  const latest = new RecentChanges("", "latest", 10);
  latest.add(events, null);

  expect(kinds(events)).toEqual(["moved"]);
  expect(kinds(events, `${from}/db`)).toEqual([]);
  expect(kinds(events, "", "removals")).toEqual([]);
  expect(latest.changes).toMatchObject([{ key: to, kind: "moved", before: "x", after: "x" }]);
});

test.each<[string, KeyEvent, KeyEvent]>([
  ["the same path", deleted("/app"), created("/app")],
  ["another key", deleted("/app"), created("/other/~value")],
  ["another value", deleted("/app"), created("/app/~value", { value: "y" })],
  ["other bytes", deleted("/app", { valueBase64: "/w==" }), created("/app/~value", { valueBase64: "/g==" })],
  ["a later index", deleted("/app"), created("/app/~value", { value: "x", modifiedIndex: 9 })],
  ["a set", deleted("/app"), { ...created("/app/~value"), action: "set" }],
  ["directories", deleted("/app", { dir: true }), created("/app/~value", { dir: true })],
])("reports a deletion that is followed by a write with %s", (_, deletion, write) => {
  expect(kinds([deletion, write])).toEqual(["deleted", "created"]);
});

test("reports an expiry that is followed by the same value", () => {
  const events = [{ ...deleted("/app"), action: "expire" }, created("/app/~value")];

  expect(kinds(events)).toEqual(["expired", "created"]);
});
