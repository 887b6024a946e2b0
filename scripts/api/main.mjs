// Checks the public API of the built packages. See api/README.md.
//
//   main.mjs check            fails if api/current is stale, a released API is broken, or the manual omits an export
//   main.mjs update           rewrites api/current
//   main.mjs release NAME     stores the current API in api/releases/NAME

import { existsSync, globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { findBreaks } from "./compatibility.mjs";
import { generateReports, readReports, writeReports } from "./reports.mjs";
import { findUnmentionedExports } from "./unmentioned-exports.mjs";

const ROOT = join(import.meta.dirname, "../..");
const CURRENT = join(ROOT, "api/current");
const RELEASES = join(ROOT, "api/releases");
const EXCEPTIONS = join(ROOT, "api/exceptions.json");

const releases = new Map(
  globSync("*", { cwd: RELEASES }).map((release) => [release, readReports(join(RELEASES, release))]),
);
const generate = () => generateReports(ROOT);

const [command, name] = process.argv.slice(2);
if (command === "update") writeReports(CURRENT, await generate());
else if (command === "release" && name !== undefined) writeReports(join(RELEASES, name), await generate());
else if (command === "check") {
  const reports = await generate();
  const problems = [...staleReports(reports), ...breaks(reports), ...unmentioned(reports)];
  console.log(
    problems.join("\n") ||
      `${reports.size} entry points match their reports and ${releases.size} recorded releases`,
  );
  if (problems.length > 0) process.exitCode = 1;
} else {
  console.error("usage: main.mjs check | update | release NAME");
  process.exitCode = 2;
}

function* staleReports(reports) {
  const committed = readReports(CURRENT);
  for (const specifier of new Set([...reports.keys(), ...committed.keys()]))
    if (reports.get(specifier) !== committed.get(specifier))
      yield `${specifier}: the API report is stale; run "pnpm api update" and review the diff`;
}

function* breaks(reports) {
  const exceptions = existsSync(EXCEPTIONS) ? JSON.parse(readFileSync(EXCEPTIONS, "utf8")) : [];
  for (const [release, released] of releases) {
    const accepted = new Set(
      exceptions
        .filter((exception) => exception.releases.includes(release))
        .flatMap(({ subjects }) => subjects),
    );
    for (const [subject, explanation] of findBreaks(released, reports))
      if (!accepted.has(subject)) yield `${subject}: breaks release ${release}\n  ${explanation}`;
  }
}

function* unmentioned(reports) {
  const read = (file) => readFileSync(join(ROOT, file), "utf8");
  const pages = globSync(["docs/*/*.md", "packages/*/README.md", "packages/*/guide/*.md"], {
    cwd: ROOT,
    exclude: ["docs/contributing/*", "docs/internals/*"],
  });
  const examples = globSync("packages/*/examples/**/*.{mjs,mts}", { cwd: ROOT });
  const guides = [...pages.map(read), ...examples.map((file) => ["```", read(file), "```"].join("\n"))];
  for (const [specifier, exported] of findUnmentionedExports(reports, guides))
    yield `${specifier}: the manual does not show the export ${exported}; document it, or move it to /internal`;
}
