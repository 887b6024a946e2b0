// Refreshes the endpoints of a long-running watch. If all members are replaced one by one, none of the
// original endpoints remains to provide the new ones, so the client must sync periodically.

import { ClientError, EtcdError } from "@kv/client";
import type { Client } from "@kv/client";
import { usableFromHere } from "./usable-urls.ts";

/** Shorter than the time it takes to replace a machine. */
const INTERVAL_MS = 5 * 60_000;

/** Syncs the client's endpoints periodically until the returned function is called. */
export function startAutoSync(client: Client): () => void {
  const timer = setInterval(() => void syncMembers(client), INTERVAL_MS);
  timer.unref();
  return () => clearInterval(timer);
}

/** Syncs the endpoints, unless the members advertise URLs that are unusable from this host. */
async function syncMembers(client: Client): Promise<void> {
  try {
    const advertised = (await client.members.list()).flatMap(({ clientURLs }) => clientURLs);
    if (usableFromHere(advertised, client.endpoints) === advertised) await client.sync();
  } catch (error) {
    // If the sync fails, keep the current endpoints and try again at the next interval.
    if (!(error instanceof ClientError || error instanceof EtcdError)) throw error;
  }
}
