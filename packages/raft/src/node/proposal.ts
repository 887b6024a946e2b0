// Proposals that a caller awaits.

import { RaftError } from "../errors.ts";
import type { ApplyConfChangeResult } from "../raw-node.ts";
import { EntryType, type ConfChange, type ConfChangeV2, type ConfState, type Entry } from "../types.ts";
import type { Clock } from "./clock.ts";
import { Waiter, type WaitOptions } from "./waiter.ts";

/** The index at which a proposal was committed, and the state machine's result. */
export interface Proposed {
  readonly index: number;
  readonly result: unknown;
}

/** An applied entry with the state machine's result and, for a configuration change, raft's result. */
export interface Applied {
  readonly entry: Entry;
  readonly result: unknown;
  /** Null for a normal entry or a change that the state machine rejected. */
  readonly change: ApplyConfChangeResult | null;
}

/** A proposal that is queued or in the log. */
export type AwaitedProposal = DataProposal | ChangeProposal;

abstract class Proposal<T> extends Waiter<T> {
  /** Set once raft has appended the proposal. Its outcome is then unknown until its index is applied. */
  isInLog = false;

  constructor(clock: Clock, options: WaitOptions) {
    super(clock, options, () => timeoutError(this.isInLog));
  }

  /** Called when the proposal's entry has been applied. */
  abstract applied(applied: Applied): void;

  /** Rejects with `error`, or with E_UNKNOWN if the proposal is in the log and may still be committed. */
  abort(error: RaftError): void {
    this.reject(this.isInLog ? unknownOutcome("the node stopped", error) : error);
  }
}

/** A proposal of data for the state machine. */
export class DataProposal extends Proposal<Proposed> {
  readonly data: Uint8Array;

  constructor(data: Uint8Array, clock: Clock, options: WaitOptions) {
    super(clock, options);
    this.data = data;
  }

  applied({ entry, result }: Applied): void {
    this.resolve({ index: entry.index, result });
  }
}

/** A proposal of a configuration change. */
export class ChangeProposal extends Proposal<ConfState> {
  readonly change: ConfChange | ConfChangeV2;

  constructor(change: ConfChange | ConfChangeV2, clock: Clock, options: WaitOptions) {
    super(clock, options);
    this.change = change;
  }

  applied({ entry, change }: Applied): void {
    if (change === null) this.reject(new RaftError("E_CONF_CHANGE", rejectionReason(entry)));
    else if (change.error !== undefined) this.reject(change.error);
    else this.resolve(change.confState);
  }
}

/** Creates the error for a proposal that may or may not be committed. */
export function unknownOutcome(reason: string, cause?: unknown): RaftError {
  return new RaftError("E_UNKNOWN", `${reason}; the proposal may still be committed`, { cause });
}

function timeoutError(isInLog: boolean): RaftError {
  if (isInLog) return unknownOutcome("timed out");
  return new RaftError(
    "E_PROPOSAL_DROPPED",
    "timed out waiting for a leader or for the disk; nothing was proposed",
  );
}

function rejectionReason(entry: Entry): string {
  // The leader replaces a change with a no-op while an earlier change is pending.
  if (entry.type === EntryType.Normal) return "another membership change is in progress";
  return "the state machine rejected the change";
}
