// Records a release's kvctl, or prints how a build differs from a recording. See api/README.md.
//
//   main.ts record RELEASE [BUILT_CHECKOUT]
//   main.ts compare RELEASE [BUILT_CHECKOUT]

import { resolve } from "node:path";
import process from "node:process";
import { replayer } from "../harness/replayer.ts";
import { record } from "./record.ts";
import { ROOT, recordingOf, startScriptRunner } from "./script-runner.ts";

const [command, release, build = ROOT] = process.argv.slice(2);
if ((command !== "record" && command !== "compare") || release === undefined)
  throw new Error("usage: main.ts record|compare RELEASE [BUILT_CHECKOUT]");

await using runner = await startScriptRunner(resolve(build));
if (command === "record") await record(release, runner);
else {
  for (const recorded of replayer.loadCases([recordingOf(release)])) {
    const { reasons } = await runner.run(recorded);
    if (reasons.length === 0) continue;
    process.stdout.write(`${[recorded.name, ...reasons].join("\n    ")}\n`);
    process.exitCode = 1;
  }
}
