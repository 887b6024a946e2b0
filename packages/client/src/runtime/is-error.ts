// Error checks that work across realms. Under Jest, errors from Node.js core modules fail `instanceof Error`.

export function isError(value: unknown): value is Error {
  return value instanceof Error || Object.prototype.toString.call(value) === "[object Error]";
}

/** Returns the errors in an `AggregateError`, or an empty list for any other value. */
export function errorsIn(value: unknown): readonly unknown[] {
  return isError(value) && "errors" in value && Array.isArray(value.errors) ? value.errors : [];
}
