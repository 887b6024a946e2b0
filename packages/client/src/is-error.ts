// Errors of whatever context: to code that runs under Jest, those of Node's own modules are no `Error`.

export function isError(value: unknown): value is Error {
  return value instanceof Error || Object.prototype.toString.call(value) === "[object Error]";
}

/** What an `AggregateError` holds; nothing for anything else. */
export function errorsIn(value: unknown): readonly unknown[] {
  return isError(value) && "errors" in value && Array.isArray(value.errors) ? value.errors : [];
}
