// One package with everything in it, ready to run: what a branch for installing from git holds.
//
//   node scripts/release-tree.mjs DIRECTORY
//
// `kvd` and `kvctl` are its programs; `@kv/client` is imported as `kv/client`, and so on. It has no scripts and builds
// nothing, so whoever installs it waits for a few files only.

import { execFileSync } from "node:child_process";
import { cpSync, globSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join, resolve } from "node:path";
import process from "node:process";
import { packAll, packApps } from "./packed-files.mjs";

const ROOT = resolve(import.meta.dirname, "..");
/** For debuggers that read our sources, which are not there. */
const MAPS = /\.map$/;
/** A specifier of another package, in code and in declarations. */
const SIBLING = /(["'])@kv\/(?=[a-z]+(?:\/[a-z]+)?\1)/g;

const [target] = process.argv.slice(2);
if (target === undefined) {
  process.stderr.write("release-tree: where to? node scripts/release-tree.mjs DIRECTORY\n");
  process.exit(2);
}
makeTree(resolve(target));

function makeTree(directory) {
  const scratch = mkdtempSync(join(tmpdir(), "kv-release-tree-"));
  try {
    const libraries = Object.values(packAll(ROOT, scratch)).map((file) => unpack(file, scratch));
    const apps = Object.values(packApps(ROOT, scratch)).map((file) => unpack(file, scratch));
    for (const { folder, manifest } of [...libraries, ...apps]) {
      const to = join(directory, shortName(manifest));
      rmSync(to, { recursive: true, force: true });
      cpSync(join(folder, "dist"), to, { recursive: true, filter: (file) => !MAPS.test(file) });
      cpSync(join(folder, "README.md"), join(to, "README.md"));
    }
    for (const file of globSync("*/**/*.{js,d.ts}", { cwd: directory })) nameOwnParts(join(directory, file));
    const manifest = manifestOf(libraries, apps);
    writeFileSync(join(directory, "package.json"), `${JSON.stringify(manifest, null, 2)}\n`);
    for (const file of ["LICENSE", "README.md"]) cpSync(join(ROOT, file), join(directory, file));
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}

function unpack(tarball, scratch) {
  const to = join(scratch, basename(tarball, ".tgz"));
  mkdirSync(to);
  execFileSync("tar", ["-xzf", tarball, "-C", to]);
  const folder = join(to, "package");
  return { folder, manifest: JSON.parse(readFileSync(join(folder, "package.json"), "utf8")) };
}

/** Inside of the one package, its parts find each other by its name. */
function nameOwnParts(file) {
  const text = readFileSync(file, "utf8");
  writeFileSync(file, text.replaceAll(SIBLING, "$1kv/"));
}

function manifestOf(libraries, apps) {
  const { version, license, description } = JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8"));
  const all = [...libraries, ...apps].map(({ manifest }) => manifest);
  return {
    name: "kv",
    version,
    description,
    license,
    type: "module",
    bin: Object.fromEntries(apps.map(({ manifest: { name } }) => [name, `./${name}/main.js`])),
    man: apps.map(({ manifest: { name } }) => `./${name}/${name}.1`),
    exports: {
      ...Object.fromEntries(libraries.flatMap(({ manifest }) => exportsOf(manifest))),
      "./package.json": "./package.json",
    },
    dependencies: merge(all.map(({ dependencies }) => dependencies)),
    optionalDependencies: merge(all.map(({ optionalDependencies }) => optionalDependencies)),
    engines: { node: ">=20.16" },
  };
}

/** The entry points of a library, as parts of the one package. */
function exportsOf(manifest) {
  const name = shortName(manifest);
  return Object.entries(manifest.exports).flatMap(([entry, { types, default: code }]) => {
    if (types === undefined) return [];
    const here = (path) => path.replace("./dist/", `./${name}/`);
    return [[`./${name}${entry.slice(1)}`, { types: here(types), default: here(code) }]];
  });
}

/** What comes from npm; the parts of the package itself need no other. */
function merge(lists) {
  const entries = lists.flatMap((list) => Object.entries(list ?? {}));
  return Object.fromEntries(entries.filter(([name]) => !name.startsWith("@kv/")).toSorted());
}

function shortName({ name }) {
  return name.replace("@kv/", "");
}
