// Builds the site, checks its links and serves it.
//
//   npm run docs [-- --port PORT]   build, and serve on localhost
//   npm run docs -- --build         only build, into docs/site/dist/html

import { spawnSync } from "node:child_process";
import { rmSync } from "node:fs";
import { createServer } from "node:http";
import process from "node:process";
import { parseArgs } from "node:util";
import sirv from "sirv";
import { build } from "vitepress";
import { findBrokenLinks } from "./link-check.ts";
import { stagePages } from "./pages.ts";
import { OUTPUT, ROOT, SITE, STAGED } from "./paths.ts";

const USAGE = "usage: npm run docs -- [--port PORT | --build]";

const port = readPort();
const BUILD_API_PAGES = "pnpm exec turbo run build:pages --filter=api-pages --output-logs=errors-only";
if (spawnSync(BUILD_API_PAGES, { cwd: ROOT, shell: true, stdio: "inherit" }).status !== 0)
  fail("cannot build the API reference");
rmSync(STAGED, { recursive: true, force: true });
stagePages();
await build(SITE);
const problems = findBrokenLinks(OUTPUT);
if (problems.length > 0) fail(`the site has broken links:\n${problems.join("\n")}`);

if (port === null) process.stdout.write(`The site is in ${OUTPUT}\n`);
else {
  // VitePress's preview server would listen on all interfaces.
  createServer(sirv(OUTPUT, { dev: true }))
    .on("error", (error) => fail(`${error.message}\n${USAGE}`))
    .listen(port, "localhost", () => process.stdout.write(`The manual is at http://localhost:${port}/\n`));
}

/** Returns the port to serve on, or null with --build. */
function readPort(): number | null {
  try {
    const { values } = parseArgs({ options: { port: { type: "string" }, build: { type: "boolean" } } });
    if (values.build) return values.port === undefined ? null : fail(USAGE);
    const number = Number(values.port ?? 4173);
    return Number.isInteger(number) && number > 0 && number < 65_536
      ? number
      : fail("--port must be from 1 to 65535");
  } catch (error) {
    if (!(error instanceof TypeError)) throw error;
    return fail(`${error.message}\n${USAGE}`);
  }
}

function fail(message: string): never {
  process.stderr.write(`docs: ${message}\n`);
  process.exit(1);
}
