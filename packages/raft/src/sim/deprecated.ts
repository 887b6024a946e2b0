// Released names that have been renamed. Each stays as an alias so that existing programs keep working.

import type { Implementation } from "./peer-kinds.ts";
import type { ActionSpec } from "./plan.ts";
import type { DoubleAddAction } from "./scenarios/double-add.ts";
import type { InvalidJoin } from "./scenarios/invalid-join.ts";
import type { LeasePartitionAction, ElectionTrigger } from "./scenarios/lease-partition.ts";
import type { NetworkConditions } from "./sim-network.ts";

/** @deprecated Use {@link ActionSpec}. */
export type Deed = ActionSpec;

/** @deprecated Use {@link NetworkConditions}. */
export type Weather = NetworkConditions;

/** @deprecated Use {@link LeasePartitionAction}. */
export type SiegeDeed = LeasePartitionAction;

/** @deprecated Use {@link ElectionTrigger}. */
export type Temptation = ElectionTrigger;

/** @deprecated Use {@link DoubleAddAction}. */
export type GrowthDeed = DoubleAddAction;

/** @deprecated Use {@link InvalidJoin}. */
export type WrongJoin = InvalidJoin;

/** @deprecated Use {@link Implementation}. */
export type Program = Implementation;
