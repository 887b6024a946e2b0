// Opens a directory written by each release. scripts/api/record-replica-dir.mjs records them.

import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test, vi } from "vitest";
import { freePort } from "../../../testing/support/free-port.mjs";
import { startReplica } from "../src/index.ts";
import { Ledger, PATIENT, Site } from "./cluster.test.support.ts";

const FIXTURES = join(import.meta.dirname, "../fixtures");

class CheckedLedger extends Ledger {
  override apply(line: string): number {
    if (line.startsWith("invalid")) throw new Error(`rejected ${line}`);
    return super.apply(line);
  }
}

test.for(readdirSync(FIXTURES))(
  "opens a directory of release %s with its state and request IDs",
  async (release) => {
    const dir = new Site().root;
    execFileSync("tar", ["-xzf", join(FIXTURES, release, "data.tar.gz"), "-C", dir]);
    const { lines, outcomes } = JSON.parse(
      readFileSync(join(FIXTURES, release, "expected.json"), "utf8"),
    ) as {
      lines: string[];
      outcomes: Record<string, number | string>;
    };
    const machine = new CheckedLedger();
    const apply = vi.spyOn(machine, "apply");
    const members = { a: `http://127.0.0.1:${await freePort()}` };
    await using replica = await startReplica({ cluster: "ledger", id: "a", dir, members, machine });
    await replica.read(PATIENT);
    expect([machine.lines, machine.restoreCount]).toStrictEqual([lines, 1]);
    expect(apply.mock.calls.map(([line]) => line)).toContain("invalid in the tail");

    apply.mockClear();
    for (const [line, outcome] of Object.entries(outcomes))
      expect(await replica.propose(line, { ...PATIENT, requestId: line }).catch(String)).toBe(outcome);
    expect(apply).not.toHaveBeenCalled();
  },
);
