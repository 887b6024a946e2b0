// Checks that the pages, headings, files and flags that the docs refer to exist.

import { existsSync, globSync, readFileSync } from "node:fs";
import { dirname, join, normalize } from "node:path";
import { describe, expect, test } from "vitest";
import { COMMANDS } from "../../apps/kvctl/src/commands.ts";
import { HELP_FLAG } from "../../apps/kvctl/src/flags/flags.ts";
import { GLOBAL_FLAGS, VERSION_FLAG } from "../../apps/kvctl/src/flags/global-flags.ts";
import { FLAGS, IGNORED_FLAGS } from "../../apps/kvd/src/config/flags.ts";
import { connectionMemory, connectionsWithin } from "../../apps/kvd/src/process/fd-limit.ts";
import { connectionLimitBytes } from "../../packages/http/src/memory/allocation.ts";
import {
  HISTORY_SNAPSHOT_BYTES,
  HISTORY_WAL_BYTES,
} from "../../packages/server/src/replication/disk/storage.ts";
import { documentPaths, readDocument, ROOT } from "./documents.mjs";

const documents = documentPaths().map(readDocument);
const anchorsIn = new Map(documents.map(({ path, anchors }) => [path, anchors]));

const kvdFlags = [...Object.keys(FLAGS), ...IGNORED_FLAGS, "help"];
const commands = COMMANDS.flatMap((command) => ("commands" in command ? command.commands : [command]));
const kvctlFlags = [...GLOBAL_FLAGS, VERSION_FLAG, HELP_FLAG, ...commands.flatMap(({ flags }) => flags)].map(
  ({ name }) => name,
);

/** Public documents whose section numbers a comment may cite. */
const PUBLIC = /raft paper|thesis|RFC \d+/i;

test("the README has at most 750 words", () => {
  expect(wordsIn("README.md")).toBeLessThanOrEqual(750);
});

test.each(["quick-start", "tutorial"])("the %s starts and installs kv as the README does", (name) => {
  const [readme, page] = ["README.md", `docs/start/${name}.md`].map((path) =>
    readDocument(path).blocks.map(({ content }) => content),
  );

  expect([readme[0], page[0]]).toEqual(Array(2).fill(expect.stringContaining("npm start")));
  expect(page).toContain(readme.find((content) => content.includes("npm install")));
});

test("finds the flag tables", () => {
  expect(kvdFlags).toContain("data-dir");
  expect(kvctlFlags).toContain("swap-with-value");
});

test("docs/README.md, which is the site's navigation, lists every page and package guide", () => {
  const listed = ["README.md", ...readDocument("docs/README.md").links].map((link) => join("docs", link));
  const pages = [...anchorsIn.keys()].filter((path) =>
    /^(docs\/|packages\/\w+\/(README|guide\/))/.test(path),
  );

  expect(pages.filter((path) => !listed.includes(path))).toStrictEqual([]);
});

describe.each(documents)("$path", ({ path, links, spans, blocks }) => {
  test("links point to existing pages and headings", () => {
    const local = links.filter((target) => !/^[a-z]+:/.test(target));

    expect(local.filter((target) => !linkResolves(path, target))).toStrictEqual([]);
  });

  // The formatter turns markers into table rows and quotations, where git no longer finds them.
  test("has no merge conflict markers", () => {
    expect(readFileSync(join(ROOT, path), "utf8")).not.toMatch(/<{7}|(> ?){7}/);
  });

  test("repository paths exist", () => {
    const paths = spans.filter((span) =>
      /^(packages|apps|docs|scripts|conformance|bench|\.ci)\/[^\s…]*$/.test(span),
    );

    expect(
      paths.filter((span) => !isGenerated(span) && globSync(span, { cwd: ROOT }).length === 0),
    ).toStrictEqual([]);
  });

  test("uses only existing kvd and kvctl flags", () => {
    const lines = [...blocks.flatMap(({ content }) => content.replaceAll("\\\n", " ").split("\n")), ...spans];
    const unknown = lines.flatMap((line) => [
      ...flagsPassedTo(/(?<![\w/.-])kvd /, line).filter((name) => !kvdFlags.includes(name)),
      ...flagsPassedTo(/(?<![\w/.-])kvctl /, line).filter((name) => !kvctlFlags.includes(name)),
    ]);

    expect(unknown).toStrictEqual([]);
  });
});

test.each([
  ["kvd", Object.keys(FLAGS), "docs/reference/kvd.md"],
  ["kvctl", kvctlFlags.filter((name) => name.length > 1), "docs/reference/kvctl.md"],
])("the %s reference lists exactly the program's flags", (_, flags, page) => {
  const { spans } = readDocument(page);
  const named = spans.flatMap((span) => /^--([a-z][\w-]*)/i.exec(span)?.[1] ?? []);

  expect(new Set(named)).toStrictEqual(new Set(flags));
});

