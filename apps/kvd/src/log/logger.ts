// The process logger, which implements the Logger of @kv/server with pino.
//
// The default format is etcd's (`2026-01-31 11:12:02.484813 I | etcdmain: text`), because operators' scripts
// wait for some lines. --log-format=json prints one object per line. Remote input can end up in messages, so
// long values are truncated and control characters are escaped.

import type { LogFields, Logger as ServerLogger } from "@kv/server";
import { pino, stdTimeFunctions } from "pino";
import type { DestinationStream, Logger as Pino } from "pino";
import { z } from "zod";

/** The server's Logger with an additional `critical` level for fatal errors. */
export interface Logger extends ServerLogger {
  critical(message: string, fields?: LogFields): void;
  /** Whether the level is currently enabled. Hot paths check this before building fields. */
  isPrinted(level: LogLevel): boolean;
  child(fields: LogFields): Logger;
}

/** The logger from which all others derive. */
export interface RootLogger extends Logger {
  /** Sets the level of all loggers, overriding per-package levels. */
  setLevel(level: LogLevel): void;
}

export interface LoggerOptions {
  readonly format: "etcd" | "json";
  /** The level of packages that are not in `packageLevels`. */
  readonly level: LogLevel;
  /** Per-package levels, keyed by the `pkg` field of a child logger. */
  readonly packageLevels: ReadonlyMap<string, LogLevel>;
}

const LEVELS = { trace: 10, debug: 20, info: 30, notice: 35, warn: 40, error: 50, critical: 60 } as const;

/** A log level. `trace` is the most verbose. */
export type LogLevel = keyof typeof LEVELS;

/** The limit for a message and for each field. It fits every error and the longest member list. */
const TEXT_MAX_LENGTH = 8_192;

/** The words that etcd accepts for each level. */
const LEVEL_WORDS: readonly (readonly [LogLevel, readonly string[]])[] = [
  ["critical", ["CRITICAL", "C"]],
  ["error", ["ERROR", "E", "0"]],
  ["warn", ["WARNING", "W", "1"]],
  ["notice", ["NOTICE", "N", "2"]],
  ["info", ["INFO", "I", "3"]],
  ["debug", ["DEBUG", "D", "4"]],
  ["trace", ["TRACE", "T", "5"]],
];

/** Creates the root logger. `out` receives complete lines. */
export function createLogger(options: LoggerOptions, out: DestinationStream): RootLogger {
  const isJson = options.format === "json";
  const root = pino<keyof typeof LEVELS>(
    {
      customLevels: LEVELS,
      useOnlyCustomLevels: true,
      level: "trace", // PinoLogger does the filtering
      base: null,
      formatters: { level: (label) => ({ level: label }) },
      timestamp: isJson ? stdTimeFunctions.isoTime : microsecondsSource(),
    },
    isJson ? out : { write: (line: string) => out.write(etcdLine(line)) },
  );
  return new PinoLogger(root, options.level, { ...options, all: null });
}

/** Parses a level from its name, initial or number, ignoring case. Returns null for an unknown level. */
export function parseLevel(word: string): LogLevel | null {
  return LEVEL_WORDS.find(([, words]) => words.includes(word.toUpperCase()))?.[0] ?? null;
}

/** Returns etcd's name for a level. */
export function levelName(level: LogLevel): string {
  return level === "warn" ? "WARNING" : level.toUpperCase();
}

/**
 * Parses `--log-package-levels`, which has the form `package=LEVEL,…`.
 *
 * @returns the levels by package, where `*` matches all packages, or etcd's error message.
 */
export function parsePackageLevels(text: string): ReadonlyMap<string, LogLevel> | string {
  const levels = new Map<string, LogLevel>();
  if (text === "") return levels;
  for (const setting of text.split(",")) {
    const parts = setting.split("=");
    if (parts.length !== 2) return `oddly structured \`pkg=level\` option: ${setting}`;
    const [name = "", word = ""] = parts;
    const level = parseLevel(word);
    if (level === null) return `couldn't parse log level ${word}`;
    levels.set(name, level);
  }
  return levels;
}

