// What a package's tarball holds: README, LICENSE, changelog, examples, guides, and each source that is not a test together
// with what it compiles to. A file that nobody planned for, and one that is missing, is named.

import { execFileSync } from "node:child_process";
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";

const ALWAYS = ["LICENSE", "README.md", "package.json"];
const COMPILED = [".js", ".js.map", ".d.ts", ".d.ts.map"];
/** Sources that are for this repository only, beside tests and what supports them. */
const PRIVATE_FOLDERS = {
  "@kv/raft": /^src\/traces\//,
  "@kv/server": /^src\/(?:http\/)?testing\//,
};

/** Packs every package into `directory`; the tarballs by package name. */
export function packAll(root, directory) {
  return pack(root, "packages/*", directory);
}

/** Packs the programs into `directory`; the tarballs by name. */
export function packApps(root, directory) {
  return pack(root, "apps/*", directory);
}

function pack(root, folders, directory) {
  const packages = globSync(`${folders}/package.json`, { cwd: root }).toSorted();
  return Object.fromEntries(
    packages.flatMap((path) => {
      const folder = join(root, path, "..");
      const { name, bin, exports } = JSON.parse(readFileSync(join(root, path), "utf8"));
      // The console is neither a program nor a library: it is a part of kvd.
      if (bin === undefined && exports === undefined) return [];
      const args = ["pack", "--json", "--pack-destination", directory];
      const { filename } = JSON.parse(execFileSync("pnpm", args, { cwd: folder, encoding: "utf8" }));
      return [[name, filename]];
    }),
  );
}

/** The files of a tarball, without the `package/` in front. */
export function filesOf(tarball) {
  const listing = execFileSync("tar", ["-tzf", tarball], { encoding: "utf8" });
  return listing.split("\n").flatMap((line) => (line === "" ? [] : [line.replace(/^package\//, "")]));
}

/** The files that are too many (`+`) or missing (`-`) in a tarball. */
export function unexpectedFiles(root, name, tarball) {
  const folder = join(root, "packages", name.replace("@kv/", ""));
  const { version } = JSON.parse(readFileSync(join(folder, "package.json"), "utf8"));
  const sources = globSync("src/**/*.ts", { cwd: folder }).filter((source) => isPublic(name, source));
  const compiled = sources.flatMap((source) => {
    const stem = source.replace(/^src/, "dist").replace(/\.ts$/, "");
    return COMPILED.map((ending) => stem + ending);
  });
  const changelog = version === "0.0.0" ? [] : ["CHANGELOG.md"]; // written with the first release
  const examples = globSync("{examples,guide}/**/*.*", { cwd: folder }).filter(
    (file) => !file.endsWith("tsconfig.json"),
  );
  const wanted = new Set([...ALWAYS, ...changelog, ...examples, ...sources, ...compiled]);
  const found = new Set(filesOf(tarball));
  return [
    ...[...found.difference(wanted)].map((file) => `+${file}`),
    ...[...wanted.difference(found)].map((file) => `-${file}`),
  ];
}

function isPublic(name, source) {
  return !/\.test\./.test(source) && !(PRIVATE_FOLDERS[name]?.test(source) ?? false);
}
