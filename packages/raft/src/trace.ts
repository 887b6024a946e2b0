// The trace hook, which receives every state transition for logging or for checking against a model. Without
// a hook, no events are allocated.

import type { Message } from "./message.ts";
import type { ConfState, NodeId, Role } from "./types.ts";

/** A state transition or message event in a node. */
export type TraceEvent =
  | { readonly t: "role"; readonly role: Role; readonly term: number; readonly lead: NodeId }
  | { readonly t: "term"; readonly term: number }
  | { readonly t: "vote"; readonly term: number; readonly vote: NodeId }
  | { readonly t: "commit"; readonly commit: number }
  | { readonly t: "append"; readonly from: number; readonly through: number }
  | { readonly t: "truncate"; readonly from: number }
  | { readonly t: "send" | "recv"; readonly message: Message }
  | { readonly t: "conf"; readonly confState: ConfState }
  | { readonly t: "snapshot"; readonly index: number; readonly term: number }
  | { readonly t: "apply"; readonly applied: number }
  | {
      readonly t: "readIndex";
      readonly index: number;
      readonly from: NodeId;
      readonly by: "quorum" | "leader";
    }
  /** A message that is impossible if each term has at most one leader. */
  | { readonly t: "violation"; readonly message: Message };

/** Receives one node's events in order. It must not call back into the node. */
export type RaftTrace = (event: TraceEvent) => void;
