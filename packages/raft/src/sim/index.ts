/**
 * A deterministic cluster simulator. A seed determines the whole execution.
 *
 * @module @kv/raft/sim
 */

// Simulation
export { simulate, type SimulationOptions, type SimulationResult } from "./simulation.ts";
export { shrink, type Shrunk } from "./shrink.ts";
export { SIM_PROFILES, type SimProfile } from "./profile.ts";
export type { Implementation } from "./peer-kinds.ts";
export type { InvalidJoin } from "./scenarios/invalid-join.ts";
export type { DoubleAddAction } from "./scenarios/double-add.ts";
export type { Action, ActionSpec, OperationPath } from "./plan.ts";
export type { LeasePartitionAction, ElectionTrigger } from "./scenarios/lease-partition.ts";
export type { NetworkConditions } from "./sim-network.ts";
export type { Violation } from "./world.ts";

// Coverage
export { COVERED, Coverage, type Covered } from "./coverage.ts";

// Linearizability checking
export { checkLinearizable, type Verdict } from "./linearizability.ts";
export type { RegisterFunction, RegisterOperation } from "./history.ts";
