// Detects a disconnect that is queued after a large request body. The socket stays paused until the handler
// reads the body, so the FIN is not seen and the abort signal has not fired. The client may have retried
// since, and executing the old write could overwrite the newer one.

import { HttpBodyError } from "@kv/rafthttp/http";
import { socketsRead } from "./bind.ts";

/**
 * Resolves with `body` after pending socket events have been processed.
 *
 * @throws {HttpBodyError} with code `aborted` if the client has disconnected by then.
 */
export async function rejectIfDisconnected<T>(body: T | Promise<T>, isCancelled: () => boolean): Promise<T> {
  const whole = await body;
  await socketsRead();
  if (isCancelled()) throw new HttpBodyError("aborted", "client went away while its body waited");
  return whole;
}

/** Like {@link rejectIfDisconnected}, for a streamed body. It throws after the last chunk. */
export async function* failIfDisconnected(
  chunks: AsyncIterable<Uint8Array>,
  isCancelled: () => boolean,
): AsyncGenerator<Uint8Array> {
  yield* chunks;
  await rejectIfDisconnected(null, isCancelled);
}
