/**
 * A replicated state machine on your own storage and transport: commands on any member, applied exactly once.
 * `@kv/replica` adds the WAL and the HTTP transport.
 *
 * @module @kv/raft/replica
 */

export { runReplica } from "./replica.ts";
export type { ReplicaMetrics } from "./metrics.ts";
export { CommandError, type CommandErrorOptions } from "./outcome.ts";
export type {
  AnyMachine,
  ApplyContext,
  MemberRecord,
  PersistentMachine,
  ProposeOptions,
  Receipt,
  Replica,
  ReplicaDriver,
  ReplicaMember,
  ReplicaOptions,
  ReplicatedMachine,
  StreamingMachine,
} from "./interfaces.ts";
