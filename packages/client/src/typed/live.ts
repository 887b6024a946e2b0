// Keeps a validated value current. A Cache tracks the stored text, and this file validates each change in order.

import type { ClientError } from "../errors.ts";
import type { Cache } from "../recipes/cache.ts";

/** Options for {@link TypedKey.live} and {@link TypedDirectory.live}. */
export interface LiveOptions<T> {
  /** Called after each later change of the value. */
  readonly onChange?: ((value: T) => void) | undefined;
  /**
   * Called with E_INVALID_VALUE for each invalid value, and with the reason if updates stop permanently, for
   * example after a password change. Default: `console.error`.
   */
  readonly onError?: ((error: unknown) => void) | undefined;
  /** Cancels the initial read. */
  readonly signal?: AbortSignal | undefined;
}

/** A validated value that follows the server until it is closed. */
export interface Live<T> extends AsyncDisposable {
  /** The latest valid value. It stays available during an outage and after `close`. */
  readonly value: T;
  /** A signal that aborts when updates stop, because of `close` or a permanent error. */
  readonly stopped: AbortSignal;
  /** Stops the updates. Idempotent. */
  close(): Promise<void>;
}

/** The validated form of a cache's files. */
export interface LiveState<T> {
  readonly value: T;
  /** Applies a file's new text, or null for a deletion. Returns the error if it keeps its previous value. */
  apply(key: string, text: string | null): Promise<ClientError | "changed" | "unchanged">;
}

/** Starts a {@link Live}, which owns `cache`. `load` builds the state from the cache's current files. */
export async function startLive<T>(
  { cache, closed }: { readonly cache: Cache; readonly closed: AbortSignal },
  load: (files: Cache["files"], report: (error: unknown) => void) => Promise<LiveState<T>>,
  { onChange, onError = logError }: LiveOptions<T>,
): Promise<Live<T>> {
  let isClosed = false;
  const close = (): Promise<void> => {
    isClosed = true;
    return cache.close();
  };
  // Listeners run in microtasks, so that one that throws does not stop the updates.
  const notify = (listener: () => void): void => {
    if (!isClosed && !closed.aborted) queueMicrotask(listener);
  };
  const report = (error: unknown): void => notify(() => onError(error));

  const loaded = load(new Map(cache.files), report);
  // A schema can be asynchronous, so each change waits for the previous one.
  let applied: Promise<LiveState<T> | null> = loaded.catch(() => null);
  cache.onChange(({ key, file }) => {
    applied = applied.then(async (state) => {
      if (state === null || isClosed) return null;
      const outcome = await state.apply(key, file?.value ?? null);
      const { value } = state;
      if (outcome === "changed") notify(() => onChange?.(value));
      else if (outcome !== "unchanged") report(outcome);
      return state;
    });
  });
  if (cache.stopped.aborted) report(cache.stopped.reason);
  cache.stopped.addEventListener("abort", () => report(cache.stopped.reason));
  try {
    const state = await loaded;
    return {
      get value() {
        return state.value;
      },
      stopped: cache.stopped,
      close,
      [Symbol.asyncDispose]: close,
    };
  } catch (error) {
    await close();
    throw error;
  }
}

function logError(error: unknown): void {
  // oxlint-disable-next-line no-console -- otherwise a rejected configuration change would go unnoticed
  console.error(String(error));
}
