// What the dialogs promise about undoing a deletion. The claims about `kvctl undo` come from the rule that it applies.

import { undoObstacle, type Lifetime, type UndoObstacle } from "../../../kvctl/src/history/undo-cases.ts";
import { count } from "../parts/format.ts";
import { UNDO_MS } from "../parts/notice.ts";
import { now } from "../parts/now.ts";
import { useDirectoryTtl } from "./directory-ttl.tsx";
import { shellWord } from "./path.ts";
import type { StoredValue } from "./value.ts";

/** A number of keys that an undo treats alike. */
export type KeyGroup = Lifetime & { readonly keys: number; readonly isQueueItem: boolean };

const LEFT_ALONE: Readonly<Record<UndoObstacle, string>> = {
  ttl: "keys that have a TTL or are in a directory with one",
  lease: "keys whose lease has ended",
  owned: "keys of locks, elections and claims",
  queue: "queue items",
};

/** The claim for a key that holds no lock. Its notice restores it for as long as it would have existed. */
export function ValueClaim({ value }: { readonly value: StoredValue }) {
  const directory = useDirectoryTtl(value.key);
  const leftMs = Math.min((value.expiresAtMs ?? Infinity) - now.value, directory?.leftMs ?? Infinity);
  const seconds = count(Math.max(0, Math.floor(Math.min(leftMs, UNDO_MS) / 1_000)), "second");
  return (
    <p>
      Clients see the deletion immediately. You can undo it for {seconds}
      {leftMs < UNDO_MS && ", until the TTL ends"}
      {value.lease !== null && ", if its lease lasts and you may use it"}.
    </p>
  );
}

/** The claim for the keys of a directory. */
export function DirectoryClaim(props: { readonly path: string; readonly groups: readonly KeyGroup[] }) {
  const byObstacle = Map.groupBy(props.groups, (group) =>
    undoObstacle(null, group, { isQueueItem: group.isQueueItem, isLeaseAlive: true, nowMs: Date.now() }),
  );
  const restored = byObstacle.get(null) ?? [];
  const leftAlone = [...byObstacle].flatMap(([why, groups]) =>
    why ? `${LEFT_ALONE[why]} (${sum(groups)})` : [],
  );
  if (restored.some(({ lease }) => lease !== undefined)) leftAlone.push(LEFT_ALONE.lease);
  return (
    <p class={leftAlone.length > 0 ? "warning" : "note"}>
      While the history lasts, <code>kvctl undo {shellWord(props.path)}</code> can restore{" "}
      {count(sum(restored), "key")}. It requires root or a permission from kvctl.
      {leftAlone.length > 0 && ` It does not restore: ${leftAlone.join("; ")}.`}
    </p>
  );
}

function sum(groups: readonly KeyGroup[]): number {
  return groups.reduce((total, { keys }) => total + keys, 0);
}
