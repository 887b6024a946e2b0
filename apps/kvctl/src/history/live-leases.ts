// Finds out which leases still exist. A deleted key returns only with a lease that is alive.

import type { Session } from "../connection/session.ts";
import { forEachConcurrently } from "../dump/bulk.ts";

/** For more leases than this, root reads the list of all leases. */
const CONCURRENCY = 32;

/** Returns those of the leases that are alive, and that the user may attach keys to. */
export async function liveLeases(
  { client, signal }: Pick<Session, "client" | "signal">,
  ids: ReadonlySet<string>,
  isRoot: boolean,
): Promise<Set<string>> {
  const read = async (path: string, name: string): Promise<unknown> =>
    Reflect.get(Object(await client.request("GET", path, { accept: [401, 404], signal })), name);
  const all = isRoot && ids.size > CONCURRENCY ? await read("/kv/leases", "leases") : null;
  if (Array.isArray(all)) return new Set(all.map(({ id }) => String(id)).filter((id) => ids.has(id)));
  const alive = new Set<string>();
  await forEachConcurrently([...ids], CONCURRENCY, async (id) => {
    if ((await read(`/kv/leases/${id}`, "id")) === id) alive.add(id);
  });
  return alive;
}
