// Types that define commands and their invocations.

import type { Credentials } from "../connection/credentials.ts";
import type { ExitCode } from "../errors/exit-codes.ts";
import type { FailureStyle } from "../errors/format-error.ts";
import type { Flag, FlagValues } from "../flags/flags.ts";
import type { GlobalOptions } from "../flags/global-flags.ts";
import type { Printer } from "../io/print.ts";
import type { ConnectOptions, Session } from "../connection/session.ts";

export interface Command {
  readonly name: string;
  /** The argument synopsis shown in help. `connect` rejects further arguments, so an offline command must do that itself. */
  readonly usage: string;
  readonly summary: string;
  /** Sentences that follow the summary in the command's own help. */
  readonly details?: string;
  /** A complete command line, shown in help. */
  readonly example: string;
  readonly flags: readonly Flag[];
  /** Default: `keys`. */
  readonly style?: FailureStyle;
  /** Whether `connect` syncs the endpoints first. Default: true. */
  readonly sync?: boolean;
  /** Whether the command supports `-o table`. Default: false. */
  readonly hasTable?: true;
  /** Whether the command supports `-o json`, as it must if it prints data. Otherwise the flag causes a warning. */
  readonly hasJson?: true;
  /** Whether shell completion offers file names as arguments. Default: false. */
  readonly takesFiles?: true;
  /** The position of the argument that names a program, if the `--` before it is optional. */
  readonly programAt?: number;
  /** Whether the command only reads keys, and so exits with 2 in an outage. */
  readonly isRead?: true;
  /** Whether a program follows `--`. `words` then includes the `--`. */
  readonly takesProgram?: true;
  /** Runs the command. Without an exit code, it succeeds. Thrown errors are formatted by format-error.ts. */
  readonly run: (call: Call) => Promise<ExitCode> | Promise<void>;
}

export interface CommandGroup extends CommandTree {
  readonly commands: readonly Command[];
}

/** The program or a command group. */
export interface CommandTree {
  readonly name: string;
  readonly summary: string;
  readonly commands: readonly (Command | CommandGroup)[];
  /** The same commands by job, keyed by their heading in help. Default: one list. */
  readonly sections?: Readonly<Record<string, readonly (Command | CommandGroup)[]>>;
}

export interface Call {
  /** The positional arguments. */
  readonly words: readonly string[];
  readonly flags: FlagValues;
  readonly globals: GlobalOptions;
  readonly printer: Printer;
  /** Returns a confirmation prompt, or null if the session is not interactive. */
  readonly confirm: () => Confirm | null;
  /** Returns the credentials, prompting on first use. Call it before reading anything else from stdin. */
  readonly credentials: () => Promise<Credentials | undefined>;
  /** Opens a session, which the command must dispose of. */
  readonly connect: (options?: ConnectOptions) => Promise<Session>;
}

/** Prompts on the terminal and resolves to true if the user confirms. */
export type Confirm = (question: string) => Promise<boolean>;
