// Tries the commands that read a past state at the first index of a server's history, and one index earlier.

import { expect, test, vi } from "vitest";
import { TestMember } from "../test/support/member.ts";

test("a change log determines the state at its first index, and no earlier one", async () => {
  await using member = await new TestMember().start({ watchHistoryBytes: 4_096 });
  const values = new Map<number, string>();
  const write = async (value: string) =>
    values.set((await member.client.keys.set("/app/a", value)).node.modifiedIndex, value);
  for (let round = 0; round < 11; round++)
    await Promise.all(Array.from({ length: 100 }, (_, n) => write(`v${round}_${n}`)));
  // The log evicts events for its timestamps, until it has two after the last write.
  const timestamp = `"type":"time","index":${await member.index()},`;
  const readLog = async () =>
    (await fetch(`${member.client.endpoints[0]}/kv/history/app?recursive=true`)).text();
  await vi.waitUntil(async () => (await readLog()).split(timestamp).length > 2, { timeout: 30_000 });
  member.blocked = ["files"];
  const start = Number(/starts after index (\d+)/.exec((await member.run("history", "/app")).stderr)?.[1]);
  expect(values.has(start - 1)).toBe(true);

  for (const command of ["export /app --at", "rollback /app --dry-run --to"]) {
    const first = await member.run(...command.split(" "), start);
    const earlier = await member.run(...command.split(" "), start - 1);

    expect(first).toMatchObject({ exitCode: 0, stdout: expect.stringContaining(`"${values.get(start)}"`) });
    expect(earlier).toMatchObject({ exitCode: 4, stdout: "" });
    expect(earlier.stderr).toContain(`starts at index ${start}`);
  }
});
