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

export function encodeRecord(record: OperationRecord): Uint8Array {
  return Buffer.from(JSON.stringify(fieldsOf(record)));
}

/** Encodes the writes of a transaction. Gateways before 1.1 ignore the list, and infer the operations. */
export function encodeRecords(records: readonly OperationRecord[]): Uint8Array {
  return Buffer.from(JSON.stringify({ writes: records.map(fieldsOf) }));
}

function fieldsOf({ action, path, dir, refresh, created }: OperationRecord): object {
  // Omit default values to keep these frequent records small.
  return {
    action,
    path,
    ...(dir && { dir }),
    ...(refresh && { refresh }),
    ...(created > 0 && { created }),
  };
}

/** Decodes one record or a list, and omits malformed ones. Any v3 client could have written the key. */
export function decodeRecords(value: Uint8Array): readonly OperationRecord[] {
  const fields = parseFields(Buffer.from(value.buffer, value.byteOffset, value.length).toString());
  const { writes } = fields;
  return (Array.isArray(writes) ? writes : [fields]).flatMap((one) => recordOf(Object(one)) ?? []);
}

function recordOf(fields: Partial<Record<string, unknown>>): OperationRecord | null {
  const { action: name, path, dir, refresh, created } = fields;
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
