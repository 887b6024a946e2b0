// Parses Go-style flags, as etcdctl does.
//
//   -recursive=true /a        one or two dashes; the value follows = or is the next argument
//   /a -ttl 60 b              a command's flags and arguments may be in any order, up to `--`
//
// No library parses this syntax. Using commander for help and suggestions alone would add 19 to 27 ms to
// startup.

import { parseGoDurationMs } from "@kv/shared/duration";
import { nearest } from "@kv/shared/suggest";
import { KvctlError } from "../errors/kvctl-error.ts";

export interface Flag {
  /** The long name, without dashes. */
  readonly name: string;
  /** An optional one-letter alias. */
  readonly short?: string;
  readonly kind: "boolean" | "text" | "texts" | "integer" | "duration";
  readonly help: string;
}

export const HELP_FLAG: Flag = { name: "help", short: "h", kind: "boolean", help: "show help" };

const TRUE = /^(?:1|t|T|true|TRUE|True)$/;
const FALSE = /^(?:0|f|F|false|FALSE|False)$/;

/** One level of the command line (the program, a group or a command) and the flags that it accepts. */
export interface Level {
  /** The full command name, such as `kvctl member add`. */
  readonly path: string;
  readonly flags: readonly Flag[];
  /** The level that defines the global flags, which are accepted here too. */
  readonly above?: Level;
  /** Whether an argument precedes an unknown flag. If so, that flag may have been meant as a value. */
  readonly followsArgument?: boolean;
}

export interface ParsedFlags {
  readonly flags: FlagValues;
  readonly words: readonly string[];
  /** The global flags that were found, with their values, to be parsed at their own level. */
  readonly globalArgv: readonly string[];
}

/**
 * Parses the flags in `argv`, up to `--` or the first argument.
 *
 * @throws {KvctlError} E_USAGE for an unknown flag, an invalid boolean or a missing value
 */
export function parseFlags(argv: readonly string[], level: Level): ParsedFlags {
  const values = new Map<string, string>();
  const lists = new Map<string, string[]>();
  const globalArgv: string[] = [];
  let at = 0;
  for (; at < argv.length; at++) {
    const token = argv[at] ?? "";
    const match = /^--?([A-Za-z][^=]*)(?:=(.*))?$/s.exec(token);
    if (match === null) break;
    const [, given = "", attached] = match;
    const flag = find(level.flags, given);
    const global = globalFlagAt(argv, at, level);
    if (global.length > 0) {
      globalArgv.push(...global);
      at += global.length - 1;
      continue;
    }
    if (flag === null) {
      const joined = joinedIn(token, level.flags);
      if (joined === null) throw unknownFlag(token, given, level);
      for (const { name } of joined) values.set(name, "true");
      continue;
    }
    const { name, kind } = flag;
    if (kind === "boolean") {
      const isOn = isTrue(flag, attached, level);
      if (isOn) values.set(name, "true");
      else values.delete(name);
      lists.set(name, [...(lists.get(name) ?? []), String(isOn)]);
      continue;
    }
    const value = attached ?? argv[++at];
    if (value === undefined) throw usageError(`flag ${dashed(name)} needs a value`, level.path);
    lists.set(name, [...(lists.get(name) ?? []), value]);
    if (kind !== "texts") values.set(name, value);
  }
  const words = argv.slice(argv[at] === "--" ? at + 1 : at);
  return { flags: new FlagValues(values, lists, level.path), words, globalArgv };
}

/**
 * Like {@link parseFlags}, for a command: flags may follow arguments, and `--` may appear anywhere.
 *
 * If the argument at position `programAt` names a program, the words after it are that program's arguments.
 *
 * @throws {KvctlError} E_USAGE, also if one of those words is a flag of kvctl and does not follow `--`
 */
export function parseCommandFlags(
  argv: readonly string[],
  level: Level,
  programAt: number = Infinity,
): ParsedFlags {
  const terminator = argv.indexOf("--");
  const open = terminator < 0 ? argv : argv.slice(0, terminator);
  const known = [...level.flags, ...(level.above?.flags ?? [])];
  const words: string[] = [];
  const flagArgv: string[] = [];
  let followsArgument = false;
  for (let at = 0; at < open.length;) {
    const token = open[at] ?? "";
    const flag = flagAt(open, at, known);
    const belongsToProgram = words.length > programAt;
    if (belongsToProgram && flag.length > 0) {
      const advice = "put it before the key, or put -- before the program";
      throw usageError(`flag '${token.split("=", 1)[0]}' is ambiguous here: ${advice}`, level.path);
    }
    // A negative number is an argument, so that `set key -1` works.
    if (belongsToProgram || !/^--?[A-Za-z]/.test(token)) words.push(token);
    else {
      flagArgv.push(token, ...flag.slice(1));
      followsArgument ||= flag.length === 0 && words.length > 0;
    }
    at += Math.max(flag.length, 1);
  }
  const parsed = parseFlags(flagArgv, { ...level, followsArgument });
  return { ...parsed, words: [...words, ...argv.slice(open.length + 1)] };
}

/** Returns the global flag at `at` with its value, or nothing. The level's own flags take precedence. */
function globalFlagAt(argv: readonly string[], at: number, { flags, above }: Level): readonly string[] {
  return flagAt(argv, at, flags).length > 0 ? [] : flagAt(argv, at, above?.flags ?? []);
}

/** Returns the tokens of the flag at `at` and its value, or nothing if it is not one of `flags`. */
function flagAt(argv: readonly string[], at: number, flags: readonly Flag[]): readonly string[] {
  const [, name = "", equals] = /^--?([A-Za-z][^=]*)(=)?/.exec(argv[at] ?? "") ?? [];
  const flag = find(flags, name);
  if (flag === null) return [];
  return argv.slice(at, at + (flag.kind === "boolean" || equals !== undefined ? 1 : 2));
}

