// What the documents name exists: pages, headings, files, flags.

import { existsSync, globSync, readFileSync } from "node:fs";
import { dirname, join, normalize } from "node:path";
import { describe, expect, test } from "vitest";
import { COMMANDS } from "../apps/kvctl/src/commands.ts";
import { HELP_FLAG } from "../apps/kvctl/src/flags.ts";
import { GLOBAL_FLAGS, VERSION_FLAG } from "../apps/kvctl/src/globals.ts";
import { FLAGS, IGNORED_FLAGS } from "../apps/kvd/src/flags.ts";
import { documentPaths, readDocument, ROOT } from "./documents.mjs";

const documents = documentPaths().map(readDocument);
const anchorsIn = new Map(documents.map(({ path, anchors }) => [path, anchors]));

const kvdFlags = [...Object.keys(FLAGS), ...IGNORED_FLAGS, "help"];
const commands = COMMANDS.flatMap((command) => ("commands" in command ? command.commands : [command]));
const kvctlFlags = [...GLOBAL_FLAGS, VERSION_FLAG, HELP_FLAG, ...commands.flatMap(({ flags }) => flags)].map(
  ({ name }) => name,
);

/** Documents whose sections everybody can look up. */
const PUBLIC = /raft paper|thesis|RFC \d+/i;

test("the tables of flags are found", () => {
  expect(kvdFlags).toContain("data-dir");
  expect(kvctlFlags).toContain("swap-with-value");
});

describe.each(documents)("$path", ({ path, links, spans, blocks }) => {
  test("links lead to pages and headings that are there", () => {
    const local = links.filter((target) => !/^[a-z]+:/.test(target));

    expect(local.filter((target) => !leadsSomewhere(path, target))).toStrictEqual([]);
  });

  test("paths of this repository are there", () => {
    const paths = spans.filter((span) =>
      /^(packages|apps|docs|scripts|conformance|bench|\.ci)\/[^\s…]*$/.test(span),
    );

    expect(paths.filter((span) => !isMade(span) && globSync(span, { cwd: ROOT }).length === 0)).toStrictEqual(
      [],
    );
  });

  test("flags of kvd and kvctl are flags that they have", () => {
    const lines = [...blocks.flatMap(({ content }) => content.replaceAll("\\\n", " ").split("\n")), ...spans];
    const unknown = lines.flatMap((line) => [
      ...flagsBehind(/(?<![\w/.-])kvd /, line).filter((name) => !kvdFlags.includes(name)),
      ...flagsBehind(/(?<![\w/.-])kvctl /, line).filter((name) => !kvctlFlags.includes(name)),
    ]);

    expect(unknown).toStrictEqual([]);
  });
});

test.each([
  ["kvd", Object.keys(FLAGS), "docs/guide/configuration.md"],
  ["kvctl", kvctlFlags.filter((name) => name.length > 1), "docs/reference/kvctl.md"],
])("each flag of %s stands on its page, and no other", (_, flags, page) => {
  const { spans } = readDocument(page);
  const named = spans.flatMap((span) => /^--([a-z][\w-]*)/i.exec(span)?.[1] ?? []);

  expect(new Set(named)).toStrictEqual(new Set(flags));
});

describe("comments, which are also what editors show of the packages", () => {
  const sources = globSync(
    ["packages/*/{src,scripts,mutations}/**/*.{ts,mjs}", "apps/*/{src,test}/**/*.{ts,tsx}"],
    {
      cwd: ROOT,
    },
  );

  test("name documents that are there", () => {
    const missing = sources.flatMap((path) => {
      const named = readFileSync(join(ROOT, path), "utf8").match(/\bdocs\/[\w/-]+\.md\b/g) ?? [];
      return named.filter((page) => !existsSync(join(ROOT, page))).map((page) => `${path}: ${page}`);
    });

    expect(sources.length).toBeGreaterThan(0);
    expect(missing).toStrictEqual([]);
  });

  test("cite sections of public papers and standards only", () => {
    const citing = sources.flatMap((path) => {
      const lines = readFileSync(join(ROOT, path), "utf8").split("\n");
      return lines.filter((line) => /§/.test(line) && !PUBLIC.test(line)).map((line) => `${path}: ${line}`);
    });

    expect(citing).toStrictEqual([]);
  });
});

function leadsSomewhere(from, target) {
  const [file, anchor] = target.split("#", 2);
  const path = file === "" ? from : normalize(join(dirname(from), file));
  if (!existsSync(join(ROOT, path))) return false;
  return anchor === undefined || (anchorsIn.get(path)?.includes(anchor) ?? false);
}

/** What a build or a run puts there. */
function isMade(path) {
  return /(^|\/)(dist|results|test-results|docs\/api\/pages)(\/|$)/.test(path);
}

/** Names of the flags in the part of a command line that belongs to a program. */
function flagsBehind(program, line) {
  const start = line.search(program);
  if (start < 0) return [];
  const [own = ""] = line.slice(start).split(/ -- |[|;&#]/, 1);
  return [...own.matchAll(/\s--?([A-Za-z][\w-]+)/g)].map(([, name]) => name);
}

test("declarations that are published have no section signs", () => {
  const files = globSync("packages/*/dist/**/*.d.ts", { cwd: ROOT });

  expect(files.length).toBeGreaterThan(0);
  expect(files.filter((file) => readFileSync(join(ROOT, file), "utf8").includes("§"))).toStrictEqual([]);
});
