// `export --data-dir` prints the lines that `export` would get from a server started on that directory.

import { EtcdError } from "@kv/store";
import type { Store, WalkedNode } from "@kv/store";
import type { Call } from "../cli/command.ts";
import { KvctlError } from "../errors/kvctl-error.ts";
import { ExitCode } from "../errors/exit-codes.ts";
import { formatEntry } from "../dump/format.ts";
import { pluralize } from "../io/pluralize.ts";
import { LineBuffer } from "./line-buffer.ts";
import { findMember } from "./locate.ts";
import { readMember } from "./read-member.ts";
import type { MemberData } from "./read-member.ts";
import { isIncomplete } from "./report.ts";
import { rootOf } from "../tree/key-path.ts";

const NANOS_PER_SECOND = 1_000_000_000n;
/** The store path that holds client keys. */
const NAMESPACE = "/1";

export async function exportDirectory({ words, flags, printer }: Call): Promise<ExitCode> {
  const [key = "/"] = words;
  const place = await findMember(flags.text("data-dir") ?? "", flags.text("wal-dir") ?? "", {
    isLogOptional: flags.has("without-log"),
  });
  const before = flags.integer("before") ?? null;
  const data = await readMember(place, before === null ? Infinity : before - 1);
  if (before !== null) checkStateIndex(data, before);
  const { store } = data.state;
  if (before !== null)
    printer.note(
      `stopped before WAL entry ${before}, at index ${store.index}; for an index from history or the audit log, use --at`,
    );
  const now = BigInt(Date.now()) * 1_000_000n;
  const root = NAMESPACE + rootOf(key);
  const count = countAt(store, root);
  store.deleteExpired(now); // as a server does on startup
  store.leases.replaceWithTtls(now); // otherwise an import would make leased keys permanent
  const expiredCount = count - countAt(store, root);
  for (const text of notesOn(data, { expiredCount, isPast: before !== null })) printer.warn(text);

  const lines = new LineBuffer(printer);
  let hiddenCount = 0;
  for (const node of nodesAt(store, root)) {
    if (node.isHidden && !flags.has("hidden")) {
      hiddenCount++;
      continue;
    }
    const entry = {
      key: node.path.slice(root.length),
      value: node.value,
      ttl: node.expiration === null ? null : secondsUntil(node.expiration, now),
    };
    lines.add(formatEntry(entry));
  }
  lines.end();
  if (hiddenCount > 0)
    printer.warn(
      `${pluralize(hiddenCount, "hidden key")} omitted (including directories); use --hidden to export them`,
    );
  // A full export may be mistaken for a backup and restored into a cluster without authentication.
  if (root === NAMESPACE && store.peek("/2/enabled") === "true") {
    printer.warn(
      "authentication is enabled, but exports omit users and roles; enable authentication on the target cluster",
    );
  }
  if (data.log.error === null && data.stateProblem === null) return ExitCode.Success;
  return data.log.error !== null && isIncomplete(data.log.error) ? ExitCode.Incomplete : ExitCode.Unhealthy;
}

function* nodesAt(store: Store, root: string): Generator<WalkedNode, void, void> {
  try {
    yield* store.walk(root);
  } catch (cause) {
    if (!(cause instanceof EtcdError)) throw cause;
    const where = cause.etcdCause.slice(NAMESPACE.length) || "/";
    const message = `Error:  ${cause.errorCode}: ${cause.message} (${where}) [${cause.index}]`;
    throw new KvctlError("E_ARGUMENT", message, { exitCode: ExitCode.ServerError, cause });
  }
}

/**
 * Counts the nodes under `root`. Counting before and after expiry also catches keys whose ancestor expired.
 */
function countAt(store: Store, root: string): number {
  let count = 0;
  try {
    for (const _ of store.walk(root)) count++;
  } catch (error) {
    if (!(error instanceof EtcdError)) throw error; // a missing key is reported after the warnings
  }
  return count;
}

/** Throws unless the state is exactly the one that --before requested. */
function checkStateIndex({ log, state }: MemberData, before: number): void {
  if (state.index === before - 1) return;
  const reason =
    log.error === null && log.lastIndex < before
      ? `the WAL ends at entry ${log.lastIndex}`
      : "this member no longer has the state before that entry";
  throw new KvctlError("E_ARGUMENT", `Error:  --before ${before}: ${reason}`);
}

function notesOn(
  { log, state, stateProblem, v3 }: MemberData,
  { expiredCount, isPast }: { readonly expiredCount: number; readonly isPast: boolean },
): readonly string[] {
  const corruption = log.error?.message ?? stateProblem;
  const openCount = log.lastIndex - state.index;
  return [
    ...(corruption === null ? [] : [`exporting the state at entry ${state.index}: ${corruption}`]),
    ...(openCount <= 0 || corruption !== null || isPast
      ? []
      : [
          `${pluralize(openCount, "entry", "entries")} at the end of the WAL omitted: not known to be committed`,
        ]),
    // A migration to v3 leaves the v2 keys in place, so they could be mistaken for current data.
    ...(log.hasPadding && v3?.hasKeys === true
      ? ["exporting v2 keys only; after 'gateway to-v3' they are stale, and the current keys are in v3"]
      : []),
    ...(state.revisedAt === null
      ? []
      : [
          `the upgrade to etcd 3.5 skipped earlier directory updates and may have lost other writes; this export matches what 3.5 serves, and --before ${state.revisedAt} exports what 3.4 would serve`,
        ]),
    ...(expiredCount === 0 ? [] : [`${pluralize(expiredCount, "expired key")} omitted`]),
  ];
}

/** Returns the remaining TTL, rounded up as a server does. */
export function secondsUntil(expiration: bigint, now: bigint): number {
  return Number((expiration - now + NANOS_PER_SECOND - 1n) / NANOS_PER_SECOND);
}
