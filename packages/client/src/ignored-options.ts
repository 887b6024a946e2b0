// Reports options that other calls accept but this call cannot honour. Types catch them only in an object literal.
// Unknown names pass, because programs keep their own fields in option objects.

import { ClientError } from "./errors.ts";

type Condition = "prevExist" | "prevValue" | "prevIndex";
type OptionName = Condition | "lease" | "ttl" | "timeoutMs" | "dir" | "refresh" | "waitIndex";

/** The conditions of a v2 write. */
export const CONDITIONS: readonly Condition[] = ["prevExist", "prevValue", "prevIndex"];
/** The options other than conditions that a call lacks if it takes only `signal`. */
export const LIMITS: readonly OptionName[] = ["lease", "ttl", "timeoutMs"];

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
  rejected: readonly OptionName[],
  unused: readonly OptionName[] = [],
): void {
  for (const name of [...rejected, ...unused]) {
    const value: unknown = Reflect.get(options, name) ?? null;
    if (value === null || (value === false && name !== "prevExist")) continue;
    const message = `${call} does not support ${name}; ${HINTS[name]}`;
    if (rejected.includes(name)) throw new ClientError("E_CONFIG", message);
    // oxlint-disable-next-line no-console -- the client has no logger
    if (!warned.has(message)) console.warn(message);
    warned.add(message);
  }
}
