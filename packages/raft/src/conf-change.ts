// Pure functions that compute the next configuration from a configuration and a change (Raft paper §6;
// Ongaro's thesis §4). A configuration is a ConfState with sorted lists. It is joint if it has outgoing
// voters.
//
// Invalid changes are returned as errors instead of thrown, because they come from the log and every replica
// must handle them the same way.

import { compareNodeIds } from "./codec/node-id.ts";
import { RaftError } from "./errors.ts";
import {
  ConfChangeTransition,
  ConfChangeType,
  NONE,
  type ConfChange,
  type ConfChangeV2,
  type ConfState,
  type NodeId,
} from "./types.ts";

/** A single operation within a configuration change (etcd's ConfChangeSingle). */
export type ConfChangeStep = ConfChangeV2["changes"][number];

/** The next configuration, or the reason the change is invalid. */
export type ConfChangeResult =
  | {
      readonly confState: ConfState;
      /** Members that the change removed. If it also added them back, their progress must be reset. */
      readonly renewed: ReadonlySet<NodeId>;
    }
  | { readonly error: RaftError };

const NO_IDS: readonly NodeId[] = Object.freeze([]);

/** Returns whether the configuration is joint, so that decisions need a majority of both voter sets. */
export function isJoint(config: ConfState): boolean {
  return config.votersOutgoing.length > 0;
}

/** Returns whether `id` is a voter or a learner. */
export function isMember({ voters, votersOutgoing, learners }: ConfState, id: NodeId): boolean {
  return voters.includes(id) || votersOutgoing.includes(id) || learners.includes(id);
}

/** Returns whether the change is a request to leave a joint configuration. */
function isLeaveJoint(change: ConfChange | ConfChangeV2): boolean {
  return (
    !isSimpleForm(change) && change.transition === ConfChangeTransition.Auto && change.changes.length === 0
  );
}

/** Returns the steps of a ConfChange or ConfChangeV2. */
export function stepsOf(change: ConfChange | ConfChangeV2): readonly ConfChangeStep[] {
  return isSimpleForm(change) ? [{ type: change.type, nodeId: change.nodeId }] : change.changes;
}

/**
 * Returns the configuration after `change`, without modifying `config`. The result must depend only on these
 * two arguments, so that members that apply the same log agree on the voters whatever their options or
 * `compat` setting.
 */
export function changeConfiguration(config: ConfState, change: ConfChange | ConfChangeV2): ConfChangeResult {
  if (isLeaveJoint(change)) return leaveJoint(config);
  const steps = stepsOf(change);
  if (!isSimpleForm(change) && (change.transition !== ConfChangeTransition.Auto || steps.length > 1)) {
    return enterJoint(config, steps, change.transition !== ConfChangeTransition.JointExplicit);
  }
  return simple(config, steps, isForcedRemoval(change));
}

/**
 * Returns whether the change may remove the last voter.
 *
 * etcd 2.x writes such changes for `--force-new-cluster`: it removes every member and then adds the surviving
 * one. They were never proposed, so they have no request ID. Any other removal of the last voter is invalid
 * and has no effect.
 */
export function isForcedRemoval(change: ConfChange | ConfChangeV2): boolean {
  return isSimpleForm(change) && change.type === ConfChangeType.RemoveNode && change.id === NONE;
}

/** Returns the configuration with its lists sorted and deduplicated. */
export function normalizeConfState(config: ConfState): ConfState {
  return new Draft(config).finish(config.autoLeave);
}

/** Returns a description of the first violated invariant, or null if the configuration is valid. */
export function findConfStateFault(config: ConfState): string | null {
  const voters = new Set(config.voters);
  const outgoing = new Set(config.votersOutgoing);
  const learners = new Set(config.learners);
  for (const id of learners) {
    if (voters.has(id) || outgoing.has(id)) return `learner ${id} is also a voter`;
  }
  for (const id of config.learnersNext) {
    if (!outgoing.has(id)) return `next learner ${id} is not an outgoing voter`;
    if (voters.has(id) || learners.has(id)) return `next learner ${id} is already a voter or learner`;
  }
  if (outgoing.size === 0 && config.autoLeave) return "autoLeave requires a joint configuration";
  return null;
}

