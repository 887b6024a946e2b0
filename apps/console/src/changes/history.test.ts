import { afterEach, expect, test, vi } from "vitest";
import { readPast } from "./history.ts";
import { RecentChanges } from "./recent.ts";

const INDEX = 5_000;

const frame = (type: string, data: object): string => `event: ${type}\ndata: ${JSON.stringify(data)}\n\n`;
const newRows = () => new RecentChanges("/a", "each", 10);

afterEach(() => void vi.unstubAllGlobals());

/** Reads the history of a server that has the changes at single indexes, and has lost the ranges. */
async function read(log: readonly (number | readonly [number, number])[]) {
  vi.stubGlobal("location", { href: "http://kv.invalid/ui/" });
  vi.stubGlobal("fetch", async (url: string) => {
    if (url.endsWith("/me")) return Response.json({ index: INDEX });
    const from = Number(new URL(url).searchParams.get("from"));
    const frames = log.map((entry) => {
      if (typeof entry !== "number")
        return entry[1] < from ? "" : frame("gap", { from: Math.max(from, entry[0]), through: entry[1] });
      const node = { key: "/a", value: "v", createdIndex: entry, modifiedIndex: entry };
      return entry < from ? "" : frame("changes", { index: entry, events: [{ action: "set", node }] });
    });
    return new Response(frames.join("") + frame("progress", { index: INDEX }));
  });
  const { rows, gaps } = await readPast("/a", newRows, new AbortController().signal);
  return { indexes: rows.changes.map(({ index }) => index), gaps };
}

test.each([4_000, 3_000, 20])("keeps the changes before an evicted one at index %i", async (lost) => {
  expect(await read([[1, 5], 10, [lost, lost], 4_500])).toEqual({
    indexes: [4_500, 10],
    gaps: [
      { from: 1, through: 5 },
      { from: lost, through: lost },
    ],
  });
});

test("merges adjacent gaps", async () => {
  expect(await read([[7, 7], [8, 9], 10])).toEqual({
    indexes: [10],
    gaps: [{ from: 7, through: 9 }],
  });
  expect(await read([[1, 4_000], 4_500])).toEqual({ indexes: [4_500], gaps: [{ from: 1, through: 4_000 }] });
});
