/**
 * A durable replicated state machine in one call.
 *
 * @module @kv/replica
 */

export { startReplica, type DurableReplica } from "./start.ts";
export { restoreBackup, type RestoreOptions } from "./backup.ts";
export { forceNewCluster, type ForceNewClusterOptions } from "./force-new-cluster.ts";
export type { ReplicaLogger } from "./logger.ts";
export type { ReplicaTls, StartOptions } from "./options.ts";
export { StartError, type StartErrorCode } from "./errors.ts";
export { RaftError } from "@kv/raft";
export { CommandError } from "@kv/raft/replica";
export type {
  AnyMachine,
  ApplyContext,
  CommandErrorOptions,
  PersistentMachine,
  ProposeOptions,
  Receipt,
  Replica,
  ReplicaMember,
  ReplicaMetrics,
  ReplicatedMachine,
  StreamingMachine,
} from "@kv/raft/replica";
