// The JSON form of a lease in snapshots.

import type { JsonReader } from "../json-reader.ts";
import { quoteStored } from "../quote-json.ts";
import type { Lease } from "./lease-table.ts";

/** Serializes a lease. */
export function leaseToJson({ id, ttl, deadlineMs, owner, keptDepth }: Lease): string {
  const ownerJson = owner === null ? "null" : quoteStored(owner);
  const keptDepthJson = keptDepth === undefined ? "" : `,"Floor":${keptDepth}`;
  return `{"ID":${quoteStored(id)},"TTL":${ttl},"Deadline":${deadlineMs},"Owner":${ownerJson}${keptDepthJson}}`;
}

/** Parses a lease. */
export function readLease(reader: JsonReader): Lease {
  const lease = { id: "", ttl: 0, deadlineMs: 0, owner: null as string | null };
  let keptDepth = null as number | null;
  reader.object((name) => {
    if (name === "ID") lease.id = reader.string();
    else if (name === "TTL") lease.ttl = reader.integer();
    else if (name === "Deadline") lease.deadlineMs = reader.integer();
    else if (name === "Owner") lease.owner = reader.acceptNull() ? null : reader.string();
    else if (name === "Floor") keptDepth = reader.integer();
    else reader.skip();
  });
  if (lease.id === "") throw reader.error("E_SHAPE", "a lease without an ID");
  return keptDepth === null ? lease : { ...lease, keptDepth };
}
