// The outcome of a command, kept as JSON text so that it can be stored in snapshots and returned to a retry.

import { messageOf } from "@kv/shared/error-message";
import { RaftError } from "../errors.ts";
import type { Waiter } from "../node/waiter.ts";
import { parseJson, toJson } from "./json.ts";

/**
 * `{"result":…}`, `{}` for an undefined result, `BUSY`, `REUSED`, or `{"error":"…"}`. An error can also have
 * `"isApplied":true` or, from format 3, `"details":{"code":…,"data":…}`.
 */
export type Outcome = string;

/** The command was not applied, because the table of request IDs is full. */
export const BUSY: Outcome = '{"busy":true}';
/** The command was not applied, because its request ID belongs to another command. */
export const REUSED: Outcome = '{"reused":true}';

const MAX_MESSAGE_LENGTH = 1_000;
const DEFAULT_CODE = "E_COMMAND";
/** It cannot occur in a message, whose quotes are escaped. */
const DETAILS = ',"details":';
/** Identifies a `CommandError` even if the program contains two copies of this package. */
const BRAND = Symbol.for("@kv/raft.CommandError");

/** Options for a `CommandError`. `cause` stays on the member that threw it. */
export interface CommandErrorOptions extends ErrorOptions {
  /** Default "E_COMMAND". */
  readonly code?: string;
  /** A JSON value. Like a result, it must be the same on every member. */
  readonly data?: unknown;
}

/**
 * Throw it from `apply` to reject a command. `propose` rejects with a `CommandError` that has the same message, code
 * and data, and also with one if the result is not JSON.
 */
export class CommandError extends Error {
  override readonly name: string = "CommandError";
  readonly code: string;
  declare readonly data?: unknown;
  /** True if the command was not rejected: it took effect, but its result is not JSON. Do not repeat it. */
  declare readonly isApplied?: true;

  static {
    Object.defineProperty(this.prototype, BRAND, { value: true });
  }

  constructor(message?: string, options: CommandErrorOptions = {}) {
    super(message, options);
    this.code = options.code ?? DEFAULT_CODE;
    if (options.data !== undefined) this.data = options.data;
  }
}

/** How to treat an exception from `apply`. */
export interface FailurePolicy {
  readonly isStrict: boolean;
  /** Whether a rejection keeps its code and data. Members of 1.5 would not count their size. */
  readonly hasDetails: boolean;
  readonly onError: (error: unknown) => void;
}

/** Runs a command and captures its result or rejection. In strict mode, rethrows other exceptions. */
export function outcomeOf(execute: () => unknown, { isStrict, hasDetails, onError }: FailurePolicy): Outcome {
  let result: unknown;
  try {
    result = execute();
    if (isThenable(result)) {
      result.then(undefined, onError);
      throw new RaftError("E_CONFIG", "apply returned a promise, but must be synchronous");
    }
  } catch (error) {
    if (isCommandError(error)) return hasDetails ? rejection(error, onError) : failure(messageOf(error));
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

// The class of 1.5 has only the code.
function isCommandError(error: unknown): error is CommandError {
  return BRAND in Object(error) || Reflect.get(Object(error), "code") === DEFAULT_CODE;
}

function rejection(error: CommandError, onError: FailurePolicy["onError"]): Outcome {
  const { code, data } = error;
  const plain = failure(messageOf(error));
  if (code === DEFAULT_CODE && data === undefined) return plain;
  try {
    return `${plain.slice(0, -1)}${DETAILS}${toJson({ code, data })}}`;
  } catch (cause) {
    const message = `the command was rejected, but its error is invalid: ${messageOf(cause)}`;
    onError(new RaftError("E_CONFIG", message, { cause: error }));
    return failure(message);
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

/** Returns the part of an outcome that must be the same on every member. */
export function withoutMessage(outcome: Outcome): string {
  if (!isFailure(outcome)) return outcome;
  const start = outcome.indexOf(DETAILS);
  return start < 0 ? "" : outcome.slice(start);
}

/** Returns the size to account for an outcome. It is the same on every member. */
export function lengthOf(outcome: Outcome): number {
  return isFailure(outcome) ? MAX_MESSAGE_LENGTH + withoutMessage(outcome).length : outcome.length;
}

/** Resolves or rejects a caller's promise with an outcome. */
export function settle<Result>(caller: Waiter<Result>, outcome: Outcome): void {
  const { result, error, details, isApplied } = parseJson<{
    readonly result: Result;
    readonly error?: string;
    readonly details?: CommandErrorOptions;
    readonly isApplied?: true;
  }>(outcome);
  if (outcome === BUSY)
    caller.reject(new RaftError("E_BUSY", "too many request IDs are within the retry window"));
  else if (outcome === REUSED)
    caller.reject(new RaftError("E_REQUEST_ID_REUSED", "the request ID was used for another command"));
  else if (error === undefined) caller.resolve(result);
  else caller.reject(Object.assign(new CommandError(error, details), isApplied && { isApplied }));
}

function failure(message: string, isApplied?: true): Outcome {
  return JSON.stringify({ error: message.slice(0, MAX_MESSAGE_LENGTH), isApplied });
}