interface Levels {
  readonly level: LogLevel;
  readonly packageLevels: ReadonlyMap<string, LogLevel>;
  /** The level set at runtime, which overrides the other two fields. */
  all: LogLevel | null;
}

class PinoLogger implements RootLogger {
  readonly #pino: Pino<keyof typeof LEVELS>;
  readonly #own: LogLevel;
  readonly #levels: Levels;
  readonly debug = this.#printer("debug");
  readonly info = this.#printer("info");
  readonly notice = this.#printer("notice");
  readonly warn = this.#printer("warn");
  readonly error = this.#printer("error");
  readonly critical = this.#printer("critical");

  constructor(inner: Pino<keyof typeof LEVELS>, own: LogLevel, levels: Levels) {
    this.#pino = inner;
    this.#own = own;
    this.#levels = levels;
  }

  isPrinted(level: LogLevel): boolean {
    return LEVELS[level] >= LEVELS[this.#levels.all ?? this.#own];
  }

  child(fields: LogFields): Logger {
    const { level, packageLevels } = this.#levels;
    const own = packageLevels.get(String(fields["pkg"])) ?? packageLevels.get("*") ?? level;
    return new PinoLogger(this.#pino.child(fields), own, this.#levels);
  }

  setLevel(level: LogLevel): void {
    this.#levels.all = level;
  }

  #printer(level: LogLevel): (message: string, fields?: LogFields) => void {
    return (message, fields = {}) => {
      if (this.isPrinted(level)) this.#pino[level](boundedFields(fields), bounded(message));
    };
  }
}

function bounded(text: string): string {
  if (text.length <= TEXT_MAX_LENGTH) return text;
  return `${text.slice(0, TEXT_MAX_LENGTH)}… (${text.length - TEXT_MAX_LENGTH} more characters)`;
}

function boundedFields(fields: LogFields): LogFields {
  return Object.fromEntries(
    Object.entries(fields).map(([name, value]) => [name, typeof value === "string" ? bounded(value) : value]),
  );
}

/**
 * The allowed difference between the two clocks. They are read at different instants, and Date.now has
 * millisecond resolution.
 */
const CLOCK_TOLERANCE_MICROS = 3_000;

/**
 * Returns a pino timestamp function with microsecond resolution. It adds an offset to the monotonic clock,
 * and resets the offset when the system clock is stepped.
 */
function microsecondsSource(): () => string {
  let offset = performance.timeOrigin * 1_000;
  return () => {
    const monotonic = performance.now() * 1_000;
    const clock = Date.now() * 1_000;
    if (Math.abs(monotonic + offset - clock) > CLOCK_TOLERANCE_MICROS) offset = clock - monotonic;
    return `,"time":${Math.floor(monotonic + offset)}`;
  };
}

/** The package of lines that have no `pkg` field. */
const DEFAULT_PACKAGE = "etcdmain";

const pinoLine = z.looseObject({
  time: z.number(),
  level: z.string(),
  pkg: z.string().default(DEFAULT_PACKAGE),
  msg: z.string(),
});

/** Converts pino's JSON line to etcd's format: local time, level letter, package, message and fields. */
function etcdLine(json: string): string {
  const { time, level, pkg, msg, ...fields } = pinoLine.parse(JSON.parse(json));
  const shown = Object.entries(fields).map(([name, value]) => `${name}=${String(value)}`);
  const rest = shown.length === 0 ? "" : ` [${shown.join(" ")}]`;
  return `${localTime(time)} ${level.charAt(0).toUpperCase()} | ${pkg}: ${escapeControls(msg + rest)}\n`;
}

/** Escapes control characters, so that quoted input cannot forge log lines. */
function escapeControls(text: string): string {
  return text.replaceAll(/[\p{Cc}\u2028\u2029]/gu, (character) =>
    character === "\n" ? "\\n" : `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}

/** Formats Unix microseconds as `2026-01-31 11:12:02.484813` in the local time zone. */
function localTime(microseconds: number): string {
  const time = new Date(Math.floor(microseconds / 1000));
  const shifted = new Date(time.getTime() - time.getTimezoneOffset() * 60_000).toISOString();
  return `${shifted.slice(0, 19).replace("T", " ")}.${String(microseconds % 1_000_000).padStart(6, "0")}`;
}
