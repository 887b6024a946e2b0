// Replaces the global timers and random UUIDs that the client and the HTTP handlers use outside their `Clock`.

import { scheduler } from "@kv/http/internal/runtime";
import type { World } from "./world.ts";

/** Binds the globals to a world, and returns a function that restores them. Sliced work pauses for `sliceMs`. */
export function virtualizeGlobals(world: World, sliceMs = 0): () => void {
  const random = world.random("globals");
  const restores = [
    override(performance, "now", () => world.nowMs),
    override(globalThis, "setImmediate", (callback: (value: unknown) => void, value: unknown) =>
      world.after(0, () => callback(value)),
    ),
    override(scheduler, "defer", (task: () => void) => world.after(sliceMs, task)),
    override(AbortSignal, "timeout", (delayMs: number) => {
      const controller = new AbortController();
      world.after(delayMs, () => controller.abort(new DOMException("timed out", "TimeoutError")));
      return controller.signal;
    }),
    override(crypto, "getRandomValues", (bytes: Uint8Array) => {
      bytes.set(bytes.map(() => random.below(256)));
      return bytes;
    }),
  ];
  return () => {
    for (const restore of restores) restore();
  };
}

function override<T extends object>(target: T, name: keyof T, replacement: unknown): () => void {
  const original = target[name];
  Reflect.set(target, name, replacement);
  return () => void Reflect.set(target, name, original);
}
