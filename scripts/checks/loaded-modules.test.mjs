// Checks which modules a built library loads, because each one costs its users memory and start-up time.

import { execFileSync } from "node:child_process";
import { join } from "node:path";
import process from "node:process";
import { expect, test } from "vitest";

test("importing @kv/replica loads no store module", () => {
  const program = `
    import { registerHooks } from "node:module";
    registerHooks({ load: (url, context, next) => (console.log(url), next(url, context)) });
    await import("@kv/replica");`;
  const cwd = join(import.meta.dirname, "../../packages/replica");

  const loaded = execFileSync(process.execPath, ["--input-type=module", "--eval", program], {
    cwd,
    encoding: "utf8",
  });

  expect(loaded).toContain("/packages/server/dist/http/engine/");
  expect(loaded.match(/packages\/store\/.*/g)).toBeNull();
});
