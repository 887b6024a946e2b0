// `cluster-health` probes each member on its own client URLs.

import type { Client, Member } from "@kv/client";
import { messageOf } from "@kv/shared/error-message";
import { KvctlError, argumentError } from "../errors/kvctl-error.ts";
import { ExitCode } from "../errors/exit-codes.ts";
import { bareMessage, describeFailure } from "../errors/format-error.ts";
import type { Printer } from "../io/print.ts";
import type { Session } from "../connection/session.ts";
import type { Call } from "../cli/command.ts";
import { pause } from "../connection/outage.ts";
import { allMembers, healthTable, isInOtherCluster, probeMembers, summarize } from "./member-health.ts";

const CHECK_INTERVAL_SECONDS = 10;
const WATCH_INTERVAL_MS = 2_000;

/** Runs `kvctl cluster-health`. */
export async function checkHealth(call: Call): Promise<ExitCode> {
  if (call.globals.output === "json") return printJson(call);
  if (call.flags.has("watch")) return watchMembers(call);
  // the exit code matters even if stdout is closed
  if (!call.flags.has("forever")) call.printer.outliveReader();
  if (call.globals.table) return printTable(call);
  if (!call.flags.has("forever")) return (await check(call, [])).exitCode;
  const intervalMs = intervalFlag(call, CHECK_INTERVAL_SECONDS * 1_000);
  const signal = interrupt(call);
  let members: readonly Member[] = [];
  for (;;) {
    ({ members } = await check(call, members));
    call.printer.text(`\nnext check after ${intervalMs / 1_000} second...\n\n`);
    await pause(intervalMs, signal);
    if (signal.aborted) return ExitCode.Success;
  }
}

/** Runs one check. `known` is the previous member list, which is used if listing the members fails. */
async function check(
  { printer, connect }: Call,
  known: readonly Member[],
): Promise<{ readonly members: readonly Member[]; readonly exitCode: ExitCode }> {
  await using session = await connect();
  const members = await listMembers(session, printer, known);
  let healthyCount = 0;
  for (const member of members) {
    if (await isHealthy(session.client, member, members, printer)) healthyCount++;
  }
  printer.line(healthyCount > 0 ? "cluster is healthy" : "cluster is unhealthy");
  return { members, exitCode: statusFor(healthyCount > 0) };
}

/** Prints one object per check. If it cannot list the members, a repeating check probes the previous ones. */
async function printJson(call: Call): Promise<ExitCode> {
  const { flags, printer } = call;
  const intervalMs = intervalFlag(
    call,
    flags.has("watch") ? WATCH_INTERVAL_MS : CHECK_INTERVAL_SECONDS * 1_000,
  );
  const stop = flags.has("watch") || flags.has("forever") ? interrupt(call) : null;
  if (stop === null) printer.outliveReader();
  for (let known: readonly Member[] = []; ;) {
    await using session = await call.connect();
    const { client, signal } = session;
    known = await (known.length > 0 ? listMembers(session, printer, known) : allMembers(client, signal));
    const healths = await probeMembers(client, known);
    const exitCode = statusFor(healths.some(({ state }) => state === "healthy"));
    const members = healths.map(({ member, state, ...probe }) => ({ ...member, health: state, ...probe }));
    printer.json({ healthy: exitCode === ExitCode.Success, members });
    if (stop !== null) await pause(intervalMs, stop);
    if (stop === null || stop.aborted) return exitCode;
  }
}

async function printTable({ printer, connect }: Call): Promise<ExitCode> {
  await using session = await connect();
  const members = await listMembers(session, printer);
  const { client, signal } = session;
  const healths = await probeMembers(client, members, signal);
  for (const line of healthTable(healths)) printer.line(line);
  return statusFor(healths.some(({ state }) => state === "healthy"));
}

/**
 * Repeats the table like `top`: redrawn on a terminal, appended otherwise. Returns the last check's exit
 * code.
 */
