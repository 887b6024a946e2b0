// Argument parsing shared by the key commands.

import { argumentError } from "../errors/kvctl-error.ts";
import type { Flag } from "../flags/flags.ts";
import { readValue } from "../io/stdin.ts";
import { isTerminal } from "../io/terminal.ts";
import type { Call } from "./command.ts";

const STDIN = 0;

export const TTL_FLAG: Flag = {
  name: "ttl",
  kind: "duration",
  help: "time to live, such as 30 (seconds) or 5m; 0 or less means no expiry",
};

/** Returns the key argument. Throws E_ARGUMENT if it is missing. */
export function keyArgument({ words }: Call): string {
  const [key] = words;
  if (key === undefined) throw argumentError("key required");
  return key;
}

/** Returns the owner of leases from --user. etcdctl 3 takes credentials there, which must not reach a URL or a log. */
export function ownerFlag({ flags }: Call): string | undefined {
  const user = flags.text("user");
  if (user === undefined || (/^[^:/]+$/.test(user) && user.isWellFormed())) return user;
  throw argumentError(
    "--user takes the name of the leases' owner; pass your own credentials with --username",
  );
}

/** Returns the second argument, or reads stdin if there is none. */
export async function valueArgument({ words, credentials, printer }: Call): Promise<string | Uint8Array> {
  if (words[1] !== undefined) return words[1];
  await credentials();
  // This usually results from an empty shell variable, and kvctl would appear to hang.
  if (isTerminal(STDIN)) printer.hint("reading the value from the terminal; press Ctrl-D to finish");
  return readValue();
}

/** Returns the TTL in seconds, or undefined for no TTL. */
export function ttlFlag({ flags }: Call): number | undefined {
  return positive(flags.seconds("ttl"));
}

/** Returns the compare conditions. As in etcdctl, an empty value or index 0 means no condition. */
export function compareFlags(
  { flags }: Call,
  names: { readonly value: string; readonly index: string },
): { prevValue: string | undefined; prevIndex: number | undefined } {
  const prevValue = flags.text(names.value);
  return {
    prevValue: prevValue === "" ? undefined : prevValue,
    prevIndex: positive(flags.integer(names.index)),
  };
}

function positive(value: number | undefined): number | undefined {
  return value !== undefined && value > 0 ? value : undefined;
}
