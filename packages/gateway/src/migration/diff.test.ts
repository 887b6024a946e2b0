import { expect, test } from "vitest";
import { differenceOf, type MigrationNode, type NodeMap } from "./diff.ts";

const NOW = 1_000_000_000_000n;
const LATER = NOW + 60_000_000_000n;

function tree(...nodes: readonly MigrationNode[]): NodeMap {
  return new Map(nodes.map((node) => [node.path, node]));
}

const file = (path: string, value: string, expiration: bigint | null = null): MigrationNode => ({
  path,
  value,
  expiration,
});
const directory = (path: string, more: Partial<MigrationNode> = {}): MigrationNode => ({
  path,
  value: null,
  expiration: null,
  ...more,
});

function pathsOf(wanted: NodeMap, found: NodeMap): unknown {
  const { gone, changed } = differenceOf(wanted, found, NOW);
  return { gone: gone.map(({ path }) => path), changed: changed.map(({ path }) => path) };
}

test("detects missing nodes and changes of value, type and expiration", () => {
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

test("ignores expired nodes on both sides", () => {
  const over = file("/1/a", "x", NOW);
  expect(pathsOf(tree(over), tree())).toStrictEqual({ gone: [], changed: [] });
  expect(pathsOf(tree(), tree(over))).toStrictEqual({ gone: [], changed: [] });
});

test("deletes a copy that would outlive its expired source", () => {
  const over = tree(file("/1/a", "x", NOW));
  for (const end of [null, LATER])
    expect(pathsOf(over, tree(file("/1/a", "old", end)))).toStrictEqual({ gone: ["/1/a"], changed: [] });
  const soon = file("/1/a", "x", NOW + 1_000_000_000n);
  expect(pathsOf(over, tree(soon))).toStrictEqual({ gone: [], changed: [] });
});

test("neither keeps nor deletes an implicit directory", () => {
  const implied = tree(directory("/1/a", { isImplied: true }));
  expect(pathsOf(tree(), implied)).toStrictEqual({ gone: [], changed: [] });
  expect(pathsOf(tree(directory("/1/a")), implied)).toStrictEqual({ gone: [], changed: ["/1/a"] });
});
