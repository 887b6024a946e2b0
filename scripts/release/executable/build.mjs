// Builds kvd and kvctl into one Node single executable application.
//
//   node scripts/release/executable/build.mjs [FILE]
//
// FILE defaults to ./kv. Build apps/kvd first, for the console's files.

import { execFileSync, spawnSync } from "node:child_process";
import { copyFileSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire, isBuiltin } from "node:module";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import process from "node:process";
import { build } from "rolldown";
import { BUILD_METADATA } from "../build-metadata.mjs";
import { bundledLicences } from "../bundled-licences.mjs";

const ROOT = resolve(import.meta.dirname, "../../..");
const ADDON = "bcrypt.node";
const CONSOLE = "console/";

const [output = join(ROOT, "kv")] = process.argv.slice(2);
const directory = mkdtempSync(join(tmpdir(), "kv-executable-"));
try {
  const main = join(directory, "main.js");
  await build({
    input: join(import.meta.dirname, "main.mjs"),
    platform: "node",
    resolve: { conditionNames: ["@kv/source", "import", "node", "default"] },
    plugins: [lazyBuiltins(), ownVersion(), consoleInside(), nativePasswords(), bundledLicences()],
    output: { file: main, format: "esm", codeSplitting: false },
  });
  const config = join(directory, "sea.json");
  writeFileSync(
    config,
    JSON.stringify({
      main,
      mainFormat: "module",
      useCodeCache: true,
      output: resolve(output),
      executable: smallNode(),
      disableExperimentalSEAWarning: true,
      assets: { [ADDON]: addonFile(), "LICENSES.txt": join(directory, "LICENSES.txt"), ...consoleAssets() },
    }),
  );
  execFileSync(process.execPath, ["--build-sea", config], { stdio: "inherit" });
} finally {
  rmSync(directory, { recursive: true, force: true });
}

/** Returns the Node binary to embed. On Linux, strips its symbols if possible, which saves a fifth. */
function smallNode() {
  if (process.platform !== "linux") return process.execPath;
  const node = join(directory, "node");
  copyFileSync(process.execPath, node);
  return spawnSync("strip", [node]).status === 0 ? node : process.execPath;
}

/**
 * Loads a built-in module only with the code that imports it, and reads only the exports in use. Importing all of them
 * at startup would open the standard streams, which makes a pipe non-blocking for every program that shares it.
 */
function lazyBuiltins() {
  const prefix = "\0builtin-";
  return {
    name: "lazy-builtins",
    // The bundler's own runtime needs node:module.
    resolveId: (id, _importer, { kind }) =>
      kind === "import-statement" && isBuiltin(id) && id !== "node:module" ? prefix + id : null,
    load(id) {
      if (!id.startsWith(prefix)) return null;
      const name = id.slice(prefix.length);
      const keys = Object.keys(process.getBuiltinModule(name));
      return `const builtin = globalThis.process.getBuiltinModule("${name}");
const read = (key) => builtin[key];
export default builtin;
${keys.map((key) => `const $${key} = /* @__PURE__ */ read("${key}"); export { $${key} as ${key} };`).join("\n")}`;
    },
  };
}

/** Inlines the version, because the executable has no package.json. */
function ownVersion() {
  return {
    name: "own-version",
    load(id) {
      const app = /apps[\\/](\w+)[\\/]src[\\/]version\.ts$/.exec(id)?.[1];
      if (app === undefined) return null;
      const { version } = JSON.parse(readFileSync(join(ROOT, "apps", app, "package.json"), "utf8"));
      return `export const ownVersion = () => ${JSON.stringify(version + BUILD_METADATA)};`;
    },
  };
}

/** Maps asset names to the console's built files. */
function consoleAssets() {
  const folder = join(ROOT, "apps/kvd/dist/console");
  return Object.fromEntries(readdirSync(folder).map((name) => [CONSOLE + name, join(folder, name)]));
}

/** Makes kvd read the console's files from the embedded assets. */
function consoleInside() {
  return {
    name: "console-inside",
    load: (id) =>
      /apps[\\/]kvd[\\/]src[\\/]member[\\/]console-files\.ts$/.test(id)
        ? `
import { getAsset, getAssetKeys, getRawAsset } from "node:sea";
export const findConsoleFiles = () => async () => ({
  build: getAsset("${CONSOLE}build.txt", "utf8"),
  files: new Map(
    getAssetKeys()
      .filter((key) => key.startsWith("${CONSOLE}") && key.endsWith(".gz"))
      .map((key) => [key.slice(${CONSOLE.length}, -".gz".length), new Uint8Array(getRawAsset(key))]),
  ),
});`
        : null,
  };
}

/** Loads the native bcrypt addon on first use through a temporary file, because dlopen needs a path. */
function nativePasswords() {
  const binding = "\0bcrypt-binding";
  return {
    name: "native-passwords",
    resolveId: (id, importer) => (id === "./binding" && /bcrypt/.test(importer ?? "") ? binding : null),
    load: (id) =>
      id === binding
        ? `
const { mkdtempSync, rmSync, writeFileSync } = require("node:fs");
const { tmpdir } = require("node:os");
const { join } = require("node:path");
const directory = mkdtempSync(join(tmpdir(), "kvd-"));
try {
  const file = join(directory, "${ADDON}");
  writeFileSync(file, new Uint8Array(require("node:sea").getRawAsset("${ADDON}")));
  process.dlopen(module, file);
} finally {
  rmSync(directory, { recursive: true });
}`
        : null,
  };
}

function addonFile() {
  const fromServer = createRequire(join(ROOT, "packages/server/package.json"));
  const fromBcrypt = createRequire(fromServer.resolve("@node-rs/bcrypt"));
  const { glibcVersionRuntime } = process.report.getReport().header;
  const libc = process.platform === "linux" ? (glibcVersionRuntime === undefined ? "-musl" : "-gnu") : "";
  return fromBcrypt.resolve(`@node-rs/bcrypt-${process.platform}-${process.arch}${libc}`);
}
