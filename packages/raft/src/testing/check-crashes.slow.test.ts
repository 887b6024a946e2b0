// Runs `checkMachine` on a persistent state machine, and on broken ones that it must reject.

import { expect, test } from "vitest";
import { DiskLedger, type LedgerDisk } from "../../test/support/disk-ledger.ts";
import type { Receipt } from "../replica/index.ts";
import { RandomStream } from "../sim/random-stream.ts";
import { checkMachine } from "./index.ts";

function check(create: (disk: LedgerDisk, name: string) => DiskLedger, seed: number, rounds: number) {
  const disks: Record<string, LedgerDisk> = {};
  let count = 0;
  return checkMachine({
    machine: (name) => create((disks[name] ??= []), name),
    command: (random) => (random(4) === 0 ? "bad" : `line ${count++}`),
    state: ({ lines }) => lines,
    seed,
    rounds,
  }).then(({ lines }) => ({ lines, count }));
}

test.for([1, 2, 3, 4, 5, 6])(
  "applies each command once although disks lose transactions (seed %i)",
  async (seed) => {
    const random = new RandomStream(seed, "power loss");
    const create = (disk: LedgerDisk, name: string): DiskLedger => {
      const isMember = /^\d$/.test(name);
      if (isMember) disk.length = Math.max(0, disk.length - random.below(8));
      return new DiskLedger(disk);
    };

    const { lines, count } = await check(create, seed, 30);

    expect(lines.toSorted()).toEqual(Array.from({ length: count }, (_, i) => `line ${i}`).toSorted());
  },
);

test.for<[string, (disk: LedgerDisk) => DiskLedger, RegExp]>([
  ["ignores its name", () => new DiskLedger([]), /a restart loses a transaction/],
  [
    "commits each command by itself",
    (disk) =>
      new (class extends DiskLedger {
        override apply(line: string): number {
          const position = super.apply(line);
          disk.push({ lines: [...this.lines], receipts: this.receipts });
          return position;
        }
      })(disk),
    /keeps a part of it/,
  ],
  [
    "keeps old receipts",
    (disk) =>
      new (class extends DiskLedger {
        override transaction(applyAll: () => Receipt): void {
          super.transaction(() => ({ ...applyAll(), keepFrom: 0 }));
        }
      })(disk),
    /none before keepFrom/,
  ],
  [
    "restores in place",
    (disk) =>
      new (class extends DiskLedger {
        override restoreStream(chunks: AsyncIterable<Uint8Array>): Promise<void> {
          disk.push({ lines: [], receipts: this.receipts });
          return super.restoreStream(chunks);
        }
      })(disk),
    /leaves a partial state/,
  ],
])("detects a machine that %s", async ([, create, message]) => {
  await expect(check(create, 1, 4)).rejects.toThrow(message);
});
