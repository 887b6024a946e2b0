// The examples of the documents, typed as they stand there. They need Linux, whose loopback network has more than
// one address, and the programs that they call.

import { spawnSync } from "node:child_process";
import process from "node:process";
import { expect, test } from "vitest";
import { documentPaths, readDocument } from "./documents.mjs";
import { Terminal } from "./terminal.mjs";

/** A page takes seconds; this is for machines that do much else. */
const PAGE_TIMEOUT_MS = 300_000;

/** What runs for a page that starts no server itself. */
const SERVER = `s$ kvd --listen-client-urls http://localhost:2379 --advertise-client-urls http://localhost:2379 \\
  --listen-peer-urls http://localhost:2380 --initial-advertise-peer-urls http://localhost:2380 \\
  --initial-cluster default=http://localhost:2380`;

const pages = documentPaths()
  .map(readDocument)
  .map(({ path, blocks }) => ({ path, blocks: blocks.filter((block) => isExample(path, block)) }))
  .filter(({ blocks }) => blocks.length > 0);

const isRequired = process.env.KV_REQUIRE_PEERS === "1";
const missing = ["curl", "openssl", "etcd", "etcdctl"].filter(
  (program) => spawnSync(program, ["--version"]).error !== undefined,
);
const isSkipped = ({ blocks }) =>
  process.platform !== "linux" ||
  missing.some((program) => blocks.some(({ content }) => content.includes(`$ ${program} `)));
if (!isRequired && pages.some(isSkipped)) {
  process.stderr.write(`SKIPPED: examples of documents, which need Linux and ${missing.join(", ")}\n`);
}
const tried = pages.filter((page) => isRequired || !isSkipped(page));

// Clusters that all start at once take each other's leaders away; a few pages at a time are as quick.
let freeTurns = 3;
const waiting = [];

async function turn() {
  if (freeTurns > 0) freeTurns--;
  else await new Promise((resolve) => waiting.push(resolve));
}

function endTurn() {
  const next = waiting.shift();
  if (next === undefined) freeTurns++;
  else next();
}

test("there are examples", () => {
  expect(pages.map(({ path }) => path)).toContain("README.md");
});

test.concurrent.each(tried)("$path", { timeout: PAGE_TIMEOUT_MS }, async (page) => {
  await turn();
  try {
    await tryExamples(page);
  } finally {
    endTurn();
  }
});

async function tryExamples({ path, blocks }) {
  await using terminal = new Terminal();
  if (!blocks.some(({ content }) => /^\w*\$ kvd( |$)/m.test(content))) await terminal.run(SERVER);
  for (const { language, content, line } of blocks) {
    const run = language === "ts" ? terminal.runProgram(content) : terminal.run(content);
    await run.catch((error) => {
      throw new Error(`${path}:${line}: ${error.message}`, { cause: error });
    });
  }
}

/** The programs in the READMEs of packages are run by tests of their own. */
function isExample(path, { language }) {
  return language === "console" || (language === "ts" && /^(README|docs\/)/.test(path));
}
