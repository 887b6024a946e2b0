// Runs `checkMachine` on correct state machines, and on broken ones that it must reject.

import { expect, test } from "vitest";
import { parseJson, utf8 } from "../replica/json.ts";
import { Ledger } from "../../test/support/ledger.ts";
import { checkMachine, TestCluster } from "./index.ts";

function check(machine: () => Ledger, seed = 1): Promise<Ledger> {
  let count = 0;
  return checkMachine({ machine, seed, command: () => `line ${count++}` });
}

class ChunkedLedger extends Ledger {
  override async *snapshot(): AsyncGenerator<Uint8Array> {
    const json = JSON.stringify(this.lines);
    yield utf8(json.slice(0, 5));
    yield utf8(json.slice(5));
  }
}

test.for([1, 2, 3, 4])("applies every command exactly once (seed %i)", async (seed) => {
  const { lines } = await check(() => (seed % 2 === 0 ? new Ledger() : new ChunkedLedger()), seed);

  expect(lines.toSorted()).toEqual(Array.from({ length: 100 }, (_, i) => `line ${i}`).toSorted());
});

test("the seed determines the run", async () => {
  const [first, again, other] = await Promise.all([5, 5, 6].map((seed) => check(() => new Ledger(), seed)));

  expect(again!.lines).toEqual(first!.lines);
  expect(other!.lines).not.toEqual(first!.lines);
});

let shared = 0;

test.for<[string, Partial<Ledger>, RegExp]>([
  ["a result that is not deterministic", { apply: () => shared++ }, /apply is not deterministic.*seed 1/],
  [
    "a state that is not deterministic",
    {
      apply(this: Ledger) {
        return this.lines.push(String(shared++));
      },
    },
    /have different states/,
  ],
  ["a restore that loses state", { restore() {} }, /snapshot and restore lose part of the state/],
  ["a restore that throws", { restore: () => JSON.parse("") }, /restore|JSON/],
  [
    "a snapshot that returns no bytes",
    { snapshot: () => "text" as never },
    /snapshot\(\) failed.*Uint8Array/,
  ],
  [
    "a snapshot that reads the state late",
    {
      async *snapshot(this: Ledger) {
        yield utf8(" ");
        yield utf8(JSON.stringify(this.lines));
      },
    },
    /lose part of the state/,
  ],
  [
    "a restore that merges",
    {
      restore(this: Ledger, data: Uint8Array) {
        this.lines.push(...parseJson<string[]>(data));
      },
    },
    /part of the (?:previous )?state/,
  ],
  ["a snapshot that never changes", { apply: () => 0 }, /snapshot omits the state/],
  ["an asynchronous apply", { apply: () => Promise.resolve(1) as never }, /must be synchronous/],
  ["an apply that always rejects", { apply: () => new Ledger().apply("bad") }, /rejected every command/],
  [
    "an apply that sometimes crashes",
    {
      apply(this: Ledger, line: string) {
        return line === "line 7" ? this.lines[-1]!.length : this.lines.push(line);
      },
    },
    /member \d failed: Cannot read/,
  ],
])("detects %s", async ([, defect, message]) => {
  await expect(check(() => Object.assign(new Ledger(), defect))).rejects.toThrow(message);
});

test("accepts snapshots that differ in bytes and need real time, given the state option", async () => {
  let snapshotCount = 0;
  const machine = () => ({
    sum: 0,
    apply(amount: number) {
      return (this.sum += amount);
    },
    async snapshot() {
      await new Promise((resolve) => void setTimeout(resolve));
      return utf8(JSON.stringify([this.sum, snapshotCount++]));
    },
    async restore(data: Uint8Array) {
      await new Promise((resolve) => void setTimeout(resolve));
      [this.sum] = parseJson<[number]>(data);
    },
  });

  await expect(checkMachine({ machine, command: () => 1 })).rejects.toThrow("set the state option");
  expect((await checkMachine({ machine, command: () => 1, state: ({ sum }) => sum })).sum).toBe(100);
});

test("a TestCluster rejects an unknown member, a crashed member and a promise that never settles", async () => {
  const cluster = new TestCluster({ machine: () => new Ledger(), size: 1 });
  const proposal = cluster.propose("1", "a");
  cluster.crash("1");

  await expect(proposal).rejects.toMatchObject({ code: "E_UNKNOWN" });
  expect(() => cluster.machine("1")).toThrow("member 1 has crashed");
  expect(() => cluster.crash("2")).toThrow('"2" is not one of the members ["1"]');
  await expect(cluster.wait(new Promise(() => {}))).rejects.toThrow("ten virtual minutes");
});
