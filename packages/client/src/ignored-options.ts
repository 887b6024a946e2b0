// Reports options that a call would ignore: a write rejects them, and other calls log a warning. Types catch them only
// in an object literal.

import { ClientError } from "./errors.ts";

/** The fields of `RequestOptions`. */
export const REQUEST_OPTIONS = ["signal", "timeoutMs"] as const;

/** The alternatives to options that only some calls take. */
const HINTS = {
  lease: "pass it to a write, a lock or a registration",
  ttl: "pass it to a write, or to a recipe without a lease",
  timeoutMs: "pass a signal, or set it on the client",
  waitIndex: "use from",
};

const warned = new Set<string>();

/**
 * Rejects every option of a write that is not in `known`, unless it is undefined. A misspelled condition would
 * otherwise make the write unconditional, and a misspelled TTL would make the key permanent.
 *
 * @throws {ClientError} E_CONFIG
 */
export function checkWriteOptions(call: string, options: object, known: readonly string[]): void {
  for (const name of Object.keys(options)) {
    if (known.includes(name) || Reflect.get(options, name) === undefined) continue;
    throw new ClientError("E_CONFIG", `${call} does not support ${name}; it takes ${known.join(", ")}`);
  }
}

/** Logs one warning per call name for each of the `unused` options that is set. */
export function warnOfUnusedOptions(
  call: string,
  options: object,
  unused: readonly (keyof typeof HINTS)[],
): void {
  for (const name of unused)
    if (isSet(options, name)) warnOnce(`${call} does not support ${name}; ${HINTS[name]}`);
}

/** Logs one warning for each option that `known` lacks. */
export function warnOfUnknownOptions(call: string, options: object, known: object): void {
  if (typeof options !== "object" || Array.isArray(options)) return; // plain JavaScript passed the default address
  for (const name of Object.keys(options))
    if (!Object.hasOwn(known, name) && isSet(options, name))
      warnOnce(`${call} ignores the unknown option ${name}`);
}

function isSet(options: object, name: string): boolean {
  return (Reflect.get(options, name) ?? null) !== null;
}

/** Logs a warning unless this process has already logged it. */
export function warnOnce(message: string): void {
  // oxlint-disable-next-line no-console -- the client has no logger
  if (!warned.has(message)) console.warn(message);
  warned.add(message);
}
