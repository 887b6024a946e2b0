import { expect, test } from "vitest";
import { Store, type StoreEvent } from "@kv/store";
import { EventLines } from "./event-lines.ts";
import { keyEventJson } from "./write-key-event.ts";

function events(count: number, valueChars: number): StoreEvent[] {
  const store = new Store({ namespaces: ["/1"], now: () => 0n });
  const write = { dir: false, value: "v".repeat(valueChars), expiration: null, refresh: false };
  return Array.from({ length: count }, (_, i) => store.set(`/1/${i}`, write));
}

test("watchers of one event share one line", () => {
  const lines = new EventLines();
  const [event] = events(1, 1) as [StoreEvent];

  const first = lines.lineOf(event);

  expect(first).toBe(keyEventJson(event));
  expect(event.encoded).toBe(first);
  event.encoded = "shared\n";
  expect(lines.lineOf(event)).toBe("shared\n");
});

test("evicts long lines while their events are still alive", () => {
  const lines = new EventLines();
  const all = events(1_000, 100_000);

  for (const event of all) lines.lineOf(event);

  const kept = all.filter((event) => event.encoded !== null);
  expect(kept.length).toBeLessThan(50);
  expect(kept.at(-1)).toBe(all.at(-1));
  expect(lines.lineOf(all[0]!)).toBe(keyEventJson(all[0]!));
});
