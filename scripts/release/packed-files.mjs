// Packs the packages and checks their contents: README, LICENSE, changelog, examples, guides, and every
// non-test source file with its compiled output.

import { execFileSync } from "node:child_process";
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";

const ALWAYS = ["CHANGELOG.md", "LICENSE", "README.md", "package.json"];
const COMPILED = [".js", ".js.map", ".d.ts", ".d.ts.map"];
/** Folders that are not published, in addition to tests and test support. */
const PRIVATE_FOLDERS = {
  "@kv/raft": /^src\/traces\//,
  "@kv/server": /^src\/(?:http\/)?testing\//,
};

/** Packs every library into `directory` and returns the tarball paths by package name. */
export function packAll(root, directory) {
  return pack(root, "packages/*", directory);
}

/** Packs the programs into `directory` and returns the tarball paths by name. */
export function packApps(root, directory) {
  return pack(root, "apps/*", directory);
}

function pack(root, folders, directory) {
  const packages = globSync(`${folders}/package.json`, { cwd: root }).toSorted();
  return Object.fromEntries(
    packages.flatMap((path) => {
      const folder = join(root, path, "..");
      const { name, bin, exports } = JSON.parse(readFileSync(join(root, path), "utf8"));
      // Skip the console, which ships inside kvd.
      if (bin === undefined && exports === undefined) return [];
      const args = ["pack", "--json", "--pack-destination", directory];
      const { filename } = JSON.parse(execFileSync("pnpm", args, { cwd: folder, encoding: "utf8" }));
      return [[name, filename]];
    }),
  );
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
  const wanted = new Set([...ALWAYS, ...examples, ...sources, ...compiled]);
  const found = new Set(filesOf(tarball));
  return [
    ...[...found.difference(wanted)].map((file) => `+${file}`),
    ...[...wanted.difference(found)].map((file) => `-${file}`),
  ];
}

function isPublic(name, source) {
  return !/\.test\./.test(source) && !(PRIVATE_FOLDERS[name]?.test(source) ?? false);
}