async function watchMembers(call: Call): Promise<ExitCode> {
  const intervalMs = intervalFlag(call, WATCH_INTERVAL_MS);
  const signal = interrupt(call);
  let exitCode: ExitCode = ExitCode.Unhealthy;
  // Reuse one session, so that the latencies exclude connection setup.
  await using session = await call.connect();
  for (;;) {
    try {
      const members = await allMembers(session.client, signal);
      const healths = await probeMembers(session.client, members, signal);
      const [headings = "", ...rows] = healthTable(healths);
      const isGood = (row: number): boolean => healths[row]?.state === "healthy";
      call.printer.screen([
        `${new Date().toISOString()}  ${summarize(healths)}`,
        headings,
        ...rows.map((text, row) => call.printer.colorize(text, isGood(row) ? "green" : "red")),
      ]);
      exitCode = statusFor(healths.some(({ state }) => state === "healthy"));
    } catch (error) {
      if (signal.aborted) return exitCode;
      // Keep watching, because the user is probably waiting for the cluster to recover.
      const text = `${new Date().toISOString()}  failed to list members: ${bareMessage(error, "etcd")}`;
      call.printer.screen([call.printer.colorize(text, "red")]);
      exitCode = ExitCode.Unhealthy;
    }
    await pause(intervalMs, signal);
    if (signal.aborted) return exitCode;
  }
}

function intervalFlag({ flags }: Call, defaultMs: number): number {
  const intervalMs = flags.durationMs("interval") ?? defaultMs;
  if (intervalMs <= 0) throw argumentError("--interval must be greater than 0");
  return intervalMs;
}

/** Lists the members. Falls back to `known` if that fails, so that --forever continues through an outage. */
async function listMembers(
  { client, signal }: Session,
  printer: Printer,
  known: readonly Member[] = [],
): Promise<readonly Member[]> {
  try {
    return await allMembers(client, signal);
  } catch (cause) {
    const { text, exitCode } = describeFailure(cause, "keys", "etcd");
    if (known.length > 0) return known;
    printer.line("cluster may be unhealthy: failed to list members");
    throw new KvctlError("E_COMMAND", text.replace(/\n$/, ""), { exitCode, cause });
  }
}

/** As in etcdctl, the cluster counts as healthy if any member is. */
function statusFor(isAnyHealthy: boolean): ExitCode {
  return isAnyHealthy ? ExitCode.Success : ExitCode.Unhealthy;
}

/** Returns a signal that the next SIGINT aborts instead of killing the process. */
function interrupt({ printer }: Call): AbortSignal {
  printer.neverBlock();
  const controller = new AbortController();
  process.once("SIGINT", () => controller.abort());
  return controller.signal;
}

/** Probes a member and prints the result. The first client URL that responds decides. */
async function isHealthy(
  client: Client,
  member: Member,
  members: readonly Member[],
  printer: Printer,
): Promise<boolean> {
  const { id, clientURLs } = member;
  if (clientURLs.length === 0) {
    printer.line(`member ${id} is unreachable: no available published client urls`);
    return false;
  }
  for (const url of clientURLs) {
    try {
      const healthy = await client.health({ endpoint: url });
      if (healthy && (await isInOtherCluster(client, member, members, { endpoint: url }))) {
        printer.line(
          `member ${id} is unhealthy: ${url} belongs to a different cluster; writes to it do not reach the other members`,
        );
        return false;
      }
      const health = healthy ? "healthy" : "unhealthy";
      printer.line(`member ${id} is ${health}: got ${health} result from ${url}`);
      return healthy;
    } catch (error) {
      printer.line(`failed to check the health of member ${id} on ${url}: ${reasonOf(error)}`);
    }
  }
  printer.line(`member ${id} is unreachable: [${clientURLs.join(" ")}] are all unreachable`);
  return false;
}

function reasonOf(error: unknown): string {
  // Rethrows unexpected errors.
  bareMessage(error);
  return messageOf(error);
}
