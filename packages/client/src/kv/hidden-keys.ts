// Requests the names that start with `_` from a listing or a watch stream.

import { EtcdError } from "../errors.ts";

/**
 * Yields the response of `send(true)`. A 1.5 member rejects the parameter `hidden` before it sends anything, and then
 * gets `send(false)`. The client cannot ask first, because a request may fail over to another version.
 */
export async function* withHiddenKeys<T>(
  isWanted: boolean,
  send: (hidden: boolean) => AsyncGenerator<T, void, void>,
): AsyncGenerator<T, void, void> {
  try {
    yield* send(isWanted);
  } catch (error) {
    if (!(error instanceof EtcdError) || !/^unknown [a-z ]+ hidden$/.test(error.etcdCause)) throw error;
    yield* send(false);
  }
}
