// Runs a program from workloads/ through a killed leader and a rolling restart, and checks what it reports.
//
// A workload uses one client library. Its workers repeat their rounds concurrently until the process is killed, and
// print each result as a line `KIND RESULT`. A round that fails is logged to stderr and reports nothing, so an error
// that persists shows as a lack of progress.

import { expect } from "vitest";
import { SecureCluster } from "../../../../../testing/harness/secure-cluster.ts";
import { ServerProcess } from "../../../../../testing/harness/server-process.ts";
import type { Command } from "../../../../../testing/harness/server-process.ts";
import { until } from "../../../../../testing/harness/until.ts";

/** Exceeds the workloads' lease TTL of 30 s, because a failed round can leave a lock to expire. */
const PROGRESS = { timeoutMs: 90_000 };

/** Returns the result that a workload must report at a position, given all its results of that kind. */
type Rule = (position: number, results: readonly string[]) => string;

const consecutive: Rule = (position) => String(position + 1);

/** Each holder reports its name when it enters and when it leaves, with no other holder in between. */
const exclusive: Rule = (position, results) => {
  const holder = results[position - (position % 2)]?.split(" ")[0];
  return `${holder} ${position % 2 === 0 ? "enters" : "leaves"}`;
};

const RULES = {
  /** The values under a prefix after two puts, and the number of keys after its deletion. */
  keys: () => "a,b 0",
  /** The error of a put outside the user's grant. */
  outside: () => "denied",
  /** Each value of a counter that is incremented by compare-and-swap. */
  counted: consecutive,
  /** Each value that a watch of the counter receives. */
  watched: consecutive,
  /** The TTL in the response to a keep-alive. */
  renewed: () => "30",
  /** The remaining TTL of a lease without keep-alives, after its key has disappeared. */
  expired: () => "-1",
  lock: exclusive,
  election: exclusive,
  /** The outcome of an STM transaction that moves an amount between two accounts. */
  transfer: () => "committed",
  /** The sum of all accounts. */
  total: () => "500",
} satisfies Record<string, Rule>;

type Kind = keyof typeof RULES;

/** The kinds of results that every workload reports. */
const COMMON_KINDS: readonly Kind[] = ["keys", "outside", "counted", "watched", "renewed", "expired", "lock"];

/** Options for `checkWorkload`. */
export interface WorkloadOptions {
  /** If set, the workload logs in with this password instead of its certificate's CN. */
  readonly password?: string;
  readonly extraKinds?: readonly Kind[];
}

/** Runs a workload as a user who may access only `/app/` and `/locks/`. */
export async function checkWorkload(
  command: Command,
  { extraKinds = [], ...login }: WorkloadOptions,
): Promise<void> {
  await using cluster = await SecureCluster.start();
  const { ca, cert, key } = await cluster.addUser("app", { readwrite: ["/app/*", "/locks/*"], ...login });
  const settings = { endpoints: cluster.endpoints, ca, cert, key, ...login };
  await using workload = new ServerProcess([JSON.stringify(settings)], { command });
  const kinds = [...COMMON_KINDS, ...extraKinds];

  const resultsOf = (kind: Kind) => workload.output.match(new RegExp(`(?<=^${kind} ).*(?=\n)`, "gm")) ?? [];

  async function checkProgress(): Promise<void> {
    const before = new Map(kinds.map((kind) => [kind, resultsOf(kind).length]));
    // The watch also has to catch up with the counter.
    before.set("watched", Math.max(resultsOf("watched").length, resultsOf("counted").length));
    for (const [kind, count] of before) {
      const progressed = () => {
        if (resultsOf(kind).length <= count) throw new Error(workload.log.slice(-4_000));
        return true;
      };
      await until(`a new result of the kind "${kind}"`, progressed, PROGRESS);
    }
    for (const kind of kinds) {
      const results = resultsOf(kind);
      const rule: Rule = RULES[kind];
      expect(results, kind).toStrictEqual(results.map((_, position) => rule(position, results)));
    }
  }

  await checkProgress();
  await cluster.killLeader(checkProgress);
  await cluster.rollingRestart(checkProgress);
}
