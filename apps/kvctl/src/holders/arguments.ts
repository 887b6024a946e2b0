// Parses the arguments that `lock` and `register` share.

import { posix } from "node:path";
import type { Call } from "../commands/command.ts";
import { argumentError } from "../errors.ts";
import { isTerminal } from "../io/terminal.ts";

const STDIN = 0;

/** One day. It keeps every delay that derives from the TTL within the range of a timer. */
const TTL_MAX_SECONDS = 86_400;

export interface HolderArguments {
  readonly key: string;
  /** The other arguments before `--`. */
  readonly rest: readonly string[];
  /** The program and its arguments, or null if there is no `--`. */
  readonly argv: readonly [string, ...string[]] | null;
  /** The TTL in seconds. */
  readonly ttl: number;
}

/** @throws {KvctlError} E_ARGUMENT or E_USAGE */
export function holderArguments({ words, flags, globals }: Call, defaultTtl: number): HolderArguments {
  const end = words.indexOf("--");
  const [key = "", ...rest] = end < 0 ? words : words.slice(0, end);
  // An unset shell variable must not turn into the root directory.
  if (posix.join("/", key) === "/") throw argumentError("key required");
  const ttl = flags.seconds("ttl") ?? defaultTtl;
  if (ttl < 1 || ttl > TTL_MAX_SECONDS) throw argumentError(`--ttl must be 1 to ${TTL_MAX_SECONDS} seconds`);
  if (end < 0) return { key, rest, ttl, argv: null };

  const [program = "", ...programArguments] = words.slice(end + 1);
  const argv = [program, ...programArguments] as const;
  if (program === "") throw argumentError("command required after --");
  if (process.platform === "win32") throw argumentError("running a command needs POSIX process groups");
  // Node.js would replace the invalid bytes, and so pass another file name.
  if (!argv.every((word) => word.isWellFormed())) throw argumentError("the command must be valid UTF-8");
  // Reading the password from a pipe would also consume the start of the command's input.
  const { username, password, passwordFile } = globals;
  if (username?.includes(":") === false && (password ?? passwordFile) === null && !isTerminal(STDIN))
    throw argumentError("standard input belongs to the command; use --password-file or ETCDCTL_PASSWORD");
  return { key, rest, ttl, argv };
}
