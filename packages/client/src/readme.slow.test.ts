// Runs the README's example as a program. scripts/e2e/docs-examples.test.mjs runs the examples in docs/develop.

import { execFile } from "node:child_process";
import { readFile } from "node:fs/promises";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { startTestServer } from "./testing/index.ts";

test("the README example prints the updated value and exits", async () => {
  const readme = await readFile(new URL("../README.md", import.meta.url), "utf8");
  const examples = [...readme.matchAll(/```ts\n(.*?)\n```/gs)].map(([, code]) => code);
  expect(examples).toHaveLength(1);
  await using server = await startTestServer();
  const program = examples.join("").replace("http://127.0.0.1:2379", server.url);

  const { stdout } = await promisify(execFile)(
    process.execPath,
    ["--conditions=@kv/source", "--input-type=module", "--eval", program],
    { cwd: import.meta.dirname },
  );

  expect(stdout).toBe("1\n");
});
