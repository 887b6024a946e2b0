#!/usr/bin/env node
// Makes `npm start`, `npm test` and related scripts work in a fresh clone with only Node 18 or later and npm.
// It runs before anything is installed, so it is plain JavaScript without dependencies.
//
//   node scripts/bootstrap.mjs serve [kvd flags]   install, build and run the server
//   node scripts/bootstrap.mjs test  [filters]     install, build and run the quick tests
//   node scripts/bootstrap.mjs build               install and build
//   node scripts/bootstrap.mjs pack                install, build and pack the programs and libraries
//   node scripts/bootstrap.mjs docs  [flags]       install, build and serve the manual
//   node scripts/bootstrap.mjs prepare             build into release/ when npm installs from a git URL
//   node scripts/bootstrap.mjs executable [FILE]   build a single executable that needs no Node
//
// It uses the Node and pnpm on PATH if they are recent enough. Otherwise it installs pinned versions from the
// npm registry into .toolchain/.

import { spawn, spawnSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";

const ROOT = join(fileURLToPath(import.meta.url), "..", "..");
const TOOLCHAIN = join(ROOT, ".toolchain");
const TOOLCHAIN_PROGRAMS = join(TOOLCHAIN, "node_modules", ".bin");
const NODE_MAJOR_MIN = 26;
const NODE_VERSION = "26.15.1";
const PNPM_MAJOR_MIN = 12;
const { packageManager } = JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8"));
const PNPM_VERSION = packageManager.split("@")[1];

const WINDOWS = process.platform === "win32";
const [command, ...args] = process.argv.slice(2);

process.env.TURBO_TELEMETRY_DISABLED ??= "1";
process.env.TURBO_NO_UPDATE_NOTIFIER ??= "1";

// npm exports user settings as variables. The nested npm would read this one as a flag and reject it.
delete process.env.npm_config_allow_scripts;
passOnToPnpm(["registry", "https_proxy", "proxy", "noproxy"]);

// npm runs `prepare` after every install. It sets this variable only when it packs a git dependency.
const CLONE_BY_NPM = "_PACOTE_NO_PREPARE_";
if (command === "prepare" && process.env[CLONE_BY_NPM] === undefined) process.exit(0);
delete process.env[CLONE_BY_NPM]; // otherwise the install below would recurse
// With --global, npm links to its temporary clone and then deletes it.
if (command === "prepare" && process.env.npm_config_global === "true") {
  fail(`npm cannot install kv globally from its git URL. In a clone, run:

  npm run tarballs && npm install --global ./kvd-*.tgz ./kvctl-*.tgz
`);
}

ensureToolchain();
// Both variables are part of turbo's cache key.
process.env.KV_NODE = versionOf("node");
process.env.KV_COMMIT ??= currentCommit();
run("pnpm", ["install", "--frozen-lockfile", "--prefer-offline"]);
if (command === "serve") {
  run("pnpm", ["exec", "turbo", "run", "build", "--output-logs=errors-only"]);
  supervise("node", [join(ROOT, "apps", "kvd", "dist", "main.js"), ...args]);
} else if (command === "test") {
  run("pnpm", ["exec", "turbo", "run", "build", "--output-logs=errors-only"]);
  run("pnpm", ["--silent", "run", "test:quick", ...args]);
} else if (command === "build") {
  run("pnpm", ["exec", "turbo", "run", "build", "--output-logs=errors-only"]);
} else if (command === "pack") {
  run("pnpm", ["exec", "turbo", "run", "build", "--output-logs=errors-only"]);
  run("node", [join(ROOT, "scripts", "release", "tarballs.mjs"), ROOT]);
} else if (command === "docs") {
  run("pnpm", ["--dir", "docs/site", "install", "--frozen-lockfile", "--prefer-offline"]);
  supervise("node", [join(ROOT, "docs", "site", "src", "main.ts"), ...args]);
} else if (command === "executable") {
  run("pnpm", ["exec", "turbo", "run", "build", "--filter=kvd", "--output-logs=errors-only"]);
  run("node", [join(ROOT, "scripts", "release", "executable", "build.mjs"), ...args]);
} else if (command === "prepare") {
  run("pnpm", ["exec", "turbo", "run", "build", "--output-logs=errors-only"]);
  run("node", [join(ROOT, "scripts", "release", "release-tree.mjs"), join(ROOT, "release")]);
  run("node", [join(ROOT, "scripts", "release", "git-readme.mjs")]);
} else {
  fail(
    `unknown command ${JSON.stringify(command)}; expected "serve", "test", "build", "pack", "docs", "executable" or "prepare"`,
  );
}

/** Returns the commit that `--version` shows, or "" if the source is not a git checkout of its own. */
function currentCommit() {
  if (!existsSync(join(ROOT, ".git"))) return "";
  const words = ["describe", "--always", "--abbrev=8", "--dirty=.dirty", "--exclude=*"];
  const git = spawnSync("git", words, { cwd: ROOT, encoding: "utf8" });
  return git.status === 0 ? git.stdout.trim() : "";
}

/**
 * Copies npm's registry and proxy settings to pnpm, which reads neither npm's variables nor its global
 * config. Applies only under npm, because other package managers set their own registry.
 */
function passOnToPnpm(settings) {
  if (!process.env.npm_config_user_agent?.startsWith("npm/")) return;
  for (const [variable, value] of Object.entries(process.env)) {
    const setting = /^npm_config_(\w+)$/i.exec(variable)?.[1].toLowerCase();
    if (settings.includes(setting) && value !== "") process.env[`pnpm_config_${setting}`] ??= value;
  }
}

function ensureToolchain() {
  const isNodeOld = major(process.versions.node) < NODE_MAJOR_MIN;
  const isPnpmOld = major(versionOf("pnpm")) < PNPM_MAJOR_MIN;
  if (!isNodeOld && !isPnpmOld) return;

  fetchTools([
    ...(isNodeOld ? [[nodePackage(), NODE_VERSION]] : []),
    ...(isPnpmOld ? [["pnpm", PNPM_VERSION]] : []),
  ]);
  if (isNodeOld && lacksLibatomic()) {
    fail(
      `the Node in .toolchain/ needs a missing library: install libatomic1 (Debian, Ubuntu) or ` +
        `libatomic (Fedora), or a Node ${NODE_MAJOR_MIN} or newer of your own`,
    );
  }
  // Change PATH last, because npm runs with the first Node on it.
  process.env.PATH = TOOLCHAIN_PROGRAMS + delimiter + process.env.PATH;
}

/** Installs the given [name, version] pairs into the toolchain if they are missing. */
function fetchTools(tools) {
  if (tools.every(([name, version]) => versionInToolchain(name) === version)) return;
  const specs = tools.map((tool) => tool.join("@"));
  process.stderr.write(`bootstrap: fetching ${specs.join(" and ")} into .toolchain/\n`);
  run("npm", [
    "install",
    "--prefix",
    TOOLCHAIN,
    "--no-save",
    "--no-package-lock",
    "--no-audit",
    "--no-fund",
    "--loglevel=error",
    "--include=optional", // pnpm's binary is an optional dependency
    ...(WINDOWS ? [] : ["--ignore-scripts"]),
    ...specs,
  ]);
  // Run pnpm's install script, which puts its binary in place. npm 12 and some user settings skip install
  // scripts, and npm would run it with the Node that was just downloaded.
  if (!WINDOWS && tools.some(([name]) => name === "pnpm"))
    run("node", [join(TOOLCHAIN, "node_modules", "pnpm", "install.js")]);
}

function versionInToolchain(name) {
  const manifest = join(TOOLCHAIN, "node_modules", name, "package.json");
  return existsSync(manifest) ? JSON.parse(readFileSync(manifest, "utf8")).version : null;
}

function lacksLibatomic() {
  const { stderr } = spawnSync(join(TOOLCHAIN_PROGRAMS, "node"), ["--version"], {
    shell: WINDOWS,
    encoding: "utf8",
  });
  return /libatomic/.test(stderr);
}

/** The npm package that carries a Node binary for this machine. */
function nodePackage() {
  const platform = WINDOWS ? "win" : process.platform;
  // The Node binaries on npm need glibc, so they do not run on Alpine.
  if (platform === "linux" && process.report.getReport().header.glibcVersionRuntime === undefined)
    fail(`install Node ${NODE_MAJOR_MIN} or newer: the builds on npm need glibc`);
  const prefix = process.platform === "darwin" && process.arch === "arm64" ? "node-bin" : "node";
  return `${prefix}-${platform}-${process.arch}`;
}

function versionOf(program) {
  const probe = spawnSync(program, ["--version"], {
    cwd: ROOT,
    shell: WINDOWS,
    encoding: "utf8",
    timeout: 20_000,
  });
  return probe.status === 0 ? probe.stdout.trim() : "0";
}

function major(version) {
  return Number.parseInt(version, 10) || 0;
}

function run(program, argv) {
  const result = spawnSync(program, argv, { cwd: ROOT, stdio: "inherit", shell: WINDOWS });
  if (result.error) fail(`cannot run ${program}: ${result.error.message}`);
  if (result.status !== 0) process.exit(result.status ?? 1);
}

/**
 * Runs a long-lived child, forwarding signals to it and exiting with its status.
 *
 * Killing npm also kills the intermediate shell, which does not forward the signal. The parent's exit
 * therefore counts as SIGTERM, so that the server is not orphaned.
 */
function supervise(program, argv) {
  const child = spawn(program, argv, { stdio: "inherit", shell: WINDOWS });
  const parent = process.ppid;
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => child.kill(signal));
  setInterval(() => process.ppid === parent || child.kill("SIGTERM"), 250).unref();
  child.on("error", (error) => fail(`cannot run ${program}: ${error.message}`));
  child.on("exit", (code, signal) => process.exit(signal === null ? code : 1));
}

function fail(message) {
  process.stderr.write(`bootstrap: ${message}\n`);
  process.exit(1);
}
