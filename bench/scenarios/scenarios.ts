// Selects the programs, operations, connection counts and cluster sizes to measure.

import { OPERATIONS, planOf } from "../load/operations.ts";
import type { Operation } from "../load/operations.ts";
import type { Program } from "../harness/programs.ts";
import type { Settings } from "../harness/server.ts";

/** A combination of operation, connection count and cluster size. */
export interface Scenario {
  readonly members: number;
  readonly operation: Operation;
  readonly connections: number;
}

/** A selected operation. Its own counts take precedence over those of the selection. */
export interface Choice {
  readonly operation: Operation;
  readonly connections?: number | undefined;
  readonly members?: number | undefined;
}

/** The command-line selection. Null means the default. */
export interface Selection {
  readonly members: readonly number[];
  readonly operations: readonly Choice[] | null;
  readonly connections: readonly number[] | null;
  readonly all: boolean;
}

/** Connection counts for a single member. */
const SWEEP = [1, 16, 64, 256, 1_000];

/** Connection counts for clusters, where the other points add little. */
const CLUSTER_SWEEP = [1, 64, 256];

/** Returns the selected scenarios without duplicates, ordered by cluster size. */
export function scenariosOf(selection: Selection): readonly Scenario[] {
  const choices = selection.operations ?? OPERATIONS.map((operation): Choice => ({ operation }));
  const scenarios = choices.flatMap((choice) =>
    membersOf(selection, choice).flatMap((members) =>
      connectionsOf(selection, members, choice).map((connections) => ({
        members,
        operation: choice.operation,
        connections,
      })),
    ),
  );
  const unique = new Map(scenarios.map((scenario) => [JSON.stringify(scenario), scenario]));
  return [...unique.values()].toSorted((a, b) => a.members - b.members);
}

/** Returns the programs of a run that support the operation. */
export function programsOf(
  operation: Operation,
  { programs, isEtcdKvd }: Pick<Settings, "programs" | "isEtcdKvd">,
): readonly Program[] {
  const { others = ["etcd"] } = planOf(operation);
  return programs.filter((name) => name === "kvd" || others.includes(name) || (name === "etcd" && isEtcdKvd));
}

function membersOf({ members, operations, all }: Selection, choice: Choice): readonly number[] {
  if (choice.members !== undefined) return [choice.members];
  if (operations !== null || all || planOf(choice.operation).isReplicated) return members;
  // The cost of a local read does not depend on the cluster size.
  return members.filter((count) => count === 1);
}

function connectionsOf({ connections, all }: Selection, members: number, choice: Choice): readonly number[] {
  if (choice.connections !== undefined) return [choice.connections];
  if (connections !== null) return connections;
  const { connections: usual, hasPassword } = planOf(choice.operation);
  // etcd times out if hundreds of connections send a password.
  if (all && !hasPassword) return SWEEP;
  if (usual !== undefined) return [usual];
  return members === 1 ? SWEEP : CLUSTER_SWEEP;
}
