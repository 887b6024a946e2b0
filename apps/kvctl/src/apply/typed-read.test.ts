// Reads what `apply` really stores through the client's TypedKey.

import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { TypedKey } from "@kv/client";
import { startTestServer } from "@kv/client/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { kvctl } from "../../test/support/run-program.ts";

async function apply(url: string, settings: object, ...flags: string[]): Promise<void> {
  using folder = mkdtempDisposableSync(join(tmpdir(), "typed-read-"));
  const file = join(folder.path, "settings.json");
  writeFileSync(file, JSON.stringify(settings));
  const result = await kvctl(["--endpoints", url, "apply", "/web", "--file", file, "--prune", ...flags]);
  expect(result).toMatchObject({ exitCode: 0 });
}

test.for(["json", "keys"])("a typed key returns the file that was applied with --lists %s", async (lists) => {
  await using server = await startTestServer();
  const schema = z.strictObject({
    version: z.string(),
    price: z.number(),
    limit: z.int().nullable(),
    db: z.strictObject({ password: z.string(), tls: z.boolean() }),
    ports: z.array(z.int()),
    backends: z.array(z.object({ zone: z.string() })),
  });
  const settings = {
    version: "1.10",
    price: 1.5,
    limit: null,
    db: { password: "1234", tls: false },
    ports: Array.from({ length: 12 }, (_, i) => 80 + i),
    backends: [{ zone: "1" }, { zone: "b" }],
  };

  await apply(server.url, settings, "--lists", lists);

  expect((await new TypedKey(server.client, "/web", schema).get()).value).toEqual(settings);
});

/** Returns more settings than one transaction can write. */
const many = (value: number): object =>
  Object.fromEntries(Array.from({ length: 400 }, (_, i) => [`key${i}`, value]));

test("a live key shows only whole applies, also those of several steps", async () => {
  await using server = await startTestServer();
  const files = [{ ...many(1), old: { a: 1 } }, many(2), { ...many(2), new: { a: 1 } }, many(2)];
  const seen: unknown[] = [];
  await using live = await new TypedKey(server.client, "/web", z.unknown()).live({
    onChange: (value) => seen.push(value),
  });

  for (const [position, file] of files.entries()) {
    await apply(server.url, file, "--batches");
    await expect.poll(() => seen.length, { timeout: 20_000 }).toBeGreaterThan(position);
  }

  expect(seen).toEqual(files);
  expect(live.value).toEqual(files.at(-1));
});
