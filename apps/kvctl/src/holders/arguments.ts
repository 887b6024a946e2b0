// Parses the arguments that `lock` and `register` share.

import { posix } from "node:path";
import type { Call } from "../cli/command.ts";
import { argumentError } from "../errors/kvctl-error.ts";
import { splitInvocation } from "../process/invocation.ts";
import type { Argv } from "../process/trampoline.ts";

/** One day. It keeps every delay that derives from the TTL within the range of a timer. */
const TTL_MAX_SECONDS = 86_400;

export interface HolderArguments {
  readonly key: string;
  /** The other arguments before `--`. */
  readonly rest: readonly string[];
  /** The program and its arguments, or null if there is no `--`. */
  readonly command: Argv | null;
  /** The TTL in seconds. */
  readonly ttl: number;
}

/** @throws {KvctlError} E_ARGUMENT or E_USAGE */
export function holderArguments(call: Call, defaultTtl: number): HolderArguments {
  const { words, command } = splitInvocation(call);
  const [key = "", ...rest] = words;
  // An unset shell variable must not turn into the root directory.
  if (posix.join("/", key) === "/") throw argumentError("key required");
  const ttl = call.flags.seconds("ttl") ?? defaultTtl;
  if (ttl < 1 || ttl > TTL_MAX_SECONDS) throw argumentError(`--ttl must be 1 to ${TTL_MAX_SECONDS} seconds`);
  return { key, rest, ttl, command };
}
