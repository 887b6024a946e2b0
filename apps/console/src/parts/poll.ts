// Repeats a read while its page is visible, for state that changes without watch events.

import { KvError } from "@kv/client";
import { useSignal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import { requestJson } from "../session/api.ts";

const INTERVAL_MS = 2_000;
/** A slow read, such as one of a million keys, is followed by a pause this many times as long. */
const PAUSE_FACTOR = 10;
const PAUSE_MAX_MS = 15_000;

/** The state of a polled route. */
export interface Polled<T> {
  /** The last response, which may be for the previous path. Null before the first one, and after an error. */
  readonly data: T | null;
  readonly error: KvError | null;
  /** When the response arrived, as a `performance.now()` timestamp. */
  readonly atMs: number;
  /** Reads again immediately. */
  readonly reload: () => void;
}

/** Polls a JSON route. */
export function usePoll<T>(path: string): Polled<T> {
  const state = useSignal<Omit<Polled<T>, "reload">>({ data: null, error: null, atMs: 0 });
  const reloads = useSignal(0);
  useEffect(() => {
    const polling = new AbortController();
    const { signal } = polling;
    let timer: ReturnType<typeof setTimeout> | undefined;
    const poll = async (): Promise<void> => {
      if (document.hidden) {
        document.addEventListener("visibilitychange", () => void poll(), { once: true, signal });
        return;
      }
      const startMs = performance.now();
      try {
        const data = await requestJson<T>(path, { signal });
        signal.throwIfAborted();
        state.value = { data, error: null, atMs: performance.now() };
      } catch (error) {
        if (signal.aborted) return;
        if (!(error instanceof KvError)) throw error;
        state.value = { data: null, error, atMs: performance.now() };
      }
      const pauseMs = Math.min(PAUSE_MAX_MS, (performance.now() - startMs) * PAUSE_FACTOR);
      timer = setTimeout(() => void poll(), Math.max(INTERVAL_MS, pauseMs));
    };
    void poll();
    return () => {
      clearTimeout(timer);
      polling.abort();
    };
  }, [path, reloads.value]);
  return { ...state.value, reload: () => void reloads.value++ };
}
