// Checks which modules a built library loads, because each one costs its users memory and start-up time.

import { execFileSync } from "node:child_process";
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { expect, test } from "vitest";

test("importing @kv/replica loads no server or store module", () => {
  const program = `
    import { registerHooks } from "node:module";
    registerHooks({ load: (url, context, next) => (console.log(url), next(url, context)) });
    await import("@kv/replica");`;
  const cwd = join(import.meta.dirname, "../../packages/replica");

  const loaded = execFileSync(process.execPath, ["--input-type=module", "--eval", program], {
    cwd,
    encoding: "utf8",
  });

  expect(loaded).toContain("/packages/http/dist/engine/");
  expect(loaded.match(/packages\/(server|store)\/.*/g)).toBeNull();
});

test("kvctl bundles only zod/mini, because the full API would enlarge the chunk that every command loads", () => {
  const maps = globSync(join(import.meta.dirname, "../../apps/kvctl/dist/*.js.map"));
  const sources = maps.flatMap((map) => JSON.parse(readFileSync(map, "utf8")).sources).join("\n");

  expect(sources).toContain("zod/v4/mini/");
  expect(sources).not.toContain("zod/v4/classic/");
});
