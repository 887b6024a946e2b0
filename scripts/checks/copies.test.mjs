// Checks that copied files match their originals byte for byte: the recorded data in conformance/ (if
// ../shared is present), and each package's LICENSE, which npm does not take from the repository root.
// Also checks the code that is repeated because the package boundaries do not allow sharing it.

import { existsSync, globSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { describe, expect, test } from "vitest";

const ROOT = join(import.meta.dirname, "../..");
const ORIGINALS = join(ROOT, "..", "shared");

/** Folder of the originals → folder here. */
const COPIES = [
  ["conformance", "conformance"],
  ["fixtures", "conformance/fixtures"],
];

/** The READMEs and replay programs are maintained in this repository, so they may differ. */
const EDITABLE = /\.(md|mjs)$/;

const haveOriginals = existsSync(ORIGINALS);
if (!haveOriginals) process.stderr.write("SKIPPED: the originals of the recordings are not present\n");

describe.skipIf(!haveOriginals)("copies", () => {
  test.each(COPIES)("the recorded data in %s matches its copy in %s", (from, to) => {
    const files = globSync("**", { cwd: join(ORIGINALS, from) }).filter(
      (file) => !EDITABLE.test(file) && statSync(join(ORIGINALS, from, file)).isFile(),
    );

    expect(files.length).toBeGreaterThan(0);
    expect(
      files.filter((file) => !isEqualCopy(join(ORIGINALS, from, file), join(ROOT, to, file))),
    ).toStrictEqual([]);
  });
});

test("each package has a copy of the repository's licence", () => {
  const folders = globSync("packages/*", { cwd: ROOT });
  const licence = readFileSync(join(ROOT, "LICENSE"));

  expect(folders.length).toBeGreaterThan(0);
  expect(
    folders.filter((folder) => {
      const copy = join(ROOT, folder, "LICENSE");
      return !existsSync(copy) || !readFileSync(copy).equals(licence);
    }),
  ).toStrictEqual([]);
});

test("the copies of with-resolvers.ts are equal", () => {
  const copies = globSync("packages/*/src/**/with-resolvers.ts", { cwd: ROOT });

  expect(new Set(copies.map((file) => readFileSync(join(ROOT, file), "utf8"))).size).toBe(1);
});

test.each([
  {
    name: "checkServerIdentity",
    pattern: /^ +const \w+ = tls\.checkServerIdentity\([^]*?^\}/gm,
    places: ["packages/client", "packages/gateway", "packages/rafthttp"],
  },
  {
    name: "the TCP keepalive settings",
    pattern: /const PROBE_INTERVAL_MS = .*|const PROBES_MAX = .*|setKeepAlive\(true, PROBE_INTERVAL_MS.*/g,
    places: ["apps/kvctl", "packages/client", "packages/server"],
  },
])("the copies of $name are equal", ({ pattern, places }) => {
  const [first, ...others] = places.map((place) =>
    globSync("src/**/{tls-identity,connector,http-transport,bind,limits}.ts", { cwd: join(ROOT, place) })
      .flatMap((file) => readFileSync(join(ROOT, place, file), "utf8").match(pattern) ?? [])
      .toSorted(),
  );

  expect(first).not.toHaveLength(0);
  for (const other of others) expect(other).toStrictEqual(first);
});

function isEqualCopy(original, copy) {
  return existsSync(copy) && readFileSync(original).equals(readFileSync(copy));
}
