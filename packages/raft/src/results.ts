// Result types of `RawNode` methods. Expected failures are returned instead of thrown.

import type { RaftError } from "./errors.ts";
import type { ConfState, NodeId } from "./types.ts";

/**
 * The result of a proposal. `index` and `term` identify its first entry: the proposal is committed when an
 * entry with both is committed. A forwarded proposal is assigned its index by the leader, and may be lost.
 */
export type ProposeResult =
  | { readonly ok: true; readonly forwarded: false; readonly index: number; readonly term: number }
  | { readonly ok: true; readonly forwarded: true }
  | { readonly ok: false; readonly code: "E_PROPOSAL_DROPPED" | "E_CONF_CHANGE"; readonly lead: NodeId };

/** The result of stepping a message. If `ok` is false, the message was not applied. */
export type StepResult =
  | { readonly ok: true }
  | {
      readonly ok: false;
      readonly code: "E_LOCAL_MSG" | "E_PEER_NOT_FOUND" | "E_FORGED" | "E_PROPOSAL_DROPPED";
    };

/**
 * The configuration after a change. If the change was invalid and had no effect, `error` gives the reason.
 */
export interface ApplyConfChangeResult {
  readonly confState: ConfState;
  readonly error?: RaftError;
}
