// The outcome of a command, kept as JSON text so that it can be stored in snapshots and returned to a retry.

import type { Waiter } from "../node/waiter.ts";
import { parseJson, toJson } from "./json.ts";

/** `{"result":…}`, `{}` for an undefined result, or `{"error":"…"}`. */
export type Outcome = string;

const MAX_MESSAGE_LENGTH = 1_000;

/** The state machine's `apply` threw an exception with this message, or returned a value that is not JSON. */
export class CommandError extends Error {
  override readonly name: string = "CommandError";
  readonly code = "E_COMMAND" as const;
}

/** Runs a command and captures its result or exception. Hot path. */
export function outcomeOf(execute: () => unknown): Outcome {
  let result: unknown;
  try {
    result = execute();
  } catch (error) {
    return failure(messageOf(error));
  }
  try {
    return result === undefined ? "{}" : `{"result":${toJson(result)}}`;
  } catch (error) {
    return failure(`the command was applied, but its result is invalid: ${messageOf(error)}`);
  }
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
  const { result, error } = parseJson<{ readonly result: Result; readonly error?: string }>(outcome);
  if (error === undefined) caller.resolve(result);
  else caller.reject(new CommandError(error));
}

/** Returns the message of anything that was thrown. */
export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

function failure(message: string): Outcome {
  return JSON.stringify({ error: message.slice(0, MAX_MESSAGE_LENGTH) });
}
