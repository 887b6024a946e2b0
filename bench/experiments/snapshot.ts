// Compares `etcdctl snapshot save` with `kvctl backup` on one member. The two commands alternate.
//
//   pnpm bench snapshot [--etcdctl PROGRAM] [--keys 100000] [--bytes 1024] [--rounds 5]

import { randomBytes } from "node:crypto";
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { kvctl } from "../../testing/harness/kvctl.ts";
import { outputOf } from "../../testing/harness/programs.ts";
import { readCounters, startBuilds } from "../harness/instrumented.ts";
import { median } from "../harness/median.ts";
import { orderOf } from "../harness/programs.ts";
import { formatValue } from "../report/rows.ts";
import { markdown } from "../report/table.ts";

const KEYS_PER_TXN = 100;

const { values: options } = parseArgs({
  options: {
    etcdctl: { type: "string", default: "etcdctl" },
    keys: { type: "string", default: "100000" },
    bytes: { type: "string", default: "1024" },
    rounds: { type: "string", default: "5" },
  },
});

await using stack = new AsyncDisposableStack();
const { path } = stack.use(await mkdtempDisposable(join(tmpdir(), "kv-bench-")));
const [build] = await startBuilds(stack, {
  other: undefined,
  members: 1,
  measuresStalls: true,
  featureLevel: 3,
});
const member = await build!.server.leader();

for (let first = 0; first < Number(options.keys); first += KEYS_PER_TXN) {
  const success = Array.from({ length: KEYS_PER_TXN }, (_, at) => ({
    request_put: {
      key: btoa(`/bench/${first + at}`),
      value: btoa(randomBytes(Number(options.bytes) / 2).toString("hex")),
    },
  }));
  const response = await fetch(`${member.url}/v3/kv/txn`, {
    method: "POST",
    body: JSON.stringify({ success }),
  });
  const text = await response.text();
  if (!response.ok) throw new Error(`cannot write the keys: ${text}`);
}

const commands = Object.entries({
  "kvctl backup": () => kvctl([{ clientUrl: member.url }], "backup", "--to", path, "--keep", "1"),
  "etcdctl snapshot save": () =>
    outputOf(options.etcdctl, ["--endpoints", member.url, "snapshot", "save", join(path, "db")]),
}).map(([name, run]) => ({ name, run, samples: [] as number[][] }));

for (let round = 0; round < Number(options.rounds); round++) {
  for (const { run, samples } of orderOf(commands, round)) {
    await readCounters(member);
    const startMs = performance.now();
    await run();
    const durationMs = performance.now() - startMs;
    const { heapGrowthBytes, stallMs } = await readCounters(member);
    samples.push([durationMs, stallMs, heapGrowthBytes / 1e6]);
  }
}

const rows = commands.map(({ name, samples }) => {
  const column = (at: number): number[] => samples.map((sample) => sample[at]!);
  return [name, ...[median(column(0)), median(column(1)), Math.max(...column(2))].map(formatValue)];
});
console.log(
  markdown(["Command", "Time (ms)", "Longest pause (ms)", "Most heap added, with garbage (MB)"], rows),
);
