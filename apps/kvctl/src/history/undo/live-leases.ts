// Finds out which leases still exist. A deleted key returns only with a lease that is alive.

import { isBlocked, isRetryable } from "@kv/client/internal";
import type { Session } from "../../connection/session.ts";
import { forEachConcurrently } from "../../dump/bulk.ts";
import { nullOnFailure } from "../../errors/format-error.ts";
import { v3LeaseId } from "../../tree/v3-lease-id.ts";

/** For more leases than this, root reads the list of all leases. */
const CONCURRENCY = 32;

/** The gRPC statuses with which the v3 API denies a guest or a user access to a lease that exists. */
const DENIALS = new Set([3, 7]);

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

/** Returns those of the leases that are alive, including those of other users, which /kv/ reports as missing. */
export async function liveLeasesOfAnyOwner(
  { client, signal }: Pick<Session, "client" | "signal">,
  ids: Iterable<string>,
): Promise<string[]> {
  const alive: string[] = [];
  await forEachConcurrently([...ids], CONCURRENCY, async (id) => {
    const options = { json: { ID: v3LeaseId(id) }, accept: [400, 403], signal };
    const response = await client.request("POST", "/v3/lease/timetolive", options).catch((error: unknown) => {
      if (isRetryable(error) && !isBlocked(error)) throw error;
      return nullOnFailure(error); // a proxy may block the v3 API
    });
    const { code = 0, grantedTTL }: { code?: number; grantedTTL?: string } = Object(response);
    if (DENIALS.has(code) || grantedTTL !== undefined) alive.push(id);
  });
  return alive;
}
