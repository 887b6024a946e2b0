// Checks values returned by application callbacks. A callback typed as `void` may return any value at run
// time.

/** Whether `value` is a thenable. */
export function isPromise<Result>(value: Result | Promise<Result>): value is Promise<Result> {
  return typeof value === "object" && value !== null && "then" in value;
}

/**
 * Checks that a storage method returned a promise. Without one, the node cannot know when the data is
 * durable.
 *
 * @throws {TypeError} if `value` is not a promise.
 */
export function assertPromise(name: string, value: Promise<void>): Promise<void> {
  if (isPromise(value)) return value;
  throw new TypeError(`${name} must return a promise that resolves when the data is durable`);
}
