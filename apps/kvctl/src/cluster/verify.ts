// `cluster verify` compares the members' state hashes.

import { ExitCode } from "../errors/exit-codes.ts";
import { usageError } from "../flags/flags.ts";
import type { Call } from "../cli/command.ts";
import { KvctlError } from "../errors/kvctl-error.ts";
import { compareStates } from "./responses.ts";
import { describeSplit } from "./split.ts";
import { formatTable } from "../io/table.ts";

const SHOWN_HASH_DIGITS = 16;

/** Runs `kvctl cluster verify`. */
export async function verifyCluster({ words, printer, globals, connect }: Call): Promise<ExitCode> {
  if (words.length > 0) throw usageError("no arguments accepted", "kvctl cluster verify");
  printer.outliveReader(); // the exit code matters even if stdout is closed
  // Hashing takes time in proportion to the number of keys, like a listing.
  await using session = await connect({ lists: true, writes: true });
  const { client, signal } = session;
  const split = await describeSplit(session, globals.timeoutMs);
  if (split !== null) throw new KvctlError("E_COMMAND", split, { exitCode: ExitCode.Different });
  const comparison = await compareStates(client, { signal });
  const { raftIndex, equal } = comparison;
  const hashes = Object.entries(comparison.members);
  const differs = new Set(hashes.flatMap(([, hash]) => hash ?? [])).size > 1;
  if (globals.output === "json") printer.line(JSON.stringify(comparison));
  else {
    const names = new Map((await client.members.list({ signal })).map(({ id, name }) => [id, name]));
    const rows = hashes
      .map(([id, hash]) => [names.get(id) || "-", id, hash?.slice(0, SHOWN_HASH_DIGITS) ?? "unknown"])
      .toSorted(([a = ""], [b = ""]) => a.localeCompare(b, "en", { numeric: true }));
    printer.text(formatTable(["NAME", "ID", "HASH"], rows));
    if (equal) printer.line(`All members have the same state at raft index ${raftIndex}`);
    else if (differs) printer.line(`Members have different state at raft index ${raftIndex}`);
    else printer.line("Inconclusive: a member is unreachable or busy, or runs etcd");
  }
  return equal ? ExitCode.Success : differs ? ExitCode.Different : ExitCode.Unhealthy;
}
