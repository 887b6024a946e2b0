// Node.js 20 warns about a leak if an AbortSignal has more than 10 listeners. Later versions have no limit.

/** Removes the listener limit from a signal that every request in flight listens to. */
export function removeListenerLimit(signal: AbortSignal | undefined): void {
  if (signal === undefined) return;
  try {
    globalThis.process?.getBuiltinModule?.("node:events").setMaxListeners(0, signal);
  } catch {
    // Edge runtimes throw from the members of `process`, and Node.js rejects jsdom's signals. Neither has a limit.
  }
}
