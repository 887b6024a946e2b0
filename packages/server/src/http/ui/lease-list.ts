// Lists leases for the console. Unlike `GET /kv/leases`, it filters and pages, so that polling stays cheap.

import type { LeaseService } from "../../api/txn-api.ts";
import { runSliced } from "../../scheduling/time-slicing.ts";
import { clientKey } from "../../streams/node-json.ts";
import { KEY_UNITS_MAX, type PageQuery } from "./holders.ts";
import { searchPattern } from "./search.ts";

/** The number of leases and keys examined per event-loop iteration. */
const SLICE_ITEMS = 2_048;

/** Returns a page of the leases whose ID, owner or keys contain the query's text. */
export function listLeases({ local }: LeaseService, query: Omit<PageQuery, "key">): Promise<object> {
  return runSliced(collect(local, query));
}

function* collect(
  local: LeaseService["local"],
  { text, start, limit }: Omit<PageQuery, "key">,
): Generator<void, object, void> {
  const pattern = searchPattern(text);
  const leases: object[] = [];
  let total = 0;
  let work = 0;
  for (const { id } of local.all()) {
    if (++work >= SLICE_ITEMS) {
      work = 0;
      yield;
    }
    const lease = local.get(id, null);
    if (lease === null) continue; // it ended during an earlier slice
    const isOnPage = total >= start && leases.length < limit;
    const paths = isOnPage || text !== "" ? local.keysOf(id) : [];
    const keys = paths.filter(({ length }) => length <= KEY_UNITS_MAX).map(clientKey);
    work += paths.length;
    const { ttl, owner } = lease;
    const matchingKey = keys.find((key) => pattern.test(key));
    if (matchingKey === undefined && !pattern.test(id) && !pattern.test(owner ?? "")) continue;
    total++;
    if (!isOnPage) continue;
    const remaining = local.remainingSeconds(lease);
    leases.push({ id, owner, ttl, remaining, keyCount: paths.length, firstKey: matchingKey ?? keys[0] });
  }
  return { total, leases };
}
