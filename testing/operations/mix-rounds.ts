// The part of the mix's programs that is the same for every client library. mix.ts describes the rounds.

import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import type { Login } from "./application.ts";

/** The calls of a round, in order. */
const CALLS = ["set", "create", "swap", "txn", "delete"] as const;
export type CallName = (typeof CALLS)[number];

/** The prefix of the program's keys. */
export const MIX_PREFIX = "/app/mix/";

/** A program's only argument, as JSON. */
export interface MixSettings extends Login {
  readonly clientCount: number;
}

/** The result of a call, and a line of the program's stdout, as JSON. */
export type CallReport = {
  /** The prefix of the round's keys. */
  readonly round: string;
  readonly call: CallName;
  readonly endMs: number;
} & ({ readonly result: "applied" | "conflict" } | { readonly result: "failed"; readonly error: string });

/** A client's calls. Each gets the prefix of a round's keys, and returns false after a conflict. */
export type MixClient = Readonly<Record<CallName, (round: string) => Promise<boolean>>>;

/** The pause between a client's calls. It is short, so that a fault is likely to hit a call in flight. */
const PAUSE_MS = 20;

/** A call that takes longer counts as failed. etcd3 has no deadline, and some of its calls never return. */
const CALL_LIMIT_MS = 30_000;

/** Runs rounds on several clients until SIGTERM. */
export async function runRounds(connect: (settings: MixSettings) => MixClient): Promise<void> {
  const settings: MixSettings = JSON.parse(process.argv[2] ?? "");
  const stopping = new AbortController();
  process.on("SIGTERM", () => stopping.abort());

  const { endpoints, clientCount } = settings;
  const runs = Array.from({ length: clientCount }, async (_, position) => {
    // If the library prefers the first endpoint, every member still has clients.
    const first = position % endpoints.length;
    const client = connect({
      ...settings,
      endpoints: [...endpoints.slice(first), ...endpoints.slice(0, first)],
    });
    for (let count = 0; !stopping.signal.aborted; count++)
      await runRound(client, `${MIX_PREFIX}${position}-${count}`);
  });
  await Promise.all(runs);
  process.stdout.write("stopped\n");
}

async function runRound(client: MixClient, round: string): Promise<void> {
  for (const call of CALLS) {
    await delay(PAUSE_MS);
    try {
      const isApplied = await withinLimit(client[call](round));
      report({ round, call, endMs: Date.now(), result: isApplied ? "applied" : "conflict" });
    } catch (error) {
      report({ round, call, endMs: Date.now(), result: "failed", error: String(error) });
      return;
    }
  }
}

async function withinLimit(call: Promise<boolean>): Promise<boolean> {
  const limit = Promise.withResolvers<never>();
  using _ = setTimeout(() => limit.reject(new Error(`no result after ${CALL_LIMIT_MS} ms`)), CALL_LIMIT_MS);
  return await Promise.race([call, limit.promise]);
}

function report(line: CallReport): void {
  process.stdout.write(`${JSON.stringify(line)}\n`);
}