export function dashed(name: string): string {
  return name.length === 1 ? `-${name}` : `--${name}`;
}

/** Creates a usage error that points to the help of the command `path`. */
export function usageError(problem: string, path: string, hint = ""): KvctlError {
  return new KvctlError("E_USAGE", `Error:  ${problem}\nSee ${path} --help.${hint}`);
}

function find(flags: readonly Flag[], given: string): Flag | null {
  return flags.find(({ name, short }) => name === given || short === given) ?? null;
}

/** Expands grouped boolean flags such as `-rf`. Returns null if any letter is not a boolean flag. */
function joinedIn(token: string, flags: readonly Flag[]): readonly Flag[] | null {
  const joined = Array.from(token.slice(1), (letter) => find(flags, letter));
  return joined.every((flag): flag is Flag => flag?.kind === "boolean") ? joined : null;
}

function isTrue({ name }: Flag, text: string | undefined, { path }: Level): boolean {
  if (text === undefined || TRUE.test(text)) return true;
  if (FALSE.test(text)) return false;
  throw usageError(`invalid boolean value "${text}" for flag ${dashed(name)}`, path);
}

function unknownFlag(
  token: string,
  given: string,
  { path, flags, above, followsArgument }: Level,
): KvctlError {
  const [shown = ""] = token.split("=", 1);
  const guess = nearest(
    given,
    [...flags, ...(above?.flags ?? [])].map(({ name }) => name),
  );
  const problem = `unknown flag '${shown}'${guess === null ? "" : `\n(Did you mean ${dashed(guess)}?)`}`;
  const hint = followsArgument === true ? `\nTo pass it as a value, put -- before it.` : "";
  return usageError(problem, path, hint);
}

export class FlagValues {
  readonly #values: ReadonlyMap<string, string>;
  readonly #lists: ReadonlyMap<string, readonly string[]>;
  readonly #path: string;

  /**
   * `values` is keyed by long name, with "true" for boolean flags that are set. `lists` holds every value
   * of each flag. `path` is the command name to use in errors.
   */
  constructor(
    values: ReadonlyMap<string, string>,
    lists: ReadonlyMap<string, readonly string[]>,
    path: string,
  ) {
    this.#values = values;
    this.#lists = lists;
    this.#path = path;
  }

  has(name: string): boolean {
    return this.#values.has(name);
  }

  /** Returns whether a boolean flag is explicitly false, as in `--name=false`. */
  isOff(name: string): boolean {
    return this.#lists.has(name) && !this.has(name);
  }

  /** Returns the flag's value, or undefined if it is not set. */
  text(name: string): string | undefined {
    return this.#values.get(name);
  }

  texts(name: string): readonly string[] {
    return this.#lists.get(name) ?? [];
  }

  /**
   * Returns the flag's value, or undefined if it is not set.
   *
   * @throws {KvctlError} E_USAGE unless it is one of `choices`
   */
  choice<const T extends string>(name: string, choices: readonly T[]): T | undefined {
    const text = this.#values.get(name);
    const value = choices.find((choice) => choice === text);
    if (value === text) return value;
    throw usageError(`flag ${dashed(name)} must be ${choices.join(" or ")}, got "${text}"`, this.#path);
  }

  /**
   * Returns the flag's value as an integer, or undefined if it is not set.
   *
   * @throws {KvctlError} E_USAGE
   */
  integer(name: string): number | undefined {
    const text = this.#values.get(name);
    if (text === undefined) return undefined;
    const value = Number(text);
    if (/^[+-]?\d+$/.test(text) && Number.isSafeInteger(value)) return value;
    throw usageError(`flag ${dashed(name)} must be an integer, got "${text}"`, this.#path);
  }

  /**
   * Returns the flag's duration in milliseconds, or undefined if it is not set.
   *
   * @throws {KvctlError} E_USAGE
   */
  durationMs(name: string): number | undefined {
    const text = this.#values.get(name);
    if (text === undefined) return undefined;
    const value = parseDurationMs(text);
    if (value !== null) return value;
    const problem = `flag ${dashed(name)} must be a duration such as 30, 300ms or 1m30s, got "${text}"`;
    throw usageError(problem, this.#path);
  }

  /**
   * Returns the flag's duration in whole seconds, as a TTL requires, or undefined if it is not set.
   *
   * @throws {KvctlError} E_USAGE
   */
  seconds(name: string): number | undefined {
    const text = this.#values.get(name);
    if (text === undefined) return undefined;
    const value = parseSeconds(text);
    if (value !== null) return value;
    const problem = `flag ${dashed(name)} must be whole seconds, such as 30, 30s or 5m, got "${text}"`;
    throw usageError(problem, this.#path);
  }
}

/** Parses a duration of whole seconds, or returns null. As in etcdctl, a bare integer may be negative. */
export function parseSeconds(text: string): number | null {
  // Round to microseconds, because 1.1h is not exact in floating point.
  const seconds = /^[+-]?\d+$/.test(text)
    ? Number(text)
    : Math.round((parseDurationMs(text) ?? Number.NaN) * 1e3) / 1e6;
  return Number.isSafeInteger(seconds) ? seconds : null;
}

/** Parses seconds, or a duration such as `1m30s` or `7d`, into milliseconds. Returns null if it is invalid or negative. */
export function parseDurationMs(text: string): number | null {
  if (/^\+?(?:\d+\.?\d*|\.\d+)$/.test(text)) return Number(text) * 1e3;
  return parseGoDurationMs(text.replace(/^\+/, ""), { allowsDays: true });
}
