import { expect, test } from "vitest";
import { differenceOf, type MovedNode, type NodeMap } from "./difference.ts";

const NOW = 1_000_000_000_000n;
const LATER = NOW + 60_000_000_000n;

function tree(...nodes: readonly MovedNode[]): NodeMap {
  return new Map(nodes.map((node) => [node.path, node]));
}

const file = (path: string, value: string, expiration: bigint | null = null): MovedNode => ({
  path,
  value,
  expiration,
});
const directory = (path: string, more: Partial<MovedNode> = {}): MovedNode => ({
  path,
  value: null,
  expiration: null,
  ...more,
});

function pathsOf(wanted: NodeMap, found: NodeMap): unknown {
  const { gone, changed } = differenceOf(wanted, found, NOW);
  return { gone: gone.map(({ path }) => path), changed: changed.map(({ path }) => path) };
}

test("values, kinds and ends make a difference, and what is missing", () => {
  const wanted = tree(
    file("/1/same", "x", LATER),
    file("/1/value", "new"),
    directory("/1/kind"),
    file("/1/ends", "x", LATER),
    file("/1/new", ""),
  );
  const found = tree(
    file("/1/same", "x", LATER + 1_000_000_000n),
    file("/1/value", "old"),
    file("/1/kind", ""),
    file("/1/ends", "x"),
    file("/1/old", ""),
  );

  expect(pathsOf(wanted, found)).toStrictEqual({
    gone: ["/1/kind", "/1/old"],
    changed: ["/1/value", "/1/kind", "/1/ends", "/1/new"],
  });
});

test("what has expired is on neither side", () => {
  const over = file("/1/a", "x", NOW);
  expect(pathsOf(tree(over), tree())).toStrictEqual({ gone: [], changed: [] });
  expect(pathsOf(tree(), tree(over))).toStrictEqual({ gone: [], changed: [] });
});

test("what has expired leaves nothing that stays longer, as from before it had an end", () => {
  const over = tree(file("/1/a", "x", NOW));
  for (const end of [null, LATER])
    expect(pathsOf(over, tree(file("/1/a", "old", end)))).toStrictEqual({ gone: ["/1/a"], changed: [] });
  const soon = file("/1/a", "x", NOW + 1_000_000_000n);
  expect(pathsOf(over, tree(soon))).toStrictEqual({ gone: [], changed: [] });
});

test("a directory that only follows from what is in it is no directory to keep, and none to remove", () => {
  const implied = tree(directory("/1/a", { isImplied: true }));
  expect(pathsOf(tree(), implied)).toStrictEqual({ gone: [], changed: [] });
  expect(pathsOf(tree(directory("/1/a")), implied)).toStrictEqual({ gone: [], changed: ["/1/a"] });
});
