// Packs the packages and checks their contents: README, LICENSE, changelog, examples, guides, and every
// non-test source file with its compiled output.

import { execFileSync } from "node:child_process";
import { globSync, readFileSync, writeFileSync } from "node:fs";
import { join, posix, sep } from "node:path";
import { gunzipSync, gzipSync } from "node:zlib";
import { createTar, parseTar } from "nanotar";
import { MANUAL_FOLDER, packedGuides } from "./packed-guides.mjs";

/** Where a library's tarball has its copy of the private package `@kv/shared`. */
export const SHARED_FOLDER = "node_modules/@kv/shared";

const ALWAYS = ["CHANGELOG.md", "LICENSE", "README.md", "package.json"];
const COMPILED = [".js", ".js.map", ".d.ts", ".d.ts.map"];
/** Folders that are not published, in addition to tests and test support. */
const PRIVATE_FOLDERS = {
  "@kv/raft": /^src\/traces\//,
  "@kv/server": /^src\/(?:http\/)?testing\//,
};

/** Packs every library into `directory` and returns the tarball paths by package name. */
export function packAll(root, directory, options) {
  return pack(root, "packages/*", directory, options);
}

/** Packs the programs into `directory` and returns the tarball paths by name. */
export function packApps(root, directory, options) {
  return pack(root, "apps/*", directory, options);
}

/** With `withManual: false`, the Markdown files keep their links into the repository. */
function pack(root, folders, directory, { withManual = true } = {}) {
  const packages = globSync(`${folders}/package.json`, { cwd: root }).toSorted();
  return Object.fromEntries(
    packages.flatMap((path) => {
      const folder = join(root, path, "..");
      const { name, bin, private: isPrivate } = JSON.parse(readFileSync(join(root, path), "utf8"));
      // Skip the console, the certificate code and the shared helpers, which ship inside other packages.
      if (bin === undefined && isPrivate) return [];
      const args = ["pack", "--json", "--pack-destination", directory];
      const { filename } = JSON.parse(execFileSync("pnpm", args, { cwd: folder, encoding: "utf8" }));
      if (withManual) addManual(root, posix.dirname(path.replaceAll(sep, "/")), filename);
      return [[name, filename]];
    }),
  );
}

/** Rewrites the tarball of the package in `folder`, so that the links of its Markdown files work. */
function addManual(root, folder, tarball) {
  const entries = new Map(parseTar(gunzipSync(readFileSync(tarball))).map((entry) => [entry.name, entry]));
  const files = [...entries.keys()].map((name) => posix.relative("package", name));
  const { attrs } = entries.get("package/README.md");
  for (const [file, data] of packedGuides(root, new Map(files.map((path) => [`${folder}/${path}`, path]))))
    entries.set(`package/${file}`, { name: `package/${file}`, data, attrs });
  writeFileSync(tarball, gzipSync(createTar([...entries.values()].map(toTarInput))));
}

/** Adapts a parsed entry for `createTar`, which expects milliseconds and writes an entry without data as a folder. */
function toTarInput({ name, data = new Uint8Array(), attrs: { mode, mtime } }) {
  if (Buffer.byteLength(name) > 100) throw new Error(`the path is too long for a tar header: ${name}`);
  return { name, data, attrs: { mode: mode.trim(), mtime: mtime * 1_000, uid: 0, gid: 0 } };
}

/** Lists a tarball's files without the `package/` prefix. */
export function filesOf(tarball) {
  const listing = execFileSync("tar", ["-tzf", tarball], { encoding: "utf8" });
  return listing.split("\n").flatMap((line) => (line === "" ? [] : [line.replace(/^package\//, "")]));
}

/** Lists a tarball's unexpected (`+`) and missing (`-`) files. */
export function unexpectedFiles(root, name, tarball) {
  const folder = join(root, "packages", name.replace("@kv/", ""));
  const sources = globSync("src/**/*.ts", { cwd: folder }).filter((source) => isPublic(name, source));
  const compiled = sources.flatMap((source) => {
    const stem = source.replace(/^src/, "dist").replace(/\.ts$/, "");
    return COMPILED.map((ending) => stem + ending);
  });
  const examples = globSync("{examples,guide}/**/*.*", { cwd: folder }).filter(
    (file) => !file.endsWith("tsconfig.json"),
  );
  const wanted = new Set([...ALWAYS, ...examples, ...sources, ...compiled, ...sharedFiles(root)]);
  const found = new Set(filesOf(tarball).filter((file) => !file.startsWith(MANUAL_FOLDER)));
  return [
    ...[...found.difference(wanted)].map((file) => `+${file}`),
    ...[...wanted.difference(found)].map((file) => `-${file}`),
  ];
}

/** Lists the files of the copy of `@kv/shared` in each library. */
function sharedFiles(root) {
  const modules = globSync("!(suggest|*.test).ts", { cwd: join(root, "packages/shared/src") });
  const compiled = modules.flatMap((file) =>
    [".js", ".d.ts"].map((ending) => `dist/${file.replace(/\.ts$/, ending)}`),
  );
  return ["LICENSE", "package.json", ...compiled].map((file) => `${SHARED_FOLDER}/${file}`);
}

function isPublic(name, source) {
  return !/\.test\./.test(source) && !(PRIVATE_FOLDERS[name]?.test(source) ?? false);
}
