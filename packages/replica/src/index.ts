/**
 * A durable replicated state machine in one call.
 *
 * @module @kv/replica
 */

export { startReplica } from "./start.ts";
export type { ReplicaTls, StartOptions } from "./options.ts";
export { StartError, type StartErrorCode } from "./errors.ts";
export { RaftError } from "@kv/raft";
export { CommandError } from "@kv/raft/replica";
export type { ProposeOptions, Replica, ReplicaMember, ReplicatedMachine } from "@kv/raft/replica";
