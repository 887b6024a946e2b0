import { expect, test } from "vitest";
import { runSuites } from "./budgeted-suites.mjs";

const HOUR_MS = 3_600_000;
const OPTIONS = { budgetMs: 4 * HOUR_MS, niceness: 0, print: () => {} };
const suite = (command, fields) => ({ name: "suite", weight: 1, command, ...fields });

test("divides the budget by weight, and passes unused time on", async () => {
  const suites = [1, 2, 1].map((weight) => suite('echo "covered: $KV_DEADLINE ms"', { weight }));

  const results = await runSuites(suites, OPTIONS);

  const hours = results.map(({ coverage }) => (Number.parseInt(coverage[0], 10) - Date.now()) / HOUR_MS);
  expect(hours).toEqual([1, 8 / 3, 4].map((share) => expect.closeTo(share, 1)));
});

test.for([
  ["echo covered: 3 of 9 seeds", null],
  ["echo covered: 3 of 9 seeds; exit 1", "exited with 1"],
  ["echo covered: 3 seeds; echo covered: 0 of 9 cases", "ran nothing"],
  ["true", "ran nothing"],
])("the failure of `%s` is %s", async ([command, failure]) => {
  expect(await runSuites([suite(command)], OPTIONS)).toMatchObject([{ failure }]);
});

test("kills a hung suite with its children, and runs the next suite", async () => {
  const suites = [suite("sleep 600 & wait", { graceMs: 50 }), suite("echo covered: 1 seed")];

  const results = await runSuites(suites, { ...OPTIONS, budgetMs: 10 });

  expect(results).toMatchObject([{ failure: "hung" }, { failure: null, coverage: ["1 seed"] }]);
});

test("an interrupt kills the current suite and starts no other", async () => {
  const interrupt = new AbortController();
  const print = (line) => line === "[suite] started" && interrupt.abort();
  const suites = [suite("echo started; sleep 600"), suite("true")];

  const results = await runSuites(suites, { ...OPTIONS, print, signal: interrupt.signal });

  expect(results).toMatchObject([{ failure: "interrupted" }]);
});
