// Packs the programs and the libraries for `npm run tarballs`.
//
//   node scripts/release/tarballs.mjs DIRECTORY
//
// The libraries' dependencies from npm go to DIRECTORY/third-party, for installs without a registry.

import { execFileSync } from "node:child_process";
import {
  cpSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, relative, resolve } from "node:path";
import process from "node:process";
import { packAll, packApps } from "./packed-files.mjs";

const ROOT = resolve(import.meta.dirname, "../..");

const [target] = process.argv.slice(2);
if (target === undefined) {
  process.stderr.write("usage: node scripts/release/tarballs.mjs DIRECTORY\n");
  process.exit(2);
}
const directory = resolve(target);
const own = Object.values({ ...packApps(ROOT, directory), ...packAll(ROOT, directory) });
for (const file of [...own, ...packThirdParty(join(directory, "third-party"))])
  console.log(relative(directory, file));

/** Packs the installed copy of each required dependency. Native binaries are optional and left out. */
function packThirdParty(destination) {
  const folders = globSync("packages/*/package.json", { cwd: ROOT }).flatMap((path) => {
    const library = dirname(join(ROOT, path));
    const { dependencies = {}, optionalDependencies = {} } = manifestIn(library);
    return Object.keys(dependencies)
      .filter((name) => !name.startsWith("@kv/") && !(name in optionalDependencies))
      .map((name) => realpathSync(join(library, "node_modules", name)));
  });
  // Remove the output of earlier runs, because npm cannot install two versions of a package.
  for (const file of globSync("*.tgz", { cwd: destination })) rmSync(join(destination, file));
  mkdirSync(destination, { recursive: true });
  return [...new Set(folders)].map((folder) => packInstalled(folder, destination));
}

/** Uses tar, because `npm pack` would run the package's build scripts. */
function packInstalled(folder, destination) {
  const manifest = manifestIn(folder);
  const { name, version } = manifest;
  const file = join(destination, `${name.replace("@", "").replace("/", "-")}-${version}.tgz`);
  const scratch = mkdtempSync(join(tmpdir(), "kv-third-party-"));
  try {
    const filter = (path) => path !== join(folder, "node_modules");
    cpSync(folder, join(scratch, "package"), { recursive: true, filter });
    // npm warns about the `prepare` script of a local tarball, although the package is already built.
    writeFileSync(
      join(scratch, "package/package.json"),
      JSON.stringify({ ...manifest, scripts: {} }, null, 2),
    );
    execFileSync("tar", ["-czf", file, "-C", scratch, "package"]);
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
  return file;
}

function manifestIn(folder) {
  return JSON.parse(readFileSync(join(folder, "package.json"), "utf8"));
}
