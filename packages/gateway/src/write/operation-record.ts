// What was done, written beside the change itself where the keys alone do not tell it: etcd 3 knows puts and deletes,
// v2 has eight actions.

import type { Action } from "@kv/store";

/** An operation of the v2 API as it stands in etcd. */
export interface OperationRecord {
  readonly action: Exclude<Action, "get">;
  /** The store's path. */
  readonly path: string;
  /** It was about a directory. */
  readonly dir: boolean;
  /** Only the time to live was renewed: watchers are not told. */
  readonly refresh: boolean;
  /** The revision since which the file exists, where it is older than this write; else 0. */
  readonly created: number;
}

const ACTIONS: ReadonlySet<string> = new Set<OperationRecord["action"]>([
  "set",
  "create",
  "update",
  "delete",
  "compareAndSwap",
  "compareAndDelete",
  "expire",
]);

export function encodeRecord({ action, path, dir, refresh, created }: OperationRecord): Uint8Array {
  // What is false or 0 is left out: this stands in every such write.
  const fields = {
    action,
    path,
    ...(dir && { dir }),
    ...(refresh && { refresh }),
    ...(created > 0 && { created }),
  };
  return Buffer.from(JSON.stringify(fields));
}

/** null: not a record. Nobody else writes there, but anybody could. */
export function decodeRecord(value: Uint8Array): OperationRecord | null {
  let fields: unknown;
  try {
    fields = JSON.parse(Buffer.from(value.buffer, value.byteOffset, value.length).toString());
  } catch (error) {
    if (error instanceof SyntaxError) return null;
    throw error;
  }
  if (typeof fields !== "object" || fields === null) return null;
  const { action, path, dir, refresh, created }: Partial<Record<string, unknown>> = { ...fields };
  if (!isAction(action) || typeof path !== "string") return null;
  return {
    action,
    path,
    dir: dir === true,
    refresh: refresh === true,
    created: typeof created === "number" && Number.isSafeInteger(created) ? created : 0,
  };
}

function isAction(action: unknown): action is OperationRecord["action"] {
  return typeof action === "string" && ACTIONS.has(action);
}
