import { expect, test } from "vitest";
import { Layout } from "./layout.ts";
import { Names } from "./names.ts";

const tree = new Map([
  ["", new Names(["b/", "a", "c/", "d"])],
  ["/b", new Names(["y", "x/"])],
  ["/b/x", new Names([])],
  ["/c", new Names(["only"])],
]);

function rows(open: readonly string[]): string[] {
  const layout = new Layout(new Set(open), (key) => tree.get(key));
  return Array.from({ length: layout.count }, (_, row) => {
    const run = layout.runAt(row);
    if (run === undefined) throw new Error(`row ${row} is in no run`);
    const position = run.from + row - run.start;
    expect(layout.rowOf(run.directory, position)).toBe(row);
    return `${"  ".repeat(run.depth)}${tree.get(run.directory)?.at(position)}`;
  });
}

test("lists names in order, with children after each open directory", () => {
  expect(rows([])).toEqual(["a", "b", "c", "d"]);
  expect(rows(["/b"])).toEqual(["a", "b", "  x", "  y", "c", "d"]);
  expect(rows(["/c", "/b", "/b/x"])).toEqual(["a", "b", "  x", "  y", "c", "  only", "d"]);
});

test("shows no children for files, missing keys and unloaded directories", () => {
  expect(rows(["/a", "/nothing", "/b/x/unknown"])).toEqual(["a", "b", "c", "d"]);
  expect(new Layout(new Set(), () => undefined).count).toBe(0);
  expect(new Layout(new Set(), () => undefined).runAt(0)).toBeUndefined();
  expect(new Layout(new Set(), (key) => tree.get(key)).rowOf("/b", 0)).toBe(-1);
});
