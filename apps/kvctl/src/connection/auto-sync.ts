// The endpoints of a watch that outlives its servers. Members are replaced one after the other, and in the end none is left
// of those that it began with: then there is nobody to ask for the others, so they are asked for in time.

import { ClientError, EtcdError } from "@kv/client";
import type { Client } from "@kv/client";
import { usableFromHere } from "./advertised.ts";

/** Less than it takes to put another machine in the place of one. */
const INTERVAL_MS = 5 * 60_000;

/** Has the client learn now and then which members there are, until the returned function is called. */
export function renewEndpoints(client: Client): () => void {
  const timer = setInterval(() => void learnMembers(client), INTERVAL_MS);
  timer.unref();
  return () => clearInterval(timer);
}

/** Nothing changes while they advertise something that cannot be used from here. */
async function learnMembers(client: Client): Promise<void> {
  try {
    const advertised = (await client.members.list()).flatMap(({ clientURLs }) => clientURLs);
    if (usableFromHere(advertised, client.endpoints) === advertised) await client.sync();
  } catch (error) {
    // Nobody answers at this moment. The watch goes on as it is, and the next time may do better.
    if (!(error instanceof ClientError || error instanceof EtcdError)) throw error;
  }
}
