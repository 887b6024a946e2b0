// Lets another client write between a command's reads and its first write. The command must plan again, so that it
// reports every value that it replaces.

import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Client } from "@kv/client";
import { startTestServer } from "@kv/client/testing";
import { describe, expect, test } from "vitest";
import { startRouter } from "../../../testing/support/request-router.mjs";
import type { RoutedRequest } from "../../../testing/support/request-router.mjs";
import { kvctl } from "../test/support/run-program.ts";

function isWrite({ method, url, body }: RoutedRequest): boolean {
  return url.pathname === "/kv/txn" ? JSON.parse(body).writes?.length > 0 : method !== "GET";
}

describe.each([
  ["apply", 3],
  ["apply --batches", 0],
  ["rollback", 3],
] as const)("%s at feature level %i", (command, featureLevel) => {
  /** Restores the keys `missing` and `changed`, and deletes `extra`. */
  async function race(interfere: (client: Client) => Promise<unknown>): Promise<string> {
    await using server = await startTestServer({ featureLevel });
    using folder = mkdtempDisposableSync(join(tmpdir(), "kvctl-race-"));
    const { keys } = server.client;
    const file = join(folder.path, "app.yaml");
    writeFileSync(file, "missing: wanted\nchanged: wanted\n");
    await keys.set("/app/missing", "wanted");
    const { modifiedIndex } = (await keys.set("/app/changed", "wanted")).node;
    await keys.delete("/app/missing");
    for (const key of ["/app/changed", "/app/extra"]) await keys.set(key, "live");
    let interference: Promise<unknown> | undefined;
    await using router = await startRouter(async (request) => {
      if (isWrite(request)) await (interference ??= interfere(server.client));
      return server.url;
    });
    const flags = command === "rollback" ? ["--to", String(modifiedIndex)] : ["--prune", "--file", file];

    const result = await kvctl([
      "--no-sync",
      "--endpoints",
      router.url,
      ...command.split(" "),
      "/app",
      ...flags,
    ]);

    expect(result).toMatchObject({ exitCode: 0 });
    const { nodes } = (await keys.get("/app", { sorted: true })).node;
    expect(nodes?.map(({ key, value }) => `${key}=${value}`)).toEqual([
      "/app/changed=wanted",
      "/app/missing=wanted",
    ]);
    return result.stdout;
  }

  test.each(["missing", "changed", "extra"])("reports a concurrent write of the %s key", async (name) => {
    expect(await race(({ keys }) => keys.set(`/app/${name}`, "theirs"))).toContain(`- /${name} "theirs"\n`);
  });

  test.each(["changed", "extra"])("notices a concurrent delete of the %s key", async (name) => {
    expect(await race(({ keys }) => keys.delete(`/app/${name}`))).not.toContain(`- /${name} `);
  });
});
