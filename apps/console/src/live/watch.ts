// Reads the Server-Sent Events of `GET /kv/watch`. `EventSource` cannot send an Authorization header.

import { encodeKey } from "../keys/path.ts";
import { request } from "../session/api.ts";
import { fromWire } from "../session/wire.ts";
import { linesOf } from "./lines.ts";
import type { KeyEvent } from "./messages.ts";

/** A message of the stream. The server has sent every change up to `index`. */
export type WatchMessage =
  | { readonly type: "changes"; readonly index: number; readonly events: readonly KeyEvent[] }
  | { readonly type: "progress"; readonly index: number }
  | { readonly type: "gap" };

/**
 * Yields the changes under `directories` from index `from`, until the server closes the stream.
 *
 * @throws {ApiError}
 */
export async function* watch(
  directories: readonly string[],
  from: number,
  signal: AbortSignal,
): AsyncGenerator<WatchMessage> {
  const keys = directories.map((directory) => `key=${encodeKey(directory)}/`).join("&");
  const { body } = await request(`/kv/watch?${keys}&recursive=true&from=${from}`, { signal });
  if (body === null) return;
  let type = "";
  for await (const lines of linesOf(body)) {
    for (const line of lines) {
      if (line.startsWith("event: ")) type = line.slice("event: ".length);
      if (!line.startsWith("data: ")) continue;
      const { index, events }: { index: number; events: KeyEvent[] } = JSON.parse(
        line.slice("data: ".length),
      );
      if (type === "changes") yield { type, index, events: events.map(decodeEvent) };
      else if (type === "progress") yield { type, index };
      else if (type === "gap") yield { type };
    }
  }
}

function decodeEvent(event: KeyEvent): KeyEvent {
  return { ...event, node: fromWire(event.node) };
}
