/**
 * The driver, which runs the raft core on your storage, transport and state machine.
 *
 * @module @kv/raft/node
 */

// The driver
export { RaftNode, runNode } from "./node.ts";
export type { AsyncNodeOptions, NodeOptions } from "./options.ts";
export type { SnapshotPolicy } from "./auto-snapshots.ts";
export type { NodeMetrics, NodeStatus, SubmitOutcome } from "./status.ts";
export type { AddMemberOptions } from "./add-member.ts";
export type { NodeEvents } from "./events.ts";
export type { Proposed } from "./proposal.ts";
export type { SnapshotRequest } from "./create-snapshot.ts";
export type { WaitOptions } from "./waiter.ts";

// Interfaces and default implementations
export { systemClock, type Clock } from "./clock.ts";
export type { SaveBatch, SnapshotFiles, StableStorage } from "./interfaces.ts";
export { MemoryStable } from "./memory-stable.ts";
export type { AsyncStateMachine, StateMachine } from "./interfaces.ts";
export type { Transport } from "./interfaces.ts";
