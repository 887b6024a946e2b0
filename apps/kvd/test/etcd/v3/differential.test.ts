// Sends the same seeded requests to etcd 3.5 and kvd. Responses, errors and events must be equal after renumbering
// revisions, except for Compact and the length of the history.
//
// KV_NEWER_ETCD is the path of the etcd binary. Seeds run from KV_SEED on until KV_V3_REQUESTS requests are sent.

import process from "node:process";
import { expect, test } from "vitest";
import { newMember } from "../../../../../testing/harness/member.ts";
import { remainingMs, reportCoverage } from "../../../../../testing/support/time-budget.mjs";
import { compareAccounts } from "./accounts.ts";
import { METHODS } from "./messages.ts";
import { Dice, Requests } from "./requests.ts";
import { ALL_KEYS, compact, SCENARIOS, type Run } from "./scenarios.ts";
import { ServerPair } from "./server-pair.ts";
import { WatchPair } from "./watch-pair.ts";

const [ETCD_35 = ""] = (process.env["KV_NEWER_ETCD"] ?? "").split(":");
const FIRST_SEED = Number(process.env["KV_SEED"] ?? 1);
const REQUESTS = Number(process.env["KV_V3_REQUESTS"] ?? 2_000);

const REQUIRED = [
  ...Object.keys(SCENARIOS).map((kind) => `kind: ${kind}`),
  ...Object.keys(METHODS).flatMap((method) => [`method: ${method} as gRPC`, `method: ${method} as JSON`]),
  ...["Range", "Put", "DeleteRange", "Txn"].flatMap((method) => [
    `grants permit ${method}`,
    `grants deny ${method}`,
  ]),
  "restart from the WAL",
  "restart from a snapshot",
  "watch events",
  "fragments",
];

test.skipIf(ETCD_35 === "")(
  "kvd responds as etcd 3.5 does",
  { timeout: 600_000 + 100 * REQUESTS },
  async () => {
    const counts = new Map<string, number>();
    let requests = 0;
    let seed = FIRST_SEED;
    for (; requests < REQUESTS && remainingMs() > 0; seed++) requests += await runSeed(seed, counts);

    const rows = [...counts.keys()]
      .toSorted()
      .map((what) => `${String(counts.get(what)).padStart(9)}  ${what}\n`);
    process.stdout.write(`${rows.join("")}${requests} requests, seeds ${FIRST_SEED} to ${seed - 1}\n`);
    reportCoverage(requests, "requests");
    expect(REQUIRED.filter((what) => !counts.get(what))).toStrictEqual([]);
  },
);

/** Runs all scenarios in a random order on two new servers, and returns the number of requests. */
async function runSeed(seed: number, counts: Map<string, number>): Promise<number> {
  await using etcd = await newMember("etcd", [ETCD_35]);
  await using kvd = await newMember("kvd");
  const dice = new Dice(`requests ${seed}`);
  using pair = new ServerPair([etcd, kvd], new Dice(`revisions ${seed}`));
  const scale = seed === 1 ? 1 : 4; // CI runs seed 1
  const deck = Object.entries(SCENARIOS).flatMap(([kind, [times]]) =>
    Array<string>(scale * times).fill(kind),
  );
  // The numbers of remaining scenarios at which both servers restart. The first precedes kvd's first snapshot.
  const restarts = [deck.length - 350, deck.length >> 1, deck.length >> 2];
  const watchAll = () => {
    pair.kind = "watch";
    return WatchPair.open(pair, { ...ALL_KEYS, prev_kv: true });
  };
  try {
    await pair.start();
    const run: Run = { pair, dice, make: new Requests(dice, pair), stream: await watchAll() };
    while (deck.length > 0) {
      pair.kind = deck.splice(dice.between(0, deck.length - 1), 1)[0]!;
      await SCENARIOS[pair.kind]![1](run);
      pair.noteSnapshot();
      if (!restarts.includes(deck.length) && deck.length > 0) continue;
      pair.kind = "restart";
      await run.stream.close();
      if (deck.length > 0) await pair.restart(dice.pick(["SIGTERM", "SIGKILL"]));
      await pair.call("Range", ALL_KEYS);
      await pair.call("LeaseLeases", {});
      run.stream = await watchAll();
    }
    await run.stream.close();
    pair.kind = "compaction";
    await compact(run);
    pair.kind = "users and roles";
    await compareAccounts(pair, dice, scale * 100);
  } catch (error) {
    const logs = [etcd, kvd].map((member) => `${member.name}: …${member.process.log.slice(-1_000)}\n`);
    process.stderr.write(`KV_SEED=${seed} failed in "${pair.kind}"\n${logs.join("")}`);
    throw error;
  }
  for (const [what, count] of pair.counts) counts.set(what, (counts.get(what) ?? 0) + count);
  process.stdout.write(`seed ${seed}: ${pair.requests} requests without a difference\n`);
  return pair.requests;
}
