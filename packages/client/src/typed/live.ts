// Keeps a validated value current. A Cache tracks the stored text, and this file validates each update in order.

import type { Client } from "../client.ts";
import { abortable, systemClock } from "../runtime/clock.ts";
import { linkSignals } from "../runtime/link-signals.ts";
import { Cache } from "../recipes/cache.ts";
import type { CacheOptions, CacheUpdate } from "../recipes/cache.ts";
import { CopyBudget } from "./copy-budget.ts";

/** Options for {@link TypedKey.live} and {@link TypedDirectory.live}. */
export interface LiveOptions<T> extends CacheOptions {
  /**
   * Called after each later change of the value, once per transaction. A directory passes a new `Map`. During a burst
   * of writes among more than 1,000 keys, consecutive calls may share one copy of the latest state. To avoid the
   * copies, use {@link LiveDirectoryOptions.onDelta}.
   */
  readonly onChange?: ((value: T) => void) | undefined;
  /**
   * Called with E_INVALID_VALUE for each invalid value, and with the reason if updates stop permanently, for
   * example after a password change. Default: `console.error`.
   */
  readonly onError?: ((error: unknown) => void) | undefined;
}

/** A change of one file in a live directory. */
export type LiveChange<T> =
  | { readonly type: "value"; readonly key: string; readonly value: T }
  | { readonly type: "deleted"; readonly key: string };

/** Options for {@link TypedDirectory.live}. */
export interface LiveDirectoryOptions<T> extends LiveOptions<ReadonlyMap<string, T>> {
  /** Called with the net changes of each later transaction. Its cost does not depend on the directory's size. */
  readonly onDelta?: ((changes: readonly LiveChange<T>[]) => void) | undefined;
}

/** A validated value that follows the server until it is closed. */
export interface Live<T> extends AsyncDisposable {
  /** The latest valid value. It stays available during an outage and after `close`. */
  readonly value: T;
  /** See {@link Cache.connected}. */
  readonly connected: boolean;
  /** A signal that aborts when updates stop, because of `close` or a permanent error. */
  readonly stopped: AbortSignal;
  /**
   * Like {@link Cache.atLeast}. If the value at that index is invalid, it resolves with the last valid one in place.
   *
   * @throws signal.reason, or the reason why the updates stopped
   */
  atLeast(etcdIndex: number, options?: { readonly signal?: AbortSignal | undefined }): Promise<void>;
  /** Stops the updates. Idempotent. */
  close(): Promise<void>;
}

/** The validated form of a cache's files. */
export interface LiveState<T> {
  readonly value: T;
  /** Returns the value for `onChange`, which later updates do not modify. */
  snapshot(): T;
  /** Returns the number of entries that `snapshot` copies, if it copies any. */
  snapshotSize?(): number;
  /** Validates an update and then applies it in one step. Returns whether the value changed. Never rejects. */
  apply(update: CacheUpdate): Promise<boolean>;
}

/** What a {@link LiveState} needs of its view. */
export interface LiveContext {
  /** Calls a listener in a microtask, so that one that throws does not stop the updates. Does nothing after `close`. */
  readonly notify: <A>(listener: (argument: A) => void, argument: A) => void;
  /** Passes an error to `onError`. */
  readonly report: (error: unknown) => void;
  /** Aborts when the view closes, or when its start is cancelled. */
  readonly signal: AbortSignal;
}

/** Starts a {@link Live}. `load` builds the state from the first update. */
export async function startLive<T>(
  client: Client,
  { key, isSingleKey }: { readonly key: string; readonly isSingleKey: boolean },
  load: (first: CacheUpdate, context: LiveContext) => Promise<LiveState<T>>,
  { onChange, onError = logError, ...options }: LiveOptions<T>,
): Promise<Live<T>> {
  const closed = new AbortController();
  const { signal } = closed;
  const notify: LiveContext["notify"] = (listener, argument) => {
    if (!signal.aborted && !client.closed.aborted) queueMicrotask(() => listener(argument));
  };
  const report = (error: unknown): void => notify(onError, error);

  let copies: CopyBudget | undefined;
  const notifyChange = (listener: (value: T) => void, state: LiveState<T>): void => {
    // The budget is one of CPU time, so it ignores a custom clock.
    copies ??= new CopyBudget(systemClock, (changeCount) => {
      const value = state.snapshot();
      for (let i = 0; i < changeCount; i++) notify(listener, value);
    });
    copies.changed(state.snapshotSize?.() ?? 0);
  };

  const loaded = Promise.withResolvers<LiveState<T>>();
  // A schema can be asynchronous, so each update waits for the previous one.
  let applied: Promise<LiveState<T> | null> | null = null;
  const onUpdate = (update: CacheUpdate): void => {
    if (applied === null) {
      load(update, { notify, report, signal }).then(loaded.resolve, loaded.reject);
      applied = loaded.promise.catch(() => null);
      return;
    }
    applied = applied.then(async (state) => {
      if (state === null || signal.aborted) return null;
      if ((await state.apply(update)) && onChange !== undefined) notifyChange(onChange, state);
      return state;
    });
  };
  const cache = await Cache.openObserved(client, key, options, { isSingleKey, onUpdate });
  const close = (): Promise<void> => {
    copies?.flush();
    closed.abort(new DOMException("the live value is closed", "AbortError"));
    return cache.close();
  };
  if (cache.stopped.aborted) report(cache.stopped.reason);
  cache.stopped.addEventListener("abort", () => report(cache.stopped.reason));
  const unlink = linkSignals(closed, options.signal);
  try {
    const state = await loaded.promise;
    signal.throwIfAborted();
    return {
      get value() {
        return state.value;
      },
      get connected() {
        return cache.connected;
      },
      stopped: cache.stopped,
      async atLeast(etcdIndex, waitOptions = {}) {
        await cache.atLeast(etcdIndex, waitOptions);
        await abortable(
          Promise.resolve(applied).then(() => undefined),
          waitOptions.signal,
        );
        // Closing drops the updates that are not yet validated.
        signal.throwIfAborted();
        client.closed.throwIfAborted();
      },
      close,
      [Symbol.asyncDispose]: close,
    };
  } catch (error) {
    await close();
    throw error;
  } finally {
    unlink();
  }
}

function logError(error: unknown): void {
  // oxlint-disable-next-line no-console -- otherwise a rejected configuration change would go unnoticed
  console.error(String(error));
}
