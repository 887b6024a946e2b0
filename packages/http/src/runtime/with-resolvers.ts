// A local `Promise.withResolvers`, which Node.js 20 lacks. A library must not patch the global.

/** Returns a pending promise and the functions that settle it. */
export function withResolvers<T>(): PromiseWithResolvers<T> {
  let resolve!: PromiseWithResolvers<T>["resolve"];
  let reject!: PromiseWithResolvers<T>["reject"];
  // The executor runs synchronously, so both are assigned below.
  const promise = new Promise<T>((onValue, onError) => {
    resolve = onValue;
    reject = onError;
  });
  return { promise, resolve, reject };
}
