// A persistent state machine for tests, on a simulated disk that can lose its latest transactions.

import type { PersistentMachine, Receipt } from "../../src/replica/interfaces.ts";
import { parseJson, utf8 } from "../../src/replica/json.ts";
import { CommandError } from "../../src/replica/outcome.ts";
import { collect } from "../../src/testing/machine-state.ts";

interface Version {
  readonly lines: readonly string[];
  readonly receipts: readonly Receipt[];
}

/** The state after each transaction or restore, oldest first. */
export type LedgerDisk = Version[];

/** Like `Ledger`. Its snapshots include its receipts, as a copy of a database does. */
export class DiskLedger implements PersistentMachine<string, number> {
  readonly disk: LedgerDisk;
  lines: string[];
  applyCount = 0;
  restoreCount = 0;

  constructor(disk: LedgerDisk) {
    this.disk = disk;
    this.lines = [...(disk.at(-1)?.lines ?? [])];
  }

  get receipts(): readonly Receipt[] {
    return this.disk.at(-1)?.receipts ?? [];
  }

  appliedIndex(): number {
    return this.receipts.at(-1)?.index ?? 0;
  }

  readReceipt(index: number): string | undefined {
    return this.receipts.find((receipt) => receipt.index >= index)?.text;
  }

  transaction(applyAll: () => Receipt): void {
    const receipt = applyAll();
    const kept = this.receipts.filter(({ index }) => index >= receipt.keepFrom && index < receipt.index);
    this.disk.push({ lines: [...this.lines], receipts: [...kept, receipt] });
  }

  apply(line: string): number {
    this.applyCount++;
    if (line.startsWith("bad")) throw new CommandError("bad line", { code: "BAD", data: this.lines.length });
    return this.lines.push(line);
  }

  snapshot(): Uint8Array {
    return utf8(JSON.stringify({ lines: this.lines, receipts: this.receipts }));
  }

  async restoreStream(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const version = parseJson<Version>(await collect(chunks));
    this.disk.push(version);
    this.lines = [...version.lines];
    this.restoreCount++;
  }
}
