// Reads the arguments and input files that several commands share.

import { readFileSync } from "node:fs";
import { KvctlError, argumentError } from "../errors/kvctl-error.ts";
import type { Flag } from "../flags/flags.ts";
import { readValue, standardInput } from "../io/stdin.ts";
import { isTerminal } from "../io/terminal.ts";
import { decodeText } from "../io/text-file.ts";
import type { Call } from "./command.ts";

const STDIN = 0;

export const TTL_FLAG: Flag = {
  name: "ttl",
  kind: "duration",
  help: "time to live, such as 30 (seconds) or 5m; 0 or less means no expiry",
};

export const READ_FLAGS: readonly Flag[] = [
  { name: "stale", kind: "boolean", help: "read one member's local state, which needs no quorum" },
  { name: "quorum", short: "q", kind: "boolean", help: "use a linearizable read (default)" },
];

/** Returns whether the command reads a member's local state. */
export function staleFlag({ flags }: Pick<Call, "flags">): boolean {
  if (flags.has("stale") && flags.has("quorum")) throw argumentError("--stale cannot be used with --quorum");
  return flags.has("stale");
}

/** Rejects an empty name in a directory whose contents the command deletes, as after an unset shell variable. */
export function checkSubtreeArgument({ flags }: Call, directory: string): void {
  const problem = `${JSON.stringify(directory)} has an empty name`;
  if (directory === "" || directory.includes("//")) throw argumentError(problem);
  if (directory.endsWith("/") && !flags.has("yes"))
    throw argumentError(`${problem} after its last slash; remove the slash, or pass --yes`);
}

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

/** Returns the TTL in seconds, null if the flag says that the key does not expire, or undefined without the flag. */
export function ttlFlag({ flags }: Call): number | null | undefined {
  const ttl = flags.seconds("ttl");
  return ttl === undefined || ttl > 0 ? ttl : null;
}

/**
 * Returns the compare conditions.
 *
 * @throws {KvctlError} E_ARGUMENT for an empty value or an index below 1, which the server takes for no condition
 */
export function compareFlags(
  { flags }: Call,
  names: { readonly value: string; readonly index: string },
): { prevValue: string | undefined; prevIndex: number | undefined } {
  const prevValue = flags.text(names.value);
  const prevIndex = flags.integer(names.index);
  if (prevValue === "")
    throw argumentError(`--${names.value} must not be empty; to match an empty value, use --${names.index}`);
  if (prevIndex !== undefined && prevIndex < 1) throw argumentError(`--${names.index} must be at least 1`);
  return { prevValue, prevIndex };
}

/**
 * Reads the text of a file, or of stdin for `-`. `expected` describes the input to a user at a terminal.
 *
 * @throws {KvctlError} E_FILE if the input is not readable text
 */
export async function readInput(
  file: string,
  { printer, credentials }: Pick<Call, "printer" | "credentials">,
  expected: string,
): Promise<string> {
  if (file !== "-") return decodeText(readData(file), file);
  standardInput.hasKeys = true;
  await credentials();
  if (isTerminal(STDIN)) printer.note(`reading ${expected} from the terminal; press Ctrl-D to finish`);
  const chunks: Buffer[] = [];
  for await (const chunk of standardInput.rest()) chunks.push(chunk);
  return decodeText(Buffer.concat(chunks), "standard input");
}

function readData(file: string): Buffer {
  try {
    return readFileSync(file);
  } catch (cause) {
    if (!(cause instanceof Error)) throw cause;
    const place = cause.message.includes(file) ? "" : ` ${file}`; // the EISDIR message omits the path
    throw new KvctlError("E_FILE", `Error:  ${cause.message}${place}`, { cause });
  }
}
