// Parses the command line as Go's flag package does. A parser library would not reproduce etcd's order of
// checks, messages and exit statuses.

import { nearest } from "@kv/shared/suggest";
import { KvdError } from "../errors.ts";
import type { Logger } from "../log/logger.ts";
import {
  APPLIED_WITH_SWITCH,
  hasEffect,
  isEtcd3Boolean,
  isEtcd3Flag,
  needsSwitch,
  substituteFor,
  SWITCH_HINT,
} from "./etcd3-flags.ts";
import { ETCD3_DEFAULTS, FLAGS, IGNORED_FLAGS, isFlag, REMOVED_FLAGS } from "./flags.ts";
import type { FlagName, FlagValue } from "./flags.ts";
import type { ConfigWarning } from "./types.ts";
import { withoutSecrets } from "./secrets.ts";

/** Holds flag values and tracks which flags were set. If a flag is repeated, the last value wins. */
export class FlagSet {
  readonly #texts = new Map<FlagName, string>();
  readonly #origins = new Map<FlagName, string>();
  /** The unsupported etcd 3 settings, each with the error that names its source. */
  readonly #unsupported = new Map<string, KvdError>();
  /** The ignored flags that were set, in order. */
  readonly ignored: string[] = [];
  /** The values of the settings that exist only in etcd 3, from any source. */
  readonly etcd3 = new Map<string, string>();
  /** The items of those that a configuration file gives as a list. */
  readonly etcd3Lists = new Map<string, readonly string[]>();
  /** Warnings about arguments that parse but look like mistakes, for the caller to log. */
  readonly warnings: ConfigWarning[] = [];

  isSet(name: FlagName): boolean {
    return this.#texts.has(name);
  }

  /** The flags that are set, with their values in command-line syntax. */
  get texts(): ReadonlyMap<FlagName, string> {
    return this.#texts;
  }

