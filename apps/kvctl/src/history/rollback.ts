// `rollback` returns a key or directory to its state at an index or a time.

import type { Goal } from "../apply/reconcile.ts";
import type { Call } from "../cli/command.ts";
import { failure, KvctlError } from "../errors/kvctl-error.ts";
import { onOneLine } from "../io/escape.ts";
import type { PastState } from "./past.ts";
import { commandLine, confirmChanges, probe, restore } from "./restore.ts";
import type { Probe } from "./restore.ts";
import { rollbackGoal } from "./rollback-goal.ts";
import { fileFlags, readPast, subtreeOf } from "./sources/select-source.ts";

/** Runs `kvctl rollback`, or `kvctl undo --to`, which asks first and needs no --batches. */
export async function rollBack(call: Call, name: "rollback" | "undo" = "rollback"): Promise<void> {
  const { flags, printer } = call;
  const { root } = subtreeOf(call);
  printer.outliveReader();
  const past = await readPast(call, "to");
  const files = fileFlags(call);
  const hidden = flags.has("hidden") ? ["--hidden"] : [];
  const queues = flags.has("queues") ? ["--queues"] : [];
  const command = (index: number, ...more: string[]): string =>
    commandLine(call, "rollback", root, ["--to", String(index), "--batches", ...hidden, ...more]);
  const adviceAfter = (undoIndex: number): string[] => [
    `to continue, run: ${command(past.index, ...files, ...queues)}`,
    `to go back, run: ${command(undoIndex, ...queues)}`,
    `both commands also revert what other clients have written to ${onOneLine(root || "/")} since`,
  ];
  const { present, question } = await prepare(call, root, past);
  const confirm = flags.has("yes") || flags.has("dry-run") ? null : call.confirm();
  if (question !== null && confirm !== null && !(await confirm(`${onOneLine(question)} [y/N] `)))
    throw new KvctlError("E_COMMAND", "nothing was changed");
  const whole = rollbackGoal(call, { ...past, root }, present, command(past.index, ...files, "--queues"));
  const goal = name === "undo" ? await confirmed(call, whole) : whole;

  const empties = present.kind !== "missing" && past.entries.every(({ value }) => value === null);
  if (empties) {
    const to = flags.text("to") ?? "";
    const unit = /^\d{1,3}$/.test(to) ? ` (an age needs a unit, as in ${to}m)` : "";
    printer.warn(
      `${onOneLine(root || "/")} had no keys at index ${past.index}${unit}, so the rollback empties it`,
    );
  }
  let undoneIndex: number | undefined;
  await restore(call, { root, adviceAfter }, goal, (undoIndex) =>
    printer.note(`undo with --to ${(undoneIndex = undoIndex)}`),
  );
  if (empties && undoneIndex !== undefined)
    printer.note(`to go back, run: ${command(undoneIndex, ...queues)}`);
}

/** Asks as `undo` does, and returns a goal that writes no key that the user has not seen. */
async function confirmed(call: Call, goal: Goal): Promise<Goal> {
  let shown: ReadonlySet<string> | undefined;
  const plan: Goal["plan"] = (live) => {
    const changes = goal.plan(live);
    const keys = (shown ??= new Set(changes.map(({ key }) => key)));
    const other = changes.find(({ key }) => !keys.has(key));
    if (other === undefined) return changes;
    throw failure(
      `another client has written ${onOneLine(goal.directory + other.key)} meanwhile; run the command again`,
    );
  };
  const isPrinted = await confirmChanges(call, [{ ...goal, plan }]);
  return { ...goal, ...(isPrinted && { plan }), isPrinted, abridges: true, allowsSteps: () => true };
}

/** Uses its own session, so that time spent at a prompt does not count against the writes. */
async function prepare(
  call: Call,
  root: string,
  past: PastState,
): Promise<{ readonly present: Probe; readonly question: string | null }> {
  await using session = await call.connect({ lists: true });
  const present = await probe(session, root);
  const [clusterId] = session.clusterIds.values();
  if (past.clusterId === null || clusterId === undefined || past.clusterId === clusterId)
    return { present, question: null };
  call.printer.warn(`the files are of cluster ${past.clusterId}, but the endpoints belong to ${clusterId}`);
  return { present, question: `Write the other cluster's keys to ${session.client.endpoints[0]}?` };
}
