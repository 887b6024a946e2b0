// Connects the undo planner to `reconcile`, and reports the keys that it leaves alone.

import { EtcdErrorCode } from "@kv/client";
import { isCode } from "@kv/client/internal";
import type { Goal } from "../../apply/reconcile.ts";
import type { Call } from "../../cli/command.ts";
import { failure } from "../../errors/kvctl-error.ts";
import { onOneLine } from "../../io/escape.ts";
import { nameSome, pluralize } from "../../io/pluralize.ts";
import { isHidden } from "../../tree/key-path.ts";
import { effectsOf, nameOf } from "./candidate.ts";
import type { Chosen } from "./candidate.ts";
import type { ClusterSources } from "../sources/from-cluster.ts";
import { liveLeases } from "./live-leases.ts";
import { fileOf } from "../net-changes.ts";
import { inOrderWarning, placementOf, probe, queueWarning } from "../restore.ts";
import { keyOfFile, knownReasons, planUndo } from "./undo-plan.ts";
import type { SkipReason } from "./undo-plan.ts";
import { markFinished, markUnfinished } from "./unfinished-undo.ts";

const EXPIRING = "with a TTL or lease left alone, because";

/** Before a confirmation, more keys than this share one warning. */
const NAMED_MAX = 3;

const EXPLANATIONS = {
  written: "left alone, because another client has written them",
  owned: "of a lock, election or queue claim left alone, because two clients could then hold it",
  lease: `${EXPIRING} the lease has ended or belongs to another user`,
  ttl: `${EXPIRING} the owner may be gone`,
  routine: `${EXPIRING} the owner may still be running`,
  "directory-ttl": "left alone because of a directory's TTL, which kvctl updatedir sets or removes",
};

export interface UndoGoalOptions {
  /** A path at or above all keys of the change. */
  readonly root: string;
  readonly queuesCommand: string;
  readonly includesRoutine: boolean;
  /** Whether to fail if every key is left alone. */
  readonly needsEffect: boolean;
}

/** Returns the goal that reverts a change. It warns once about each key. */
export async function undoGoal(
  { flags, printer }: Call,
  sources: ClusterSources,
  chosen: Chosen,
  { root, queuesCommand, includesRoutine, needsEffect }: UndoGoalOptions,
): Promise<Goal> {
  const { changes, revision } = chosen;
  const known = knownReasons(chosen);
  const values = new Map<string, string | null>();
  const leases = new Set<string>();
  for (const [key, { before }] of changes) {
    if (before?.lease !== undefined) leases.add(before.lease);
    if (before !== null && (!before.expires || before.lease !== undefined)) values.set(key, before.value);
  }
  const atRoot = changes.get(root);
  const isInParent = fileOf(atRoot?.before) !== null || (changes.size === 1 && atRoot?.before === null);
  const { directory, only } = placementOf(root, values, await probe(sources.session, root), isInParent);
  const input = {
    root,
    directory,
    hasMoves: sources.hasMoves,
    changes,
    undoIndex: flags.integer("redo") ?? revision.undoIndex,
    known,
    liveLeases: await liveLeases(sources.session, leases, sources.namesHidden),
    includesQueues: flags.has("queues"),
    includesRoutine,
  };

  const isAsked = !flags.has("yes") && !flags.has("dry-run");
  const reported = new Set<string>();
  const report = (skipped: Iterable<readonly [string, SkipReason]>): void => {
    const groups = new Map<SkipReason, string[]>();
    for (const [key, reason] of skipped) {
      if (reported.has(key)) continue;
      reported.add(key);
      if (groups.get(reason)?.push(key) === undefined) groups.set(reason, [key]);
    }
    for (const [reason, keys] of groups)
      for (const text of warningsOf(reason, keys, queuesCommand, isAsked)) printer.warn(text);
  };
  let isFirstPlan = true;
  return {
    directory,
    only,
    hiddenKeys: Array.from(changes.keys(), (key) => key.slice(directory.length)).filter(isHidden),
    allowsSteps: () => true,
    abridges: true,
    marksOneStep: directory === root,
    plan: (live) => {
      const { writes, skipped } = planUndo({ ...input, nowMs: Date.now() + sources.clockOffsetMs }, live);
      report(skipped);
      if (!isFirstPlan) return writes;
      isFirstPlan = false;
      const warning = inOrderWarning(writes, directory);
      if (warning !== null) printer.warn(warning);
      if (
        needsEffect &&
        writes.length === 0 &&
        skipped.size > 0 &&
        effectsOf(chosen).every(([key]) => skipped.has(key))
      )
        throw nothingToRevert();
      return writes;
    },
    onSkip: ({ key: path }, cause) => {
      const key = keyOfFile(input, directory + path);
      known.set(key, "written");
      if (cause === undefined) return report([[key, "written"]]);
      reported.add(key);
      printer.warn(`${onOneLine(key)} is left alone, because ${cause}`);
    },
    recovers: async (error, session) => {
      if (!isCode(error, EtcdErrorCode.LeaseNotFound)) return false;
      input.liveLeases = await liveLeases(session, input.liveLeases, sources.namesHidden);
      return true;
    },
    beforeSteps: async (session) => {
      if (!(await markUnfinished(session, directory, root, nameOf(chosen))))
        printer.note(
          "space is short; if this undo is interrupted, continue it with the command that it prints",
        );
    },
    afterWrites: async (session) => {
      if (only === undefined) await markFinished(session, directory);
    },
  };
}

export function nothingToRevert(): Error {
  return failure("nothing of this change can be reverted; kvctl undo lists the other changes");
}

function warningsOf(
  reason: SkipReason,
  keys: readonly string[],
  queuesCommand: string,
  isAsked: boolean,
): string[] {
  if (reason === "queue") return [queueWarning(keys, queuesCommand)];
  const names = keys.map(onOneLine);
  if (reason === "written" && !(isAsked && keys.length > NAMED_MAX))
    return names.map((name) => `${name} is left alone, because another client has written it`);
  return [`${pluralize(keys.length, "key")} ${EXPLANATIONS[reason]}: ${nameSome(names)}`];
}
