// Released names that have been renamed. Each stays as an alias so that existing programs keep working.

import type { NodeMetrics } from "./status.ts";

/** @deprecated Use {@link NodeMetrics}. */
export type NodeFigures = NodeMetrics;
