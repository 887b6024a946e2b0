// A state machine for tests that makes a repeated or lost command visible.

import type { ReplicatedMachine } from "../../src/replica/interfaces.ts";
import { parseJson, utf8 } from "../../src/replica/json.ts";
import { CommandError } from "../../src/replica/outcome.ts";

/** Appends each command to a list and returns its position, counted from 1. Rejects "bad". */
export class Ledger implements ReplicatedMachine<string, number> {
  lines: string[] = [];
  restoreCount = 0;

  apply(line: string): number {
    if (line === "bad") throw new CommandError("bad line");
    return this.lines.push(line);
  }

  snapshot(): Uint8Array | AsyncIterable<Uint8Array> {
    return utf8(JSON.stringify(this.lines));
  }

  restore(data: Uint8Array): void {
    this.lines = parseJson(data);
    this.restoreCount++;
  }
}
