// Opens a directory written by each release. scripts/api/record-replica-dir.mjs records them.

import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test, vi } from "vitest";
import { freePort } from "../../../testing/support/free-port.mjs";
import {
  CommandError,
  startReplica,
  type AnyMachine,
  type ApplyContext,
  type Receipt,
} from "../src/index.ts";
import { Ledger, PATIENT, Site } from "./cluster.test.support.ts";

const FIXTURES = join(import.meta.dirname, "../fixtures");

const RELEASES = readdirSync(FIXTURES);

/** `contexts` and `receipts` are recorded from format 3 on. */
interface Expected {
  readonly lines: string[];
  readonly outcomes: Record<string, number | string>;
  readonly contexts?: Record<string, ApplyContext>;
  readonly receipts?: Receipt[];
}

function expectedOf(release: string): Expected {
  return JSON.parse(readFileSync(join(FIXTURES, release, "expected.json"), "utf8")) as Expected;
}

async function open(release: string, machine: AnyMachine<string, number>) {
  const dir = new Site().root;
  execFileSync("tar", ["-xzf", join(FIXTURES, release, "data.tar.gz"), "-C", dir]);
  const members = { a: `http://127.0.0.1:${await freePort()}` };
  const replica = await startReplica({ cluster: "ledger", id: "a", dir, members, machine });
  await replica.read(PATIENT);
  return replica;
}

test.for(RELEASES)("opens a directory of release %s with its state and request IDs", async (release) => {
  const { lines, outcomes, contexts } = expectedOf(release);
  const machine = new Ledger();
  const seen: Record<string, unknown> = {};
  const apply = vi.spyOn(machine, "apply").mockImplementation((line: string, context?: ApplyContext) => {
    seen[line] = context;
    // Before format 3, any exception rejects a command.
    if (line.startsWith("invalid"))
      throw new (contexts === undefined ? Error : CommandError)(`rejected ${line}`);
    return machine.lines.push(line);
  });
  await using replica = await open(release, machine);
  expect([machine.lines, machine.restoreCount]).toStrictEqual([lines, 1]);
  const recorded = contexts?.["invalid in the tail"] ?? { index: expect.any(Number), timeMs: 0 };
  expect(seen["invalid in the tail"]).toEqual(recorded);

  apply.mockClear();
  for (const [line, outcome] of Object.entries(outcomes))
    expect(await replica.propose(line, { ...PATIENT, requestId: line }).catch(String)).toBe(outcome);
  expect(apply).not.toHaveBeenCalled();
  expect(await replica.propose("new", PATIENT)).toBe(lines.length + 1);
});

test.for(RELEASES.filter((release) => "receipts" in expectedOf(release)))(
  "resumes a persistent machine of release %s from its receipts",
  async (release) => {
    const { outcomes, receipts = [] } = expectedOf(release);
    await using replica = await open(release, {
      appliedIndex: () => receipts.at(-1)!.index,
      readReceipt: (index) => receipts.find((receipt) => receipt.index >= index)?.text,
      transaction: (applyAll) => void applyAll(),
      apply: () => expect.unreachable("apply"),
      snapshot: () => expect.unreachable("snapshot"),
      restoreStream: () => expect.unreachable("restoreStream"),
    });

    for (const [line, outcome] of Object.entries(outcomes)) {
      const options = { ...PATIENT, requestId: line };
      expect(await replica.propose(line, options).catch((error: unknown) => error)).toEqual(
        typeof outcome === "number" ? outcome : expect.objectContaining({ code: "INVALID", data: [line] }),
      );
      await expect(replica.propose("other", options)).rejects.toMatchObject({ code: "E_REQUEST_ID_REUSED" });
    }
  },
);
