// Released names that have been renamed. Each stays as an alias so that existing programs keep working.

import type { LastMigration } from "../cache/load.ts";
import { prefixOfControlKey } from "../checks/prefix-overlap.ts";
import type { MigrationNode } from "./diff.ts";
import type { V3Snapshot } from "./v3-keys.ts";

/** @deprecated Use {@link V3Snapshot}. */
export type V3Picture = Omit<V3Snapshot, "rollbackRevision">;
/** @deprecated Use `Migration`. */
export type { Migration as Move } from "./migration.ts";
/** @deprecated Use {@link MigrationNode}. */
export type MovedNode = MigrationNode;
/** @deprecated Use {@link LastMigration}. */
export type LastMove = LastMigration;
/** @deprecated Use {@link prefixOfControlKey}. */
export const prefixOfNote: typeof prefixOfControlKey = prefixOfControlKey;
