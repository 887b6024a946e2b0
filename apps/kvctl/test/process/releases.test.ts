// Replays what each release of kvctl printed (conformance/kvctl) against this build. Each case must pass, or be
// listed with a reason in ../releases/differences.ts.

import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { replayer } from "../harness/replayer.ts";
import type { Case, CaseResult } from "../harness/replayer.ts";
import { DIFFERENCES } from "../releases/differences.ts";
import { ROOT, recordingOf, startScriptRunner } from "../releases/script-runner.ts";
import type { ScriptRunner } from "../releases/script-runner.ts";

const CHANGELOG = readFileSync(join(ROOT, "apps/kvctl/CHANGELOG.md"), "utf8");
const OLDEST = "1.5.0";
const RELEASES = (CHANGELOG.match(/(?<=^## )\d+\.\d+\.\d+$/gm) ?? []).filter(
  (release) => release.localeCompare(OLDEST, "en", { numeric: true }) >= 0,
);

let runner: ScriptRunner;
beforeAll(async () => void (runner = await startScriptRunner(ROOT)));
afterAll(() => runner[Symbol.asyncDispose]());

// Most cases are the same in every release, so each distinct one runs once.
const results = new Map<string, CaseResult>();
async function replay(recorded: Case): Promise<CaseResult> {
  const id = JSON.stringify({ ...recorded, file: undefined });
  const result = results.get(id) ?? (await runner.run(recorded));
  results.set(id, result);
  return result;
}

test(`every release from ${OLDEST} on has a recording`, () => {
  expect(RELEASES).toEqual(expect.arrayContaining([OLDEST, ...Object.keys(DIFFERENCES)]));
  expect(RELEASES.filter((release) => !existsSync(recordingOf(release)))).toEqual([]);
});

describe.each(RELEASES.filter((release) => existsSync(recordingOf(release))))("%s", (release) => {
  const cases = replayer.loadCases([recordingOf(release)]);
  const listed = (DIFFERENCES[release] ?? []).flatMap((difference) => difference.cases);

  test("each listed difference names a recorded case", () => {
    expect(cases.map(({ name }) => name)).toEqual(expect.arrayContaining(listed));
  });

  test.for(cases.filter(({ name }) => !listed.includes(name)))("$name", async (recorded) => {
    const { reasons, actual } = await replay(recorded);
    expect(reasons, actual?.err).toEqual([]);
  });

  test.for(cases.filter(({ name }) => listed.includes(name)))(
    "$name differs, as listed",
    async (recorded) => {
      const { reasons } = await replay(recorded);
      expect(reasons, "remove this case from differences.ts").not.toEqual([]);
      // A timeout or a failed setup is not the listed difference.
      expect(reasons.filter((reason) => !/^(?:exit code:|stdout differs)/.test(reason))).toEqual([]);
    },
  );
});