test("the documented connection limits are those of kvd", () => {
  const page = readFileSync(join(ROOT, "docs/reference/resource-limits.md"), "utf8").replaceAll(",", "");
  const rows = page.match(/^\| +\d+ \|(?: +\d+ MiB \|){4}(?: +\d+ \|){2}$/gm);

  expect(rows.length).toBeGreaterThan(0);
  for (const row of rows) {
    const [files, ...cells] = row.match(/\d+/g).map(Number);
    const [residentBytes, heapBytes, youngBytes, usedBytes] = cells.map((mib) => mib * 2 ** 20);
    const limits = { residentBytes, heapBytes };
    const { clients } = connectionsWithin(files, heapBytes + youngBytes);
    const { plainBytes, tlsBytes } = connectionMemory(limits, { engine: "kv" });
    const fitting = (costBytes) => Math.floor(connectionLimitBytes(limits, usedBytes) / costBytes);
    expect(cells.slice(4)).toEqual([plainBytes, tlsBytes].map((cost) => Math.min(clients, fitting(cost))));
  }
  expect(page).toContain(`- ${connectionsWithin(0, 2 ** 20).clients} per MiB of V8's total heap`);
});

test.each([
  ["max-wals", `at least ${HISTORY_WAL_BYTES / 1e6} MB`],
  ["max-snapshots", `up to ${HISTORY_SNAPSHOT_BYTES / 1e6} MB`],
])("the help of --%s and the manual give kvd's retention default", (flag, limit) => {
  expect(FLAGS[flag].description).toContain(limit);
  expect(readDocument("docs/reference/history.md").prose.replaceAll("\n", " ")).toContain(limit);
});

describe("the manual", () => {
  const pages = documents.filter(({ path }) => path.startsWith("docs/"));

  // Other pages assume the highest level. These pages list or specify the level, and may name it this often.
  const LEVEL_MENTIONS = {
    "docs/README.md": 1,
    "docs/internals/architecture.md": 1,
    "docs/internals/disk-format.md": 3,
    "docs/reference/guarantees.md": 1,
    "docs/reference/http-api.md": 1,
    "docs/reference/kv-api.md": 2,
    "docs/reference/kvctl.md": 1,
    "docs/reference/kvd.md": 2,
  };

  test("explains feature levels only on their page and in the migration section", () => {
    const excess = pages
      .filter(({ path }) => !/^docs\/(migrate\/|operate\/(feature-levels|upgrade-to-2))/.test(path))
      .map(({ path, prose }) => [path, prose.match(/\bfeature\s+levels?\b|\blevel\s+[01]\b/gi) ?? []])
      .filter(([path, mentions]) => mentions.length > (LEVEL_MENTIONS[path] ?? 0));

    expect(excess).toStrictEqual([]);
  });

  // Unlike the test above, this one also reads code and link targets.
  test("mentions no feature level in the pages for starting, developing, deploying and securing", () => {
    const mentions = pages
      .filter(({ path }) => /^docs\/(start|develop|deploy|secure)\//.test(path))
      .flatMap(({ path }) =>
        (sourceOf(path).match(/feature[\s_-]*level|\blevels?[\s=-]+\d/gi) ?? []).map(
          (text) => `${path}: ${text}`,
        ),
      );

    expect(mentions).toStrictEqual([]);
  });

  test("has at most 60,000 words", () => {
    expect(pages.reduce((sum, { path }) => sum + wordsIn(path), 0)).toBeLessThanOrEqual(60_000);
  });

  test("gives each page a distinct title, also in the singular", () => {
    const titles = pages.map(({ anchors: [title] }) => title.replace(/s$/, ""));

    expect(titles.filter((title, i) => titles.indexOf(title) !== i)).toStrictEqual([]);
  });
});

describe("source comments", () => {
  const sources = globSync(
    ["packages/*/{src,scripts,mutations}/**/*.{ts,mjs}", "apps/*/{src,test}/**/*.{ts,tsx}"],
    {
      cwd: ROOT,
    },
  );

  test("refer only to existing documents", () => {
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

function sourceOf(path) {
  return readFileSync(join(ROOT, path), "utf8");
}

/** Counts words as `wc -w` does, so code and the bars of tables count too. */
function wordsIn(path) {
  return sourceOf(path).match(/\S+/g).length;
}

function linkResolves(from, target) {
  const [file, anchor] = target.split("#", 2);
  const path = file === "" ? from : normalize(join(dirname(from), file));
  if (!existsSync(join(ROOT, path))) return false;
  return anchor === undefined || (anchorsIn.get(path)?.includes(anchor) ?? false);
}

/** Reports whether the path is build or test output. */
function isGenerated(path) {
  return /(^|\/)(dist|results|test-results|docs\/api\/pages)(\/|$)/.test(path);
}

/** Returns the names of the flags passed to `program` in a shell command line. */
function flagsPassedTo(program, line) {
  const start = line.search(program);
  if (start < 0) return [];
  const [own = ""] = line.slice(start).split(/ -- |[|;&#]/, 1);
  return [...own.matchAll(/\s--?([A-Za-z][\w-]+)/g)].map(([, name]) => name);
}

test("published type declarations contain no section signs", () => {
  const files = globSync("packages/*/dist/**/*.d.ts", { cwd: ROOT });

  expect(files.length).toBeGreaterThan(0);
  expect(files.filter((file) => readFileSync(join(ROOT, file), "utf8").includes("§"))).toStrictEqual([]);
});