  /** Returns a suffix for an error message with the lines that set these flags, or "" if no file did. */
  locate(names: readonly FlagName[]): string {
    const origins = names.flatMap((name) => this.#origins.get(name) ?? []);
    return origins.length === 0 ? "" : ` (${origins.join(", ")})`;
  }

  /**
   * Returns the flag's value or its default. The etcd 0.4 address flags have no default, so check `isSet`
   * first.
   */
  get<Name extends FlagName>(name: Name): FlagValue<Name> {
    const { schema, initial } = FLAGS[name];
    const etcd3Default =
      name in ETCD3_DEFAULTS && this.get("replace-etcd3") ? ETCD3_DEFAULTS[name] : undefined;
    return schema.parse(this.#texts.get(name) ?? etcd3Default ?? initial);
  }

  /**
   * Sets a flag. `name` may also be an ignored or removed flag.
   *
   * @param origin The file, line and key, if the value comes from a configuration file.
   * @returns the reason why the value is invalid, or null.
   */
  set(name: string, value: string, origin?: string): string | null {
    if (IGNORED_FLAGS.has(name)) {
      this.ignored.push(name);
      return null;
    }
    if (REMOVED_FLAGS.has(name)) return `flag "-${name}" is no longer supported.`;
    if (!isFlag(name)) return "no such flag";
    const result = FLAGS[name].schema.safeParse(value);
    if (!result.success) return result.error.issues[0]?.message ?? "invalid value";
    this.#texts.set(name, value);
    if (origin !== undefined) this.#origins.set(name, origin);
    return null;
  }

  /** Records an unsupported etcd 3 setting for {@link checkUnsupported}. */
  addUnsupported(name: string, error: KvdError): void {
    this.#unsupported.set(name, error);
  }

  /** Throws the error of the first unsupported setting that has an effect. Call it once all flags are set. */
  checkUnsupported(): void {
    const replacesEtcd3 = this.get("replace-etcd3");
    const applied = [...this.etcd3].filter(([name]) => replacesEtcd3 && APPLIED_WITH_SWITCH.has(name));
    const settings = new Map([...this.#texts, ...applied]);
    for (const [name, error] of this.#unsupported) {
      if (replacesEtcd3 && (APPLIED_WITH_SWITCH.has(name) || needsSwitch(name))) continue;
      if (hasEffect(name, settings)) throw error;
    }
  }

  /**
   * Parses arguments up to the first one that is not a flag.
   *
   * @returns whether help was requested, and the remaining arguments.
   * @throws {KvdError} `E_USAGE`
   */
  parse(args: readonly string[]): { readonly isHelp: boolean; readonly rest: readonly string[] } {
    let at = 0;
    while (at < args.length) {
      const token = args[at] ?? "";
      if (!token.startsWith("-") || token === "-") break;
      at++;
      if (token === "--") break;

      const { name, value } = splitFlag(token);
      if (isEtcd3Flag(name)) {
        const next = value === null && !isEtcd3Boolean(name) ? (args[at++] ?? "") : null;
        if (next !== null) this.#warnIfFlagLike(name, next);
        this.#ignoreEtcd3Flag(name, value ?? next ?? "true");
        continue;
      }
      if (!isKnownFlag(name)) {
        if (name === "help" || name === "h") return { isHelp: true, rest: [] };
        throw usageError(`flag provided but not defined: -${name}`, suggestionFor(name));
      }
      if (value !== null) this.#setFromCommandLine(name, value);
      else if (isBoolean(name)) this.#setFromCommandLine(name, "true");
      else {
        const next = args[at++];
        if (next === undefined) throw usageError(`flag needs an argument: -${name}`);
        this.#warnIfFlagLike(name, next);
        this.#setFromCommandLine(name, next);
      }
    }
    return { isHelp: false, rest: args.slice(at) };
  }

  /**
   * Warns if a value looks like a flag. The shell drops an empty, unquoted variable, so the next flag becomes
   * the value.
   */
  #warnIfFlagLike(name: string, value: string): void {
    const taken = /^--?([^-=][^=]*)/.exec(value)?.[1];
    if (taken === undefined || !(isKnownFlag(taken) || isEtcd3Flag(taken))) return;
    this.warnings.push({
      message: "flag value looks like another flag; check for an empty shell variable",
      code: "flag-value-is-flag",
      flag: `--${name}`,
      value: withoutSecrets([value]).join(""),
    });
  }

  #ignoreEtcd3Flag(name: string, value: string): void {
    this.etcd3.set(name, value);
    const substitute = substituteFor(name, value);
    if (substitute !== null)
      this.addUnsupported(name, usageError(`etcd 3 flag -${name} is not supported`, substitute));
    this.ignored.push(name);
  }

  #setFromCommandLine(name: string, value: string): void {
    const problem = this.set(name, value);
    if (problem === null) return;
    if (isBoolean(name) && name !== "dev")
      throw usageError(`invalid boolean value ${quote(value)} for -${name}: ${problem}`);
    throw usageError(`invalid value ${quote(value)} for flag -${name}: ${problem}`);
  }
}

/** Whether the name is a supported, ignored or removed flag. */
function isKnownFlag(name: string): boolean {
  return isFlag(name) || IGNORED_FLAGS.has(name) || REMOVED_FLAGS.has(name);
}

function isBoolean(name: string): boolean {
  return IGNORED_FLAGS.has(name) || (isFlag(name) && FLAGS[name].isBoolean);
}

/** Splits `-name`, `--name` or `-name=value`. One dash and two are equivalent. */
function splitFlag(token: string): { readonly name: string; readonly value: string | null } {
  const body = token.slice(token.startsWith("--") ? 2 : 1);
  if (body.startsWith("-") || body.startsWith("=")) throw usageError(`bad flag syntax: ${token}`);
  const equals = body.indexOf("=");
  if (equals === -1) return { name: body, value: null };
  return { name: body.slice(0, equals), value: body.slice(equals + 1) };
}

function usageError(message: string, hint?: string): KvdError {
  return new KvdError("E_USAGE", message, hint === undefined ? {} : { hint });
}

function suggestionFor(name: string): string | undefined {
  const suggestion = nearest(name, Object.keys(FLAGS));
  return suggestion === null ? undefined : `did you mean --${suggestion}?`;
}

export function warnIgnoredFlag(logger: Pick<Logger, "warn">, name: string): void {
  const message = IGNORED_FLAGS.has(name)
    ? `flag "-${name}" is no longer supported - ignoring.`
    : "flag ignored: this etcd 3 setting has no effect in kvd";
  logger.warn(message, {
    code: "flag-ignored",
    flag: `--${name}`,
    ...(!IGNORED_FLAGS.has(name) && { hint: SWITCH_HINT }),
  });
}

/** Quotes and escapes a string, like Go's %q. */
export function quote(value: string): string {
  return JSON.stringify(value);
}
