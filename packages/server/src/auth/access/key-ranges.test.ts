import { compareText } from "@kv/shared/byte-strings";
import { boundsOf, includes, pathOfKey } from "@kv/store/internal";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { sampled } from "../../../../../testing/support/sampled.mjs";
import type { Identity } from "./identity.ts";
import { leaseKeptDepthOf, mayReadRange, rangesOfPattern, writeKeptDepthOf } from "./key-ranges.ts";
import { allows } from "../accounts/role.ts";

const userWith = (...patterns: string[]): Identity => ({
  kind: "user",
  name: "alice",
  isRoot: false,
  read: patterns,
  write: patterns,
});

/** Reports whether /v2 permits a path in either of its spellings. */
function permitsV2(patterns: string[], path: string): boolean {
  const role = { name: "r", permissions: { read: patterns, write: null }, grant: null, revoke: null };
  return [path, `${path}/`].some((key) => allows(role, { key, isWrite: false, recursive: false }));
}

const BASES = ["", ".", "..", "...", ".x", "_", "_x", "a", "a-", "rel", "relative", "value", "values", "é"];
const COMPONENTS = ["", "~", "~~", "~~~"].flatMap((tildes) => BASES.map((base) => tildes + base));
const PARENTS = ["", "/", "/a/", "a/", "/~relative/", "/a/~value/", "/_/"];
const KEYS = PARENTS.flatMap((parent) =>
  COMPONENTS.flatMap((name) => ["", "\0", "/", "/x", "0", "\udcff"].map((rest) => parent + name + rest)),
)
  .filter((key) => key !== "")
  .toSorted(compareText);

const paths = fc.constantFrom(...KEYS.map(pathOfKey), ...KEYS).filter((path) => path.isWellFormed());
const anyPattern = fc.oneof(
  fc.tuple(paths, fc.constantFrom("", "/", "*", "/*")).map((parts) => parts.join("")),
  fc.tuple(paths, fc.nat(12)).map(([path, length]) => `${path.slice(0, length)}*`),
);

test("a range is permitted only if /v2 permits every key in it, and its kept depth protects their ancestors", async () => {
  let rangeCount = 0;
  const check = (patterns: string[]): void => {
    const user = userWith(...patterns);
    const leaseFloor = leaseKeptDepthOf(user);
    const keptDepths = KEYS.map((key) => {
      const names = pathOfKey(key).split("/");
      const denied = names.map((_, depth) => !permitsV2(patterns, names.slice(0, depth + 1).join("/")));
      return denied.at(-1) ? null : Math.max(0, denied.lastIndexOf(true));
    });
    expect(KEYS.map((key) => writeKeptDepthOf(user, { key, rangeEnd: "" }))).toEqual(keptDepths);
    const exact = patterns.flatMap(rangesOfPattern).map(boundsOf);
    expect(
      KEYS.filter((key, at) => exact.some((one) => includes(one, key)) !== (keptDepths[at] !== null)),
    ).toEqual([]);
    expect(keptDepths.filter((keptDepth) => keptDepth !== null && keptDepth > leaseFloor)).toEqual([]);
    for (const [start, key] of KEYS.entries()) {
      for (const length of keptDepths[start] === null ? [] : [2, 20, KEYS.length]) {
        const range = { key, rangeEnd: KEYS[start + length] ?? "\0" };
        const keptDepth = writeKeptDepthOf(user, range);
        if (keptDepth === null) continue;
        rangeCount++;
        const end = start + length;
        const bad = keptDepths.findIndex(
          (own, at) => at >= start && at < end && (own === null || own > keptDepth),
        );
        if (bad >= 0) expect(includes(boundsOf(range), KEYS[bad]!), KEYS[bad]).toBe(false);
      }
    }
  };
  await fc.assert(fc.property(fc.array(anyPattern, { minLength: 1, maxLength: 3 }), check), {
    seed: 1,
    numRuns: sampled(25),
  });
  for (const parent of ["/", "/a/", "/~relative/"])
    for (const name of ["~", "~~", "~_", "~.", ".", "..", "_", "~~v", "~~rel"]) check([`${parent}${name}*`]);
  expect(rangeCount).toBeGreaterThan(1_000);
}, 120_000);

test.each([
  [["/a/*"], "/a/", "/a0", true],
  [["/a/*"], "/a", "", true],
  [["/a/*"], "/a", "/b", false],
  [["/a*"], "/a", "/b", true],
  [["/a*", "/b*"], "/a", "/c", true],
  [["/a*", "/c*"], "/a", "/d", false],
  [["/a"], "/a", "/a\0", true],
  [["/a"], "/a", "/a\0\0", false],
  [["/a/_*"], "/a/_x", "", false],
  [["/a/~*"], "/a/_", "/a/`", true],
  [["/a/.*"], "/a/.", "/a//", false],
  [["/a/.*"], "/a/.a", "/a//", true],
  [["/~rel*"], "0", "\0", true],
  [["/~rel*"], "\0", "\0", false],
  [["/~relative/foo*"], "foo", "fop", true],
  [["foo*"], "foo", "", false],
  [["/*"], "\0", "\0", true],
  [["*"], "", "\0", true],
  [["/é*"], "/é", "/ê", true],
  [["/\udcc3*"], "/é", "", false],
  [[], "/b", "/a", false],
])("%j for the range from %j to %j: %s", (patterns, key, rangeEnd, isPermitted) => {
  expect(mayReadRange(userWith(...patterns), { key, rangeEnd })).toBe(isPermitted);
});
