// Records the v2 action alongside a change if the changed keys alone do not identify it. etcd 3 has only puts
// and deletes, whereas v2 has eight actions.

import type { Action } from "@kv/store";

/** A v2 operation as it is stored in etcd. */
export interface OperationRecord {
  readonly action: Exclude<Action, "get">;
  /** The store path. */
  readonly path: string;
  /** Whether the node is a directory. */
  readonly dir: boolean;
  /** Whether only the TTL was renewed, in which case watchers are not notified. */
  readonly refresh: boolean;
  /** The file's create revision if it predates this write, and otherwise 0. */
  readonly created: number;
}

const ACTIONS = [
  "set",
  "create",
  "update",
  "delete",
  "compareAndSwap",
  "compareAndDelete",
  "expire",
] as const;

export function encodeRecord({ action, path, dir, refresh, created }: OperationRecord): Uint8Array {
  // Omit default values to keep these frequent records small.
  const fields = {
    action,
    path,
    ...(dir && { dir }),
    ...(refresh && { refresh }),
    ...(created > 0 && { created }),
  };
  return Buffer.from(JSON.stringify(fields));
}

/** Returns null for a malformed record. Any v3 client could have written the key. */
export function decodeRecord(value: Uint8Array): OperationRecord | null {
  const text = Buffer.from(value.buffer, value.byteOffset, value.length).toString();
  const { action: name, path, dir, refresh, created } = parseFields(text);
  const action = ACTIONS.find((known) => known === name);
  if (action === undefined || typeof path !== "string") return null;
  return {
    action,
    path,
    dir: dir === true,
    refresh: refresh === true,
    created: typeof created === "number" && Number.isSafeInteger(created) ? created : 0,
  };
}

/** Returns the fields of a JSON object, or none if `text` is anything else. */
export function parseFields(text: string): Partial<Record<string, unknown>> {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === "object" ? { ...value } : {};
  } catch (error) {
    if (error instanceof SyntaxError) return {};
    throw error;
  }
}
