// The outcome of a command, kept as JSON text so that it can be stored in snapshots and returned to a retry.

import { messageOf } from "@kv/shared/error-message";
import { RaftError } from "../errors.ts";
import type { Waiter } from "../node/waiter.ts";
import { parseJson, toJson } from "./json.ts";

/** `{"result":…}`, `{}` for an undefined result, `{"error":"…"}` with an optional `"isApplied":true`, or `BUSY`. */
export type Outcome = string;

/** The command was not applied, because the table of request IDs is full. */
export const BUSY: Outcome = '{"busy":true}';

const MAX_MESSAGE_LENGTH = 1_000;

/**
 * Throw it from `apply` to reject a command. `propose` rejects with a `CommandError` that has the same message, and
 * also with one if the result is not JSON or, without `strict`, if `apply` threw another exception.
 */
export class CommandError extends Error {
  override readonly name: string = "CommandError";
  readonly code = "E_COMMAND" as const;
  /** True if the command was not rejected: it took effect, but its result is not JSON. Do not repeat it. */
  declare readonly isApplied?: true;
}

/** How to treat an unexpected exception from `apply`. */
export interface FailurePolicy {
  readonly isStrict: boolean;
  readonly onError: (error: unknown) => void;
}

/** Runs a command and captures its result or rejection. In strict mode, rethrows other exceptions. */
export function outcomeOf(execute: () => unknown, { isStrict, onError }: FailurePolicy): Outcome {
  let result: unknown;
  try {
    result = execute();
    if (isThenable(result)) {
      result.then(undefined, onError);
      throw new RaftError("E_CONFIG", "apply returned a promise, but must be synchronous");
    }
  } catch (error) {
    // Avoid `instanceof`, because the program may contain two copies of this package.
    if (Reflect.get(Object(error), "code") === "E_COMMAND") return failure(messageOf(error));
    onError(error);
    if (isStrict) throw error;
    return failure(messageOf(error));
  }
  try {
    return result === undefined ? "{}" : `{"result":${toJson(result)}}`;
  } catch (cause) {
    const message = `the command was applied, but its result is invalid: ${messageOf(cause)}`;
    onError(new RaftError("E_CONFIG", message, { cause }));
    return failure(message, true);
  }
}

// A JSON result may have a property named "then".
function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof value === "object" && value !== null && "then" in value && typeof value.then === "function";
}

/** Whether the command failed. Error messages can differ between members that run different Node.js versions. */
export function isFailure(outcome: Outcome): boolean {
  return outcome.startsWith('{"error"');
}

/** Returns the size to account for an outcome. It is the same on every member. */
export function lengthOf(outcome: Outcome): number {
  return isFailure(outcome) ? MAX_MESSAGE_LENGTH : outcome.length;
}

/** Resolves or rejects a caller's promise with an outcome. */
export function settle<Result>(caller: Waiter<Result>, outcome: Outcome): void {
  const { result, error, isApplied } = parseJson<{
    readonly result: Result;
    readonly error?: string;
    readonly isApplied?: true;
  }>(outcome);
  if (outcome === BUSY)
    caller.reject(new RaftError("E_BUSY", "too many request IDs are within the retry window"));
  else if (error === undefined) caller.resolve(result);
  else caller.reject(Object.assign(new CommandError(error), isApplied && { isApplied }));
}

function failure(message: string, isApplied?: true): Outcome {
  return JSON.stringify({ error: message.slice(0, MAX_MESSAGE_LENGTH), isApplied });
}
