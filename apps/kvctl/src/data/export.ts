// `export --data-dir DIR [KEY]`: the lines that a server on this directory would give to `export`, without one.

import { cleanPath, EtcdError } from "@kv/store";
import type { Store, WalkedNode } from "@kv/store";
import type { Call } from "../commands/command.ts";
import { KvctlError } from "../errors.ts";
import { ExitCode } from "../exit-codes.ts";
import { formatEntry } from "../subtree.ts";
import { counted } from "./counted.ts";
import { ManyLines } from "./many-lines.ts";
import { findMember } from "./place.ts";
import { readMember } from "./read-member.ts";
import type { MemberData } from "./read-member.ts";
import { isIncomplete } from "./report.ts";

const NANOS_PER_SECOND = 1_000_000_000n;
/** Where clients' keys are in the store. */
const NAMESPACE = "/1";

export async function exportDirectory({ words, flags, printer }: Call): Promise<ExitCode> {
  const [key = "/"] = words;
  const place = await findMember(flags.text("data-dir") ?? "", flags.text("wal-dir") ?? "", {
    isLogOptional: flags.has("without-log"),
  });
  const before = flags.integer("before") ?? null;
  const data = await readMember(place, before === null ? Infinity : before - 1);
  if (before !== null) refuseAnotherTime(data, before);
  const { store } = data.state;
  const now = BigInt(Date.now()) * 1_000_000n;
  const root = (NAMESPACE + cleanPath(`/${key}`)).replace(/\/$/, "");
  const count = countAt(store, root);
  store.deleteExpired(now); // as a server does right after its start
  const expiredCount = count - countAt(store, root);
  for (const text of notesOn(data, { expiredCount, isPast: before !== null }))
    printer.error(`Warning:  ${text}`);

  const lines = new ManyLines(printer);
  let hiddenCount = 0;
  for (const node of nodesAt(store, root)) {
    if (node.isHidden && !flags.has("hidden")) {
      hiddenCount++;
      continue;
    }
    const entry = {
      key: node.path.slice(root.length),
      value: node.value?.toWellFormed() ?? null,
      ttl: node.expiration === null ? null : secondsUntil(node.expiration, now),
    };
    lines.add(formatEntry(entry));
    if (entry.value !== node.value) {
      printer.error(
        `Warning:  ${node.path.slice(NAMESPACE.length)}: holds bytes that are no text, which are lost here`,
      );
    }
  }
  lines.end();
  if (hiddenCount > 0)
    printer.error(
      `Warning:  ${counted(hiddenCount, "hidden key")} left out, directories included: --hidden prints them`,
    );
  // Who exports everything may take it for a backup, and restore into a server that asks nobody.
  if (root === NAMESPACE && store.peek("/2/enabled") === "true") {
    printer.error(
      "Warning:  users guard these keys, and no export has users or roles: switch authentication on where you import them",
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

/** How many keys there are of those that are asked for. They also end with a directory above them. */
function countAt(store: Store, root: string): number {
  let count = 0;
  try {
    for (const _ of store.walk(root)) count++;
  } catch (error) {
    if (!(error instanceof EtcdError)) throw error; // there is no such key, which is told behind the warnings
  }
  return count;
}

/** Other keys than those of that time would be taken for them. */
function refuseAnotherTime({ log, state }: MemberData, before: number): void {
  if (state.index === before - 1) return;
  const reason =
    log.error === null && log.lastIndex < before
      ? `the log ends with entry ${log.lastIndex}`
      : "this member does not have what was before it any more";
  throw new KvctlError("E_ARGUMENT", `Error:  --before ${before}: ${reason}`);
}

/** What may surprise about the lines. */
function notesOn(
  { log, state, stateProblem, v3 }: MemberData,
  { expiredCount, isPast }: { readonly expiredCount: number; readonly isPast: boolean },
): readonly string[] {
  const damage = log.error?.message ?? stateProblem;
  const openCount = log.lastIndex - state.index;
  return [
    ...(damage === null ? [] : [`the keys are those of entry ${state.index}: ${damage}`]),
    ...(openCount <= 0 || damage !== null || isPast
      ? []
      : [
          `${counted(openCount, "entry", "entries")} at the end of the log ${openCount === 1 ? "is" : "are"} left out: nothing says that the cluster has agreed`,
        ]),
    // A move to gateways leaves the keys of v2 as they were, and who looks for what was deleted since takes them for the last ones.
    ...(log.hasPadding && v3?.hasKeys === true
      ? [
          "these are the keys of etcd's v2 API: after 'gateway to-v3' they are old ones, and its v3 API has the present ones",
        ]
      : []),
    ...(state.revisedAt === null
      ? []
      : [
          `at its upgrade etcd 3.5 has left out earlier updates of directories, and may have lost other writes by that: these are the keys that it serves, and --before ${state.revisedAt} has those that 3.4 would`,
        ]),
    ...(expiredCount === 0 ? [] : [`${counted(expiredCount, "key")} left out whose TTL is over`]),
  ];
}

/** Rounded up, as servers do. */
function secondsUntil(expiration: bigint, now: bigint): number {
  return Number((expiration - now + NANOS_PER_SECOND - 1n) / NANOS_PER_SECOND);
}
