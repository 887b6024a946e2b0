// Rehearses a release in a temporary clone and prints the versions, changelogs and tarballs. It changes and
// publishes nothing.

import { execFileSync } from "node:child_process";
import { existsSync, globSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import process from "node:process";
import { filesOf, packAll, unexpectedFiles } from "./packed-files.mjs";

const ROOT = resolve(import.meta.dirname, "../..");
const directory = mkdtempSync(join(tmpdir(), "kv-release-"));
const copy = join(directory, "copy");
// Ignore the user's git settings, and allow cloning a checkout that another user owns, as in a container.
const gitConfig = join(directory, "gitconfig");
writeFileSync(gitConfig, "[safe]\n\tdirectory = *\n");
const env = { ...process.env, GIT_CONFIG_GLOBAL: gitConfig };
const quiet = { cwd: copy, encoding: "utf8", stdio: ["ignore", "pipe", "pipe"], env };
let problemCount = 0;

try {
  // A release contains only committed files.
  execFileSync("git", ["clone", "--quiet", "--local", ROOT, copy], { ...quiet, cwd: ROOT });
  endHistory();
  execFileSync("pnpm", ["install", "--frozen-lockfile", "--prefer-offline"], quiet);
  // Right after a release there are no changesets, which changesets treats as an error.
  if (globSync(".changeset/*.md", { cwd: copy, exclude: [".changeset/README.md"] }).length > 0)
    execFileSync("pnpm", ["exec", "changeset", "version"], quiet);
  execFileSync("pnpm", ["exec", "turbo", "run", "build", "--output-logs=errors-only"], quiet);
  const tarballs = packAll(copy, directory);
  for (const path of globSync("{packages,apps}/*/package.json", { cwd: copy }).toSorted())
    describe(path, tarballs);
} finally {
  rmSync(directory, { recursive: true, force: true });
}
if (problemCount > 0) process.exitCode = 1;

/** Makes a shallow clone's oldest commits root commits. Otherwise changesets tries to deepen it forever. */
function endHistory() {
  const boundary = join(copy, ".git/shallow");
  if (!existsSync(boundary)) return;
  for (const commit of readFileSync(boundary, "utf8").trim().split("\n")) {
    execFileSync("git", ["replace", "--graft", commit], quiet);
  }
  rmSync(boundary);
}

/** Prints a package's old and new version, its changelog entry and its tarball, if any. */
function describe(path, tarballs) {
  const { name, version } = readJson(join(copy, path));
  const before = readJson(join(ROOT, path)).version;
  process.stdout.write(`\n${name} ${before} -> ${version}${name in tarballs ? "" : " (not published)"}\n`);
  if (version !== before) process.stdout.write(indent(newestEntry(join(copy, path, "../CHANGELOG.md"))));
  if (!(name in tarballs)) return;
  execFileSync("pnpm", ["publish", "--dry-run", "--no-git-checks"], {
    ...quiet,
    cwd: join(copy, path, ".."),
  });
  const wrong = unexpectedFiles(copy, name, tarballs[name]);
  problemCount += wrong.length;
  const size = Math.round(statSync(tarballs[name]).size / 1024);
  process.stdout.write(`  tarball: ${filesOf(tarballs[name]).length} files, ${size} KiB\n`);
  for (const file of wrong) process.stdout.write(`  WRONG: ${file}\n`);
}

function newestEntry(changelog) {
  return readFileSync(changelog, "utf8").split(/^## .*\n/m)[1] ?? "";
}

function readJson(path) {
  return JSON.parse(readFileSync(path, "utf8"));
}

function indent(text) {
  return text.trim().replaceAll(/^(?=.)/gm, "  | ") + "\n";
}
