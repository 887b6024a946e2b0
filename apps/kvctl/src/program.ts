// Parses the command line, dispatches to a command and reports its errors.

import { nearest } from "@kv/shared/suggest";
import { COMMANDS, SECTIONS } from "./commands.ts";
import { backup } from "./commands/backup.ts";
import type { Call, Command, CommandTree, Confirm } from "./cli/command.ts";
import { credentialsOf } from "./connection/credentials.ts";
import type { Credentials } from "./connection/credentials.ts";
import type { Session } from "./connection/session.ts";
import { diagnose, withDiagnosis } from "./cli/diagnosis.ts";
import { ExitCode } from "./errors/exit-codes.ts";
import { describeFailure, isUnavailable, reasonsOf } from "./errors/format-error.ts";
import { HELP_FLAG, parseCommandFlags, parseFlags, usageError } from "./flags/flags.ts";
import type { Flag, Level } from "./flags/flags.ts";
import { GLOBAL_FLAGS, VERSION_FLAG, parseGlobals } from "./flags/global-flags.ts";
import { commandHelp, groupHelp } from "./cli/help.ts";
import { CERTIFICATE_HINT, hintFor, NO_QUORUM_HINT } from "./cli/hints.ts";
import { rejectRepeatedFlags, rejectSurplus } from "./cli/unused-input.ts";
import { equivalentOf } from "./cli/equivalents.ts";
import { productOf } from "./cli/product.ts";
import type { Printer } from "./io/print.ts";
import { ownVersion } from "./version.ts";

export interface ProgramDeps {
  readonly printer: Printer;
  /**
   * Returns a prompt, or null unless stdin and stderr are terminals. It is lazy, because the check is slow.
   */
  readonly confirm: () => Confirm | null;
  readonly environment: Readonly<Record<string, string | undefined>>;
}

const PROGRAM: CommandTree = {
  name: "kvctl",
  summary: "command-line client for kv, a replicated key-value store",
  commands: COMMANDS,
  sections: SECTIONS,
};
const PROGRAM_FLAGS = [...GLOBAL_FLAGS, VERSION_FLAG];
const GLOBAL_LEVEL: Level = { path: PROGRAM.name, flags: GLOBAL_FLAGS };

/**
 * Runs a command line. `argv` excludes the program name.
 *
 * @returns the exit code, after printing any error
 */
export async function runProgram(argv: readonly string[], deps: ProgramDeps): Promise<ExitCode> {
  try {
    const { flags, words, globalArgv } = parseFlags(argv, levelOf(PROGRAM.name, [VERSION_FLAG]));
    parseFlags(globalArgv, GLOBAL_LEVEL); // reports a missing value even if no command follows
    if (flags.has("help")) deps.printer.text(formatHelp(PROGRAM.name, PROGRAM));
    else if (flags.has("version") || words[0] === "version")
      deps.printer.line(`kvctl version ${ownVersion()}`);
    else return await runIn(PROGRAM, { path: PROGRAM.name, words, globalArgv, deps });
    return ExitCode.Success;
  } catch (error) {
    const failure = describeFailure(error, "keys", "kv");
    deps.printer.noteLines(failure.text);
    return failure.exitCode;
  }
}

/** The unparsed remainder of a command line. */
interface Rest {
  /** The command words parsed so far. */
  readonly path: string;
  readonly words: readonly string[];
  /** The global flags found so far, with their values. */
  readonly globalArgv: readonly string[];
  readonly deps: ProgramDeps;
}

async function runIn(group: CommandTree, { path, words, globalArgv, deps }: Rest): Promise<ExitCode> {
  const [name, ...others] = words;
  if (name === undefined || isHelp(name)) {
    deps.printer.text(explain(group, path, others));
    return ExitCode.Success;
  }
  const found = choose(group, words, path);
  const inner = `${path} ${name}`;
  if (!("commands" in found)) return runCommand(found, { path: inner, words: others, globalArgv, deps });

  const parsed = parseFlags(others, levelOf(inner, []));
  const rest = parsed.flags.has("help") ? [] : parsed.words;
  return runIn(found, { path: inner, words: rest, globalArgv: [...globalArgv, ...parsed.globalArgv], deps });
}

