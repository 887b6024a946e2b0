// Node.js 20 warns about a leak if an AbortSignal has more than 10 listeners. Later versions have no limit.

/** Removes the listener limit from a signal that every request in flight listens to. */
export function removeListenerLimit(signal: AbortSignal | undefined): void {
  if (signal === undefined) return;
  try {
    globalThis.process?.getBuiltinModule?.("node:events").setMaxListeners(0, signal);
  } catch (error) {
    // Node.js rejects signals of other implementations, such as jsdom's, which have no limit.
    if (Reflect.get(Object(error), "code") !== "ERR_INVALID_ARG_TYPE") throw error;
  }
}