function simple(
  config: ConfState,
  steps: readonly ConfChangeStep[],
  mayRemoveLast: boolean,
): ConfChangeResult {
  if (isJoint(config)) return invalid("a simple change is not allowed in a joint configuration");
  const draft = new Draft(config);
  const fault = draft.apply(steps, mayRemoveLast);
  if (fault !== null) return invalid(fault);
  if (countDifferences(config.voters, draft.voters) > 1) {
    return invalid("more than one voter changes without a joint configuration");
  }
  return { confState: draft.finish(false), renewed: draft.renewed };
}

function enterJoint(
  config: ConfState,
  steps: readonly ConfChangeStep[],
  autoLeave: boolean,
): ConfChangeResult {
  if (isJoint(config)) return invalid("the configuration is already joint");
  if (config.voters.length === 0) return invalid("a configuration without voters cannot become joint");
  const draft = new Draft(config);
  for (const id of config.voters) draft.outgoing.add(id);
  const fault = draft.apply(steps, false);
  if (fault !== null) return invalid(fault);
  return { confState: draft.finish(autoLeave), renewed: draft.renewed };
}

function leaveJoint(config: ConfState): ConfChangeResult {
  if (!isJoint(config)) return invalid("the configuration is not joint");
  const draft = new Draft(config);
  for (const id of draft.learnersNext) draft.learners.add(id);
  draft.learnersNext.clear();
  draft.outgoing.clear();
  return { confState: draft.finish(false), renewed: draft.renewed };
}

function invalid(reason: string): ConfChangeResult {
  return { error: new RaftError("E_CONF_CHANGE", reason) };
}

/** A mutable copy of a configuration. */
class Draft {
  readonly voters: Set<NodeId>;
  readonly outgoing: Set<NodeId>;
  readonly learners: Set<NodeId>;
  readonly learnersNext: Set<NodeId>;
  readonly renewed: Set<NodeId> = new Set();

  constructor(config: ConfState) {
    this.voters = new Set(config.voters);
    this.outgoing = new Set(config.votersOutgoing);
    this.learners = new Set(config.learners);
    this.learnersNext = new Set(config.learnersNext);
  }

  /** Applies the steps in order. Returns an error message, or null on success. */
  apply(steps: readonly ConfChangeStep[], mayRemoveLast: boolean): string | null {
    for (const step of steps) {
      if (step.nodeId === NONE) continue;
      switch (step.type) {
        case ConfChangeType.AddNode:
          this.#addVoter(step.nodeId);
          break;
        case ConfChangeType.AddLearner:
          this.#addLearner(step.nodeId);
          break;
        case ConfChangeType.RemoveNode:
          this.#remove(step.nodeId);
          break;
        case ConfChangeType.UpdateNode:
          break;
        default:
          return `unknown change type ${String(step.type)}`;
      }
    }
    return this.voters.size === 0 && !mayRemoveLast ? "removed all voters" : null;
  }

  finish(autoLeave: boolean): ConfState {
    return Object.freeze({
      voters: sorted(this.voters),
      learners: sorted(this.learners),
      votersOutgoing: sorted(this.outgoing),
      learnersNext: sorted(this.learnersNext),
      autoLeave,
    });
  }

  #addVoter(id: NodeId): void {
    this.learners.delete(id);
    this.learnersNext.delete(id);
    this.voters.add(id);
  }

  #addLearner(id: NodeId): void {
    if (this.learners.has(id)) return;
    this.voters.delete(id);
    this.learnersNext.delete(id);
    // An outgoing voter becomes a learner only when the joint configuration is left.
    if (this.outgoing.has(id)) this.learnersNext.add(id);
    else this.learners.add(id);
  }

  #remove(id: NodeId): void {
    const wasMember = this.voters.delete(id) || this.learners.delete(id) || this.learnersNext.delete(id);
    if (wasMember && !this.outgoing.has(id)) this.renewed.add(id);
  }
}

/** Returns whether the change is a single-step ConfChange, the only form that etcd 2.x knows. */
function isSimpleForm(change: ConfChange | ConfChangeV2): change is ConfChange {
  return "nodeId" in change;
}

function sorted(ids: ReadonlySet<NodeId>): readonly NodeId[] {
  return ids.size === 0 ? NO_IDS : Object.freeze([...ids].toSorted(compareNodeIds));
}

function countDifferences(before: readonly NodeId[], after: ReadonlySet<NodeId>): number {
  let kept = 0;
  for (const id of before) if (after.has(id)) kept++;
  return before.length - kept + after.size - kept;
}