async function runCommand(
  command: Command,
  { path, words: argv, globalArgv, deps }: Rest,
): Promise<ExitCode> {
  const { printer, confirm, environment } = deps;
  const end = command.takesProgram === true && argv.includes("--") ? argv.indexOf("--") : argv.length;
  const parsed = parseCommandFlags(argv.slice(0, end), levelOf(path, command.flags), command.programAt);
  const { flags } = parsed;
  const words = [...parsed.words, ...argv.slice(end)];
  if (flags.has("help")) {
    printer.text(commandHelp(path, command));
    return ExitCode.Success;
  }
  rejectRepeatedFlags(command, path, flags);
  const globals = parseGlobals(
    parseFlags([...globalArgv, ...parsed.globalArgv], GLOBAL_LEVEL).flags,
    environment,
  );
  const { style = "keys", sync = true } = command;
  const product = productOf(path, flags);
  if (globals.table && command.hasTable !== true) {
    throw usageError(`${path} does not support table output`, path);
  }
  let hasSynced = false;
  let hasSentWrite = false;
  let lastSession: Session | null = null;
  let login: Promise<Credentials | undefined> | null = null;
  const credentials: Call["credentials"] = () => (login ??= credentialsOf(globals, printer));
  const warnings = [...globals.shadowed];
  if (globals.output === "json" && command.hasJson !== true)
    warnings.push(`-o json is ignored, because ${path} has no JSON output`);
  // A command validates its arguments before it connects. Its own errors, which may be etcdctl's, come first.
  const accept = (): void => {
    rejectSurplus(command, path, words);
    for (const warning of warnings.splice(0)) printer.warn(warning);
  };
  try {
    const exitCode = await command.run({
      // Keys and values may contain any bytes, but user and member names must be text.
      words: style === "members" ? words.map((word) => word.toWellFormed()) : words,
      flags,
      globals,
      printer,
      confirm,
      credentials,
      connect: async (options = {}) => {
        accept();
        // Loaded lazily, because it pulls in the client and the HTTP stack.
        const { selectResponsiveEndpoint, openSession } = await import("./connection/session.ts");
        const session = await openSession({
          ...options,
          globals,
          printer,
          style,
          product,
          sync,
          onChange: () => (hasSentWrite = true),
          credentials: options.credentials ?? (await credentials()),
        });
        hasSynced = session.isAdvertised;
        lastSession = session;
        if (options.lists === true) await selectResponsiveEndpoint(session, globals.timeoutMs);
        return session;
      },
    });
    accept();
    return exitCode ?? ExitCode.Success;
  } catch (error) {
    const failure = describeFailure(error, style, product);
    // Scripts get etcdctl 2.3.8's bare message from member commands, unless --debug is set. etcdctl's
    // backup never connects, so no script depends on its message.
    const isBare = style === "members" && command !== backup && !printer.isStderrTerminal && !globals.debug;
    const reasons = style === "members" && !isBare ? reasonsOf(error).map((reason) => `${reason}\n`) : [];
    const labels = isBare ? [] : await diagnose(error, { hasSentWrite, session: lastSession });
    printer.noteLines(withDiagnosis(failure.text + reasons.join(""), labels));
    // Add a hint for common mistakes. Except for the certificate hint, scripts do not see it.
    const { hasDefaultEndpoints, caFile, certFile, proxy } = globals;
    const hint = hintFor(error, {
      hasSynced,
      hasDefaultEndpoints,
      hasCa: caFile !== null,
      hasCertificate: certFile !== null,
      hasProxy: proxy !== null,
    });
    if (labels.includes("no quorum")) printer.hint(NO_QUORUM_HINT);
    else if (hint !== null && (printer.isStderrTerminal || hint === CERTIFICATE_HINT)) printer.note(hint);
    // Member commands print their own warning.
    if (labels.includes("outcome unknown") && !path.includes(" member "))
      printer.hint("The change may have been applied, or may still be applied. Check before you retry.");
    // Scripts take a read's 4 for "key not found".
    const isOutage =
      command.isRead === true && failure.exitCode === ExitCode.ServerError && isUnavailable(error);
    return isOutage ? ExitCode.NoConnection : failure.exitCode;
  }
}

function levelOf(path: string, flags: readonly Flag[]): Level {
  return { path, flags: [...flags, HELP_FLAG], above: GLOBAL_LEVEL };
}

function isHelp(word: string): boolean {
  return word === "help" || word === "h";
}

/** Returns the help for the command that the arguments of `help` name. */
function explain(group: CommandTree, path: string, argv: readonly string[]): string {
  const { words } = parseFlags(argv, levelOf(`${path} help`, []));
  let target: Command | CommandTree = group;
  let reached = path;
  for (const [at, name] of words.entries()) {
    // Stop at a command, whose arguments follow, or at another `help`.
    if (!("commands" in target) || isHelp(name)) break;
    target = choose(target, words.slice(at), reached);
    reached += ` ${name}`;
  }
  return formatHelp(reached, target);
}

function formatHelp(path: string, target: Command | CommandTree): string {
  if (!("commands" in target)) return commandHelp(path, target);
  return groupHelp(path, target, target === PROGRAM ? PROGRAM_FLAGS : []);
}

function choose(group: CommandTree, words: readonly string[], path: string): Command | CommandTree {
  const [name = ""] = words;
  const found = group.commands.find((command) => command.name === name);
  if (found !== undefined) return found;
  const equivalent = equivalentOf([...path.split(" ").slice(1), ...words]);
  if (equivalent !== null) throw usageError(`unknown command '${name}'\n${equivalent}`, path);
  const guess = nearest(name, [...group.commands.map((command) => command.name), "help"]);
  const hint = guess === null ? "" : `\n(Did you mean ${guess}?)`;
  throw usageError(`unknown ${name.startsWith("-") ? "flag" : "command"} '${name}'${hint}`, path);
}
