// The single executable's entry point. Runs kvd or kvctl according to argv[0], or else the first argument.

import { basename } from "node:path";
import process from "node:process";
import { getAsset } from "node:sea";

const programs = {
  kvctl: async () => (await import("../../../apps/kvctl/src/run.ts")).run(),
  kvd: () => import("../../../apps/kvd/src/main.ts"),
};
const isProgram = (name) => Object.hasOwn(programs, name);

const called = basename(process.argv0);
const [, , first = ""] = process.argv;
if (isProgram(called)) await programs[called]();
else if (isProgram(first)) {
  process.argv.splice(2, 1);
  await programs[first]();
} else if (first === "--version") await programs.kvd();
else if (first === "licenses") {
  console.log(getAsset("LICENSES.txt", "utf8")); // unlike process.stdout, it tolerates a closed pipe
} else {
  process.stderr.write(`usage: ${called} kvd [flags]
       ${called} kvctl [flags] command [arguments]
       ${called} licenses
       ${called} --version

If invoked as kvd or kvctl, for example through a symlink, it runs that program directly.
`);
  process.exitCode = 2;
}
