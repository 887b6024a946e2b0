// Reads the Server-Sent Events of `GET /kv/watch`. `EventSource` cannot send an Authorization header.

import { encodeKey } from "../keys/path.ts";
import { ApiError, request } from "../session/api.ts";
import { fromWire } from "../session/wire.ts";
import { linesOf } from "./lines.ts";
import type { KeyEvent } from "./messages.ts";

/** A message of the stream. The server has sent every change up to `index`, or after a gap, has lost some. */
export type WatchMessage =
  | { readonly type: "changes"; readonly index: number; readonly events: readonly KeyEvent[] }
  | { readonly type: "progress"; readonly index: number }
  | { readonly type: "gap"; readonly from: number; readonly index: number };

/** The server ended a stream with a `closed` event. */
export class StreamClosedError extends ApiError {
  readonly reason: string;

  constructor(reason: string) {
    const message =
      reason === "no-leader" ? "The member has no leader." : `The server closed the stream (${reason}).`;
    super(reason === "unauthorized" ? 401 : 503, 0, message);
    this.reason = reason;
  }
}

/**
 * Yields the changes of `keys` from index `from`.
 *
 * @throws {ApiError} also when the stream ends.
 */
export async function* watch(
  keys: readonly string[],
  options: { readonly from: number; readonly recursive: boolean; readonly signal: AbortSignal },
): AsyncGenerator<WatchMessage> {
  const { from, recursive, signal } = options;
  const query = keys.map((key) => `key=${encodeKey(key)}/`).join("&");
  const { body } = await request(`/kv/watch?${query}&recursive=${recursive}&from=${from}`, { signal });
  let type = "";
  for await (const lines of body === null ? [] : linesOf(body)) {
    for (const line of lines) {
      if (line.startsWith("event: ")) type = line.slice("event: ".length);
      const message = line.startsWith("data: ") ? decode(type, line.slice("data: ".length)) : null;
      if (message !== null) yield message;
    }
  }
  throw new ApiError(0, 0, "The response was interrupted.");
}

/** Returns null for an event type that a later release adds. */
function decode(type: string, data: string): WatchMessage | null {
  if (type === "closed") throw new StreamClosedError(JSON.parse(data).reason);
  if (type === "progress") return { type, index: JSON.parse(data).index };
  if (type === "gap") {
    const { from, through }: { from: number; through: number } = JSON.parse(data);
    return { type, from, index: through };
  }
  if (type !== "changes") return null;
  const { index, events }: { index: number; events: KeyEvent[] } = JSON.parse(data);
  return { type, index, events: events.map((event) => ({ ...event, node: fromWire(event.node) })) };
}
