import { expect, test } from "vitest";
import { RevisionBuilder } from "./revisions.ts";
import type { AnyRecord } from "./revisions.ts";

/**
 * Builds revisions from words: a key is a creation, `KEY:set` a plain write, `DIR:MARK` a mark, `@N` a time, and `gap` a gap.
 * A leading `+` continues the previous word's transaction.
 */
function build(script: string, value = ""): string[] {
  const words = script.split(" ");
  const output: string[] = [];
  const builder = new RevisionBuilder({
    onStart: (index) => output.push(`after ${index}`),
    onRevision: ({ changes, undoIndex, isPartial }, unixMs) =>
      output.push(
        `${isPartial ? "?" : undoIndex} ${changes.map(({ key }) => key).join("")}${unixMs === null ? "" : ` @${unixMs}`}`,
      ),
  });
  const recordOf = (word: string, index: number, through: number): AnyRecord => {
    const [key = "", mark] = word.split(":");
    if (word === "gap") return { type: "start", index: through };
    if (word.startsWith("@")) return { type: "time", index, unixMs: Number(word.slice(1)) };
    if (mark === "start" || mark === "step" || mark === "files")
      return { type: "run", through, key: `${key}/_apply`, mark };
    const node = {
      key,
      value,
      dir: false,
      expiration: null,
      ttl: 0,
      nodes: null,
      createdIndex: index,
      modifiedIndex: index,
    };
    return {
      type: "change",
      index,
      through,
      action: mark === "set" ? "set" : "create",
      node,
      prevNode: null,
      lacksContents: false,
      isShared: false,
    };
  };
  for (const [at, word] of words.entries()) {
    const next = words.findIndex((other, position) => position > at && !other.startsWith("+"));
    builder.add(recordOf(word.replace("+", ""), at + 1, next < 0 ? words.length : next));
  }
  builder.end();
  return output;
}

test.each([
  ["a transaction", "/a +/b /c", ["0 /a/b", "2 /c"]],
  [
    "a run that starts in a transaction",
    "/d/z /d/a +/d:start /d/b /d:files /d/c",
    ["0 /d/z", "1 /d/a/d/b", "5 /d/c"],
  ],
  ["a run that starts with a mark", "/d/z /d:start /d/a /d:files /d/b +/d:step", ["0 /d/z", "2 /d/a/d/b"]],
  ["writes elsewhere during a run", "/d:start /d/a /dd /d/b /e /d:files", ["2 /dd", "1 /d/a/d/b", "4 /e"]],
  ["two interleaved runs", "/d:start /e:start /d/a /e/a /d/b /e:files /d:files", ["3 /e/a", "2 /d/a/d/b"]],
  [
    "an interrupted run and the next one",
    "/d/a +/d:start /d/b /d/c +/d:start /d/e /d:files",
    ["0 /d/a", "2 /d/b", "3 /d/c/d/e"],
  ],
  [
    "another client's write between transactions",
    "/d/a +/d:start /d/x /d/b +/d:step",
    ["2 /d/x", "0 /d/a/d/b"],
  ],
  [
    "another client's write between single writes",
    "/d:start /d/a /d/x:set /d/b /d:files",
    ["2 /d/x", "1 /d/a/d/b"],
  ],
  ["a run without its start", "/d/a /d/b /d:files", ["? /d/a/d/b"]],
  ["a run with a gap", "/d/a +/d:start gap /d/b /d:files", ["0 /d/a", "after 3", "? /d/b"]],
  ["a transaction with a gap", "/z /a +gap +/b /c", ["0 /z", "after 4", "4 /c"]],
  ["the time of a run's last change", "/d:start /d/a @1 /d/b @2 /d:files @3 /e", ["1 /d/a/d/b @2", "7 /e"]],
])("joins %s", (_name, script, expected) => {
  expect(build(script)).toEqual(expected);
});

test("a run stays whole although it exceeds the buffer", () => {
  const steps = Array.from({ length: 20 }, () => "/d/a @1 /e @1 /d:files").join(" ");

  const revisions = build(`/d:start ${steps}`, "x".repeat(8_000_000));

  expect(revisions.filter((revision) => revision.includes("/d"))).toEqual([`1 ${"/d/a".repeat(20)} @1`]);
});
