// Checks raft-tests.md against the test titles in this package. Every scenario must appear in a title or be
// listed here as simulator-only.

import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";

const CATALOGUE = join(import.meta.dirname, "../raft-tests.md");
const SCENARIO_COUNT = 387;

/** Scenarios that only the simulator can cover, with the reason. */
const SIMULATOR_ONLY: ReadonlyMap<string, string> = new Map([
  ["J-44", "detecting lost acknowledged writes needs a disk that loses unsynced data and a client history"],
]);

function catalogue(): string[] {
  const [scenarios = ""] = readFileSync(CATALOGUE, "utf8").split("# Part II");
  const numbers = scenarios.matchAll(/\b([A-M]-\d\d)\. /g);
  return [...new Set([...numbers].map(([, number]) => number!))];
}

/** Returns the scenario IDs that prefix test titles, as in `"A-01: …"` or `"F-09, J-39: …"`. */
function namedScenarios(source: string): string[] {
  const prefixes = source.matchAll(/["'`]((?:[A-M]-\d\d(?:\([a-d]\))?(?:, )?)+): /g);
  return [...prefixes].flatMap(([, prefix]) => prefix!.match(/[A-M]-\d\d/g) ?? []);
}

const sources = globSync("**/*.test.ts", { cwd: import.meta.dirname }).map((file) =>
  readFileSync(join(import.meta.dirname, file), "utf8"),
);
const named = new Set(sources.flatMap(namedScenarios));

describe("the scenario catalogue", () => {
  test("is parsed completely", () => {
    expect(catalogue()).toHaveLength(SCENARIO_COUNT);
  });

  test("has a test for every scenario that is not simulator-only", () => {
    const missing = catalogue().filter((number) => !named.has(number) && !SIMULATOR_ONLY.has(number));

    expect(missing).toEqual([]);
  });

  test("lists no scenario as simulator-only that has a test", () => {
    expect([...SIMULATOR_ONLY.keys()].filter((number) => named.has(number))).toEqual([]);
  });

  test("contains every scenario that a test title references", () => {
    const known = new Set(catalogue());

    expect([...named].filter((number) => !known.has(number))).toEqual([]);
  });
});
