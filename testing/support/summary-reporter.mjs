// A vitest reporter that prints one line per package, details for failures only, the slowest files, and finally
// `N passed, N failed`, which .ci/run adds up.

import { relative } from "node:path";
import process from "node:process";
import { maySkip } from "./allowed-skips.mjs";
import { arePrerequisitesRequired } from "./prerequisites.mjs";
import { reportCoverage } from "./time-budget.mjs";

const SLOWEST_COUNT = process.env.CI ? 25 : 5;

// oxlint-disable-next-line import/no-default-export -- vitest loads a reporter from the default export
export default class SummaryReporter {
  #vitest;
  /** By package: the number of files still running, and the results so far. */
  #packages = new Map();
  #consoleLogs = [];

  onInit(vitest) {
    this.#vitest = vitest;
  }

  onTestRunStart(specifications) {
    const groups = Map.groupBy(specifications, (specification) => this.#packageOf(specification));
    for (const [name, { length }] of groups) this.#packages.set(name, { pending: length, modules: [] });
  }

  onUserConsoleLog(log) {
    this.#consoleLogs.push(log);
  }

  onTestModuleEnd(module) {
    const name = this.#packageOf(module);
    const group = this.#packages.get(name);
    group.modules.push(module);
    if (--group.pending === 0) this.#print(`${name.padEnd(20)} ${summarize(group.modules)}`);
  }

  onTestRunEnd(modules, unhandledErrors, reason) {
    this.#printSlowest(modules);
    const skips = arePrerequisitesRequired() ? modules.flatMap(unlistedSkipsIn) : [];
    for (const { module, fullName } of skips)
      this.#print(`\nFAIL ${module.relativeModuleId} > ${fullName}: skipped, but not in allowed-skips.mjs`);
    for (const failure of modules.flatMap(failuresIn)) this.#printFailure(failure);
    if (unhandledErrors.length > 0) this.#vitest.logger.printUnhandledErrors(unhandledErrors);
    reportCoverage(testsIn(modules, "passed").length, "tests");
    // An interrupted or empty run must not look like a success.
    const isIncomplete = reason === "interrupted" || modules.length === 0;
    this.#print(`\n${summarize(modules, unhandledErrors.length + skips.length + Number(isIncomplete))}`);
    if (skips.length > 0) process.exitCode = 1;
  }

  #printSlowest(modules) {
    const total = modules.reduce((sum, module) => sum + secondsOf(module), 0);
    this.#print(`\nSlowest files, of ${total.toFixed(0)} s in all:`);
    for (const module of modules.toSorted((a, b) => secondsOf(b) - secondsOf(a)).slice(0, SLOWEST_COUNT))
      this.#print(`${secondsOf(module).toFixed(1).padStart(7)} s  ${module.relativeModuleId}`);
  }

  #printFailure(task) {
    const file = relative(this.#vitest.config.root, (task.module ?? task).moduleId);
    this.#print(`\nFAIL ${file}${task.type === "module" ? "" : ` > ${task.fullName}`}`);
    for (const { taskId, content } of this.#consoleLogs) if (taskId === task.id) this.#print(content);
    const errors = task.type === "test" ? task.result().errors : task.errors();
    for (const error of errors) this.#vitest.logger.printError(error, { project: task.project });
  }

  #packageOf({ moduleId }) {
    const [top, name] = relative(this.#vitest.config.root, moduleId).split(/[\\/]/);
    return top === "packages" || top === "apps" ? `${top}/${name}` : top;
  }

  #print(line) {
    process.stdout.write(`${line}\n`);
  }
}

/** Returns the failed tests, plus the file or `describe` blocks that failed outside a test (import, hook). */
function failuresIn(module) {
  const containers = [module, ...module.children.allSuites()];
  return [...containers.filter((task) => task.errors().length > 0), ...module.children.allTests("failed")];
}

/** A failed hook also skips tests, but its file already counts as a failure. */
function unlistedSkipsIn(module) {
  if (maySkip(module.relativeModuleId) || failuresIn(module).length > 0) return [];
  return [...module.children.allTests("skipped")];
}

function secondsOf(module) {
  const { collectDuration, duration } = module.diagnostic();
  return (collectDuration + duration) / 1000;
}

function testsIn(modules, state) {
  return modules.flatMap((module) => [...module.children.allTests(state)]);
}

function summarize(modules, otherFailures = 0) {
  const count = (state) => testsIn(modules, state).length;
  const failed = modules.flatMap(failuresIn).length + otherFailures;
  const skipped = count("skipped");
  return `${count("passed")} passed, ${failed} failed${skipped === 0 ? "" : `, ${skipped} skipped`}`;
}
