// Builds the combined, prebuilt package for installing from git.
//
//   node scripts/release/release-tree.mjs DIRECTORY
//
// It provides `kvd` and `kvctl`, and exports `@kv/client` as `kv/client`, and so on. It has no install
// scripts.

import { execFileSync } from "node:child_process";
import { cpSync, globSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join, resolve } from "node:path";
import process from "node:process";
import { packAll, packApps, SHARED_FOLDER } from "./packed-files.mjs";
import { packedGuides } from "./packed-guides.mjs";

const ROOT = resolve(import.meta.dirname, "../..");
/** Source maps are omitted because the sources are. */
const MAPS = /\.map$/;
/** Matches an `@kv/` import specifier in code or declarations. */
const SIBLING = /(["'])@kv\/(?=[a-z]+(?:\/[a-z\d-]+)*\1)/g;

const [target] = process.argv.slice(2);
if (target === undefined) {
  process.stderr.write("release-tree: where to? node scripts/release/release-tree.mjs DIRECTORY\n");
  process.exit(2);
}
makeTree(resolve(target));

function makeTree(directory) {
  const scratch = mkdtempSync(join(tmpdir(), "kv-release-tree-"));
  try {
    const options = { withManual: false };
    const libraries = Object.values(packAll(ROOT, scratch, options)).map((file) => unpack(file, scratch));
    const apps = Object.values(packApps(ROOT, scratch, options)).map((file) => unpack(file, scratch));
    // The libraries' copies of the shared helpers are equal, and one serves them all.
    const shared = packageIn(join(libraries[0].folder, SHARED_FOLDER));
    for (const { folder, manifest } of [shared, ...libraries, ...apps]) {
      const to = join(directory, shortName(manifest));
      rmSync(to, { recursive: true, force: true });
      cpSync(join(folder, "dist"), to, { recursive: true, filter: (file) => !MAPS.test(file) });
    }
    for (const file of globSync("*/**/*.{js,d.ts}", { cwd: directory })) nameOwnParts(join(directory, file));
    const manifest = manifestOf([shared, ...libraries], apps);
    writeFileSync(join(directory, "package.json"), `${JSON.stringify(manifest, null, 2)}\n`);
    cpSync(join(ROOT, "LICENSE"), join(directory, "LICENSE"));
    writeGuides(directory, libraries, apps);
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}

/** Writes the READMEs, and one copy of the pages that they link to. Their examples import from `kv/`. */
function writeGuides(directory, libraries, apps) {
  const packed = new Map(["LICENSE", "README.md"].map((file) => [file, file]));
  for (const [parent, parts] of Object.entries({ packages: libraries, apps })) {
    for (const { manifest } of parts) {
      const readme = `${shortName(manifest)}/README.md`;
      packed.set(`${parent}/${readme}`, readme);
    }
  }
  for (const [file, text] of packedGuides(ROOT, packed)) {
    mkdirSync(dirname(join(directory, file)), { recursive: true });
    writeFileSync(join(directory, file), text.replaceAll(SIBLING, "$1kv/"));
  }
}

function unpack(tarball, scratch) {
  const to = join(scratch, basename(tarball, ".tgz"));
  mkdirSync(to);
  execFileSync("tar", ["-xzf", tarball, "-C", to]);
  return packageIn(join(to, "package"));
}

function packageIn(folder) {
  return { folder, manifest: JSON.parse(readFileSync(join(folder, "package.json"), "utf8")) };
}

/** Rewrites `@kv/` imports to self-references of the combined package. */
function nameOwnParts(file) {
  const text = readFileSync(file, "utf8");
  writeFileSync(file, text.replaceAll(SIBLING, "$1kv/"));
}

function manifestOf(libraries, apps) {
  const { version, license, description, engines } = JSON.parse(
    readFileSync(join(ROOT, "package.json"), "utf8"),
  );
  const all = [...libraries, ...apps].map(({ manifest }) => manifest);
  return {
    name: "kv",
    version,
    description,
    license,
    type: "module",
    bin: Object.fromEntries(apps.map(({ manifest: { name } }) => [name, `./${name}/main.js`])),
    man: apps.map(({ manifest: { name } }) => `./${name}/${name}.1`),
    imports: Object.fromEntries(libraries.flatMap(({ manifest }) => importsOf(manifest))),
    exports: {
      ...Object.fromEntries(libraries.flatMap(({ manifest }) => exportsOf(manifest))),
      "./package.json": "./package.json",
    },
    dependencies: merge(all.map(({ dependencies }) => dependencies)),
    optionalDependencies: merge(all.map(({ optionalDependencies }) => optionalDependencies)),
    engines,
  };
}

/** Returns a library's entry points as exports of the combined package. */
function exportsOf(manifest) {
  const name = shortName(manifest);
  return Object.entries(manifest.exports).flatMap(([entry, { types, default: code }]) => {
    if (types === undefined) return [];
    const here = (path) => path.replace("./dist/", `./${name}/`);
    return [[`./${name}${entry.slice(1)}`, { types: here(types), default: here(code) }]];
  });
}

/** Returns a library's conditional `#` imports, which resolve through the combined package's manifest. */
function importsOf(manifest) {
  const here = (path) => path.replace("./dist/", `./${shortName(manifest)}/`);
  return Object.entries(manifest.imports ?? {}).map(([specifier, conditions]) => [
    specifier,
    Object.fromEntries(Object.entries(conditions).map(([name, files]) => [name, here(files.default)])),
  ]);
}

/** Merges the dependency lists, omitting kv's own packages. */
function merge(lists) {
  const entries = lists.flatMap((list) => Object.entries(list ?? {}));
  return Object.fromEntries(entries.filter(([name]) => !name.startsWith("@kv/")).toSorted());
}

function shortName({ name }) {
  return name.replace("@kv/", "");
}
