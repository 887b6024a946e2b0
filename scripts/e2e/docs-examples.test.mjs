// Runs the examples in the docs as written. They need Linux, which has multiple loopback addresses, and the
// programs they call.

import { spawnSync } from "node:child_process";
import process from "node:process";
import { expect, test } from "vitest";
import { documentPaths, readDocument } from "../checks/documents.mjs";
import { DEFAULT_URLS, Terminal } from "./terminal.mjs";
import { hasPrerequisite } from "../../testing/support/prerequisites.mjs";

/** A page normally takes seconds. The margin is for loaded machines. */
const PAGE_TIMEOUT_MS = 300_000;

/** The server for pages that do not start their own. */
const SERVER = `s$ kvd ${DEFAULT_URLS}`;

/** Pages that continue from the state that another page's examples leave. */
const PREREQUISITES = new Map([
  ["docs/secure/tls.md", "docs/deploy/clustering.md"],
  ["docs/secure/certificate-rotation.md", "docs/secure/tls.md"],
]);

/** The cluster for pages that continue from docs/deploy/manual-setup.md. */
const CLUSTER = `a$ export ETCD_NAME=a IP=10.0.0.1
b$ export ETCD_NAME=b IP=10.0.0.2
c$ export ETCD_NAME=c IP=10.0.0.3
abc$ export ETCD_DATA_DIR=/var/lib/kvd/default \\
  ETCD_INITIAL_CLUSTER_STATE=auto ETCD_INITIAL_CLUSTER_TOKEN=production-1 \\
  ETCD_LISTEN_CLIENT_URLS=http://$IP:2379 ETCD_ADVERTISE_CLIENT_URLS=http://$IP:2379 \\
  ETCD_LISTEN_PEER_URLS=http://$IP:2380 ETCD_INITIAL_ADVERTISE_PEER_URLS=http://$IP:2380 \\
  ETCD_INITIAL_CLUSTER=a=http://10.0.0.1:2380,b=http://10.0.0.2:2380,c=http://10.0.0.3:2380
$ export ETCDCTL_ENDPOINTS=http://10.0.0.1:2379,http://10.0.0.2:2379,http://10.0.0.3:2379
a$ export ETCDCTL_ENDPOINTS=http://10.0.0.1:2379
abc$ kvd
$ for n in 1 2 3; do until curl -s http://10.0.0.$n:2379/kv/features | grep -q '"level":4'; do sleep 0.2; done; done`;
const NEEDS_CLUSTER =
  /^docs\/operate\/(membership|rolling-upgrade|backup-restore|undo|disaster-recovery)\.md$/;

/** This page has the reader save files. */
const TUTORIAL = "docs/start/tutorial.md";

const pages = documentPaths()
  .map((path) => ({ path, blocks: examplesOf(path) }))
  .filter(({ blocks }) => blocks.length > 0);

const missing = ["curl", "dig", "openssl", "etcd", "etcdctl"].filter(
  (program) => !hasPrerequisite(program, spawnSync(program, ["--version"]).error === undefined),
);
const isLinux = hasPrerequisite("Linux", process.platform === "linux");
const isSkipped = ({ blocks }) =>
  !isLinux || missing.some((program) => blocks.some(({ content }) => content.includes(`$ ${program} `)));
const tried = pages.filter((page) => !isSkipped(page));

// Limits concurrency. Starting every cluster at the same time causes leader elections and is no faster.
let freeSlots = 3;
const waiting = [];

async function acquireSlot() {
  if (freeSlots > 0) freeSlots--;
  else await new Promise((resolve) => waiting.push(resolve));
}

function releaseSlot() {
  const next = waiting.shift();
  if (next === undefined) freeSlots++;
  else next();
}

test("finds examples", () => {
  expect(pages.map(({ path }) => path)).toContain("README.md");
});

test.concurrent.each(tried)("$path", { timeout: PAGE_TIMEOUT_MS }, async (page) => {
  await acquireSlot();
  try {
    await tryExamples(page);
  } finally {
    releaseSlot();
  }
});

async function tryExamples({ path: page, blocks }) {
  await using terminal = new Terminal();
  if (NEEDS_CLUSTER.test(page)) await terminal.run(CLUSTER);
  if (!blocks.some(({ content }) => /^\w*\$ (kvd|npm start)( |$)/m.test(content))) {
    await terminal.run(SERVER);
  }
  const firstProgram = blocks.find(({ language }) => language !== "console");
  for (const block of blocks) {
    const { path, language, content, line } = block;
    const file = fileNameOf(path, content);
    if (file !== undefined) {
      terminal.save(file, content);
      continue;
    }
    // The first program of a page must also be plain JavaScript.
    const runtime = block === firstProgram ? { extension: "mjs" } : {};
    const run = language === "console" ? terminal.run(content) : terminal.runProgram(content, runtime);
    await run.catch((error) => {
      throw new Error(`${path}:${line}: ${error.message}`, { cause: error });
    });
  }
}

/** Returns the examples of a page, preceded by those of its prerequisite. */
function examplesOf(path) {
  const own = readDocument(path).blocks.filter((block) => isExample(path, block));
  const earlier = PREREQUISITES.has(path) ? examplesOf(PREREQUISITES.get(path)) : [];
  return [...earlier, ...own.map((block) => Object.assign(block, { path }))];
}

/**
 * Selects the blocks to run. TypeScript examples in package READMEs have their own tests, and the
 * install test runs the README's example of `@kv/replica`.
 */
function isExample(path, { language, content }) {
  if (fileNameOf(path, content) !== undefined) return true;
  const isProgram =
    language === "ts" || (language === "js" && content.includes('from "@kv/') && path !== "README.md");
  return language === "console" || (isProgram && /^(README|docs\/)/.test(path));
}

/** Returns the name of a file that the reader saves. A comment on the block's first line gives it. */
function fileNameOf(path, content) {
  return path === TUTORIAL ? /^(?:#|\/\/) (\w+\.\w+)\n/.exec(content)?.[1] : undefined;
}
