// Reports options that other calls accept but this call cannot honour. Types catch them only in an object literal.
// Unknown names pass unless they misspell a write's condition, lease or TTL, because programs keep their own fields in
// option objects.

import { ClientError } from "./errors.ts";

type Condition = "prevExist" | "prevValue" | "prevIndex";
type OptionName = Condition | "lease" | "ttl" | "timeoutMs" | "dir" | "refresh" | "waitIndex";

/** The conditions of a v2 write. */
export const CONDITIONS: readonly Condition[] = ["prevExist", "prevValue", "prevIndex"];
/** The options other than conditions that a call lacks if it takes only `signal`. */
export const LIMITS: readonly OptionName[] = ["lease", "ttl", "timeoutMs"];

const WRITE_OPTIONS: readonly OptionName[] = [...CONDITIONS, "lease", "ttl"];

const USE_CHECK = "use a transaction's check() with exists, value or modifiedIndex";
const HINTS: Record<OptionName, string> = {
  prevExist: USE_CHECK,
  prevValue: USE_CHECK,
  prevIndex: USE_CHECK,
  lease: "pass it to a write, a lock or a registration",
  ttl: "pass it to a write, or to a recipe without a lease",
  timeoutMs: "pass a signal, or set it on the client",
  dir: "use keys.mkdir",
  refresh: "use keys.refresh",
  waitIndex: "use from",
};

/** Variants that leave a write unconditional or a key permanent, such as `prevExists`, `prev_value` and `TTL`. */
const SPELLINGS = new Map<string, OptionName>([
  ...WRITE_OPTIONS.map((name) => [name.toLowerCase(), name] as const),
  ["prevexists", "prevExist"],
]);

const warned = new Set<string>();

/**
 * Rejects the options in `rejected`, without which the result would be wrong. Those in `unused` only log one warning
 * per call name, because a correct program may pass a lock's options on to other calls for their `signal`.
 *
 * @throws {ClientError} E_CONFIG
 */
export function checkOptions(
  call: string,
  options: object,
  rejected: readonly OptionName[] = [],
  unused: readonly OptionName[] = [],
): void {
  checkSpelling(call, options, rejected);
  for (const name of [...rejected, ...unused]) {
    const value: unknown = Reflect.get(options, name) ?? null;
    if (value === null || (value === false && name !== "prevExist")) continue;
    if ((name === "dir" || name === "refresh") && value !== true) continue; // The field is the program's own.
    const message = `${call} does not support ${name}; ${HINTS[name]}`;
    if (rejected.includes(name)) throw new ClientError("E_CONFIG", message);
    warnOnce(message);
  }
}

/** @throws {ClientError} E_CONFIG if a misspelling would drop one of `names` from a write */
export function checkSpelling(
  call: string,
  options: object,
  names: readonly OptionName[] = WRITE_OPTIONS,
): void {
  for (const given of Object.keys(options)) {
    const name = SPELLINGS.get(given.toLowerCase().replace(/[_-]/, ""));
    if (name === undefined || !names.includes(name) || (name === "ttl" && isSet(options, "lease"))) continue;
    if (Reflect.get(options, name) === undefined && isSet(options, given))
      throw new ClientError("E_CONFIG", `${call} does not support ${given}; did you mean ${name}?`);
  }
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
