// `rollback` returns a key or directory to its state at an index or a time.

import type { Node } from "@kv/client";
import { homeOf } from "@kv/store/internal";
import { expires } from "../apply/plan.ts";
import type { Change } from "../apply/plan.ts";
import { previewChanges } from "../apply/reconcile.ts";
import type { Goal } from "../apply/reconcile.ts";
import type { Call } from "../cli/command.ts";
import { failure, KvctlError } from "../errors/kvctl-error.ts";
import { onOneLine } from "../io/escape.ts";
import { pluralize } from "../io/pluralize.ts";
import { wasExpiring } from "./past.ts";
import type { PastState } from "./past.ts";
import { commandLine, goalOf, probe, restore } from "./restore.ts";
import type { Restoration } from "./restore.ts";
import { readPast, subtreeOf } from "./sources.ts";

/** Runs `kvctl rollback`. */
export async function rollBack(call: Call): Promise<void> {
  const { flags, printer } = call;
  const { root, includesHidden } = subtreeOf(call);
  printer.outliveReader();
  const past = await readPast(call, "to");
  const files = ["data-dir", "wal-dir", "backup"].flatMap((name) =>
    flags.has(name) ? `--${name}=${flags.text(name)}` : [],
  );
  const hidden = includesHidden ? ["--hidden"] : [];
  const queues = flags.has("queues") ? ["--queues"] : [];
  const command = (index: number, ...more: string[]): string =>
    commandLine("rollback", root, ["--to", String(index), "--batches", ...hidden, ...more]);
  const pastFiles = [...past.nodes].filter(([, { value }]) => value !== null);
  const leased = new Set(pastFiles.flatMap(([key, version]) => (version.expires ? homeOf(root + key) : [])));
  const directories = new Map([...past.nodes].filter(([, { value }]) => value === null));
  const restoration: Restoration = {
    root,
    values: new Map(past.entries.map(({ key, value }) => [root + key, value])),
    keeps: (key, { dir }, hasMoves) =>
      wasExpiring(hasMoves ? directories : past.nodes, key.slice(root.length)) ||
      (hasMoves && !dir && leased.has(homeOf(key))),
    files: new Set(pastFiles.map(([key]) => root + key)),
    hiddenDeletions: [],
    queuesCommand: command(past.index, ...files, "--queues"),
    adviceAfter: (undoIndex) => [
      `to continue, run: ${command(past.index, ...files, ...queues)}`,
      `to go back, run: ${command(undoIndex, ...queues)}`,
      `both commands also revert what other clients have written to ${onOneLine(root || "/")} since`,
    ],
  };
  const confirm = flags.has("yes") || flags.has("dry-run") ? null : call.confirm();
  const { goal, questions } = await prepare(call, restoration, past, confirm !== null);
  for (const question of questions)
    if (confirm !== null && !(await confirm(`${onOneLine(question)} [y/N] `)))
      throw new KvctlError("E_COMMAND", "nothing was changed");
  await restore(call, restoration, goal, (undoIndex) => printer.note(`undo with --to ${undoIndex}`));
}

/** Uses its own session, so that time spent at a prompt does not count against the writes. */
async function prepare(
  call: Call,
  restoration: Restoration,
  past: PastState,
  isInteractive: boolean,
): Promise<{ readonly goal: Goal; readonly questions: readonly string[] }> {
  const { root, values } = restoration;
  await using session = await call.connect({ lists: true });
  const whole = goalOf(call, restoration, await probe(session, root));
  let confirmed: ReadonlySet<string> | undefined;
  const goal: Goal = {
    ...whole,
    plan: (live) => {
      if (past.nodes.size === 0 && live.size === 0)
        throw failure(`${onOneLine(root)} did not exist at index ${past.index}, and has no keys now`);
      const changes = whole.plan(live);
      const unconfirmed = deletedFiles(changes).find((key) => confirmed?.has(key) === false);
      if (unconfirmed !== undefined)
        throw failure(
          `another client has created ${onOneLine(unconfirmed)} meanwhile; run the command again`,
        );
      return changes;
    },
    // Readers of a deleted directory cannot see a mixture of old and new values.
    allowsSteps: (live) => ![...live.values()].some(isPermanentFile),
  };

  const questions: string[] = [];
  const [clusterId] = session.clusterIds.values();
  if (past.clusterId !== null && clusterId !== undefined && past.clusterId !== clusterId) {
    call.printer.warn(`the files are of cluster ${past.clusterId}, but the endpoints belong to ${clusterId}`);
    questions.push(`Write the other cluster's keys to ${session.client.endpoints[0]}?`);
  }
  if (isInteractive && [...values.values()].every((value) => value === null)) {
    confirmed = new Set(deletedFiles(await previewChanges(session, goal)));
    const count = confirmed.size;
    const to = call.flags.text("to") ?? "";
    const unit = /^\d{1,3}$/.test(to) ? ` (an age needs a unit, as in ${to}m)` : "";
    if (count > 0)
      questions.push(
        `${root || "/"} had no keys at index ${past.index}${unit}. Delete ${pluralize(count, "key")}?`,
      );
  }
  return { goal, questions };
}

function deletedFiles(changes: readonly Change[]): string[] {
  return changes.flatMap(({ before, after }) => (after === null && before?.dir === false ? before.key : []));
}

function isPermanentFile(node: Node): boolean {
  return !node.dir && !expires(node);
}
