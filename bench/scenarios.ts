// Selects the programs, operations, connection counts and cluster sizes to measure.

import { OPERATIONS, planOf } from "./operations.ts";
import type { Operation } from "./operations.ts";

/** The floor is the lower bound on cost for any Node server. */
export type Program = "etcd" | "kvd" | "floor";

/** A combination of operation, connection count and cluster size. */
export interface Scenario {
  readonly members: number;
  readonly operation: Operation;
  readonly connections: number;
}

/** The command-line selection. Null means the default. */
export interface Selection {
  readonly members: readonly number[];
  readonly operations: readonly Operation[] | null;
  readonly connections: readonly number[] | null;
  readonly all: boolean;
}

/** Connection counts for a single member. */
const SWEEP = [1, 16, 64, 256, 1_000];

/** Connection counts for clusters, where the other points add little. */
const CLUSTER_SWEEP = [1, 64, 256];

/** Returns the selected scenarios. The default set takes about 15 minutes. */
export function scenariosOf(selection: Selection): readonly Scenario[] {
  return selection.members.flatMap((members) =>
    operationsOf(selection, members).flatMap((operation) =>
      connectionsOf(selection, members, operation).map((connections) => ({
        members,
        operation,
        connections,
      })),
    ),
  );
}

/** Returns the program order for a round. It alternates so that machine drift affects both equally. */
export function programsOf(
  operation: Operation,
  round: number,
  options: { readonly floor: boolean },
): readonly Program[] {
  const programs: Program[] = ["etcd", "kvd"];
  if (options.floor && planOf(operation).hasFloor) programs.push("floor");
  return round % 2 === 0 ? programs : programs.toReversed();
}

function operationsOf({ operations, all }: Selection, members: number): readonly Operation[] {
  if (operations !== null) return operations;
  // The cost of a local read does not depend on the cluster size.
  return OPERATIONS.filter((operation) => all || members === 1 || planOf(operation).isReplicated);
}

function connectionsOf(
  { connections, all }: Selection,
  members: number,
  operation: Operation,
): readonly number[] {
  if (connections !== null) return connections;
  if (all) return SWEEP;
  const usual = planOf(operation).connections;
  if (usual !== undefined) return [usual];
  return members === 1 ? SWEEP : CLUSTER_SWEEP;
}
