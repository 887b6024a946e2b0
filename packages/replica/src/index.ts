/**
 * A durable replicated state machine in one call.
 *
 * @module @kv/replica
 */

export { startReplica, type DurableReplica } from "./start.ts";
export { restoreBackup, type RestoreOptions } from "./backup.ts";
export type { ReplicaTls, StartOptions } from "./options.ts";
export { StartError, type StartErrorCode } from "./errors.ts";
export { RaftError } from "@kv/raft";
export { CommandError } from "@kv/raft/replica";
export type {
  AnyMachine,
  ProposeOptions,
  Replica,
  ReplicaMember,
  ReplicatedMachine,
  StreamingMachine,
} from "@kv/raft/replica";
