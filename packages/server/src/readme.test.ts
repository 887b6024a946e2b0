// The README's example with its imports replaced by what they import; the consumer project
// (scripts/e2e/test-consumer.mjs) runs it as it stands.

import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer as createHttpServer } from "node:http";
import { stripTypeScriptTypes } from "node:module";
import { join } from "node:path";
import { expect, test } from "vitest";
import { freePort } from "../../../testing/support/free-port.mjs";
import { createServer, requestListener } from "./index.ts";
import { temporaryDirectory } from "../test/support/server.ts";

const EXPORTED = { createServer, requestListener };

test("runs the README example and checks its output", async () => {
  await using directory = await temporaryDirectory();
  const readme = readFileSync(join(import.meta.dirname, "../README.md"), "utf8");
  const example = (/```ts\n(import [\s\S]*?)```/.exec(readme)?.[1] ?? "")
    .replaceAll("2379", String(await freePort()))
    .replace('"./kv-data"', JSON.stringify(directory.path));
  const lines = example.split("\n");
  const imports = lines.slice(0, lines.indexOf(""));
  expect(imports).toContain(`import { ${Object.keys(EXPORTED).join(", ")} } from "@kv/server";`);
  const body = stripTypeScriptTypes(`async () => {${lines.slice(imports.length).join("\n")}}`);
  const printed: string[] = [];
  const console = { log: (...words: unknown[]) => printed.push(words.join(" ")) };
  const parts = { ...EXPORTED, once, createHttpServer, console };

  // eslint-disable-next-line no-implied-eval, no-new-func -- the text under test is our own README
  const run = new Function(...Object.keys(parts), `return (${body})()`) as (
    ...values: unknown[]
  ) => Promise<void>;
  await run(...Object.values(parts));

  expect(printed).toHaveLength(1);
  expect(printed[0]).toMatch(
    /^201 \{"action":"set","node":\{"key":"\/hello","value":"world","modifiedIndex":\d+,"createdIndex":\d+\}\}\n$/,
  );
});
