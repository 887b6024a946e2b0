// Builds the command line, environment and descriptors with which a program inherits what kvctl has inherited.
//
// Node.js cannot set a child's ignored signals or non-UTF-8 variables, and it makes the child's standard
// streams blocking. If any of that matters, a shell script restores it and then replaces itself with the program.

import { accessSync, constants, statSync } from "node:fs";
import { join } from "node:path";
import { descriptorFlags, inheritance, inheritedDescriptors } from "./inheritance.ts";

export const SHELL_PROGRAM = "/bin/sh";
/** Searches PATH for a program and replaces itself with it, or exits with 126 or 127. */
export const ENV_PROGRAM = "/usr/bin/env";

/** Shells change or reject these variables. dash also drops names such as `discovery.type`. */
const SHELL_VARIABLE = /^(?:_|PWD|OLDPWD|SHLVL|IFS|OPTIND|PPID|PS\d|LINENO|SHELLOPTS|BASHOPTS)$/;
const SHELL_NAME = /^[A-Za-z_]\w*$/;
/** The descriptors above stderr that every shell can redirect. */
const SHELL_DESCRIPTORS = [3, 4, 5, 6, 7, 8, 9];

export type Argv = readonly [string, ...string[]];

export interface ProgramOptions {
  /** Variables to add to the environment, or with the value undefined, to remove from it. */
  readonly variables?: NodeJS.ProcessEnv;
  /** The standard streams to pass on. The others are /dev/null. Default: all. */
  readonly streams?: readonly number[];
  /** Whether the program will replace kvctl, which leaves the descriptors as they are. Default: false. */
  readonly isReplacement?: boolean;
}

/** The arguments for starting a program. */
export interface Program {
  readonly argv: Argv;
  readonly env: NodeJS.ProcessEnv;
  /** For each of the child's descriptors, kvctl's descriptor. */
  readonly stdio: readonly (number | "ignore")[];
}

/** `canEnvSplit` reports whether {@link ENV_PROGRAM} has the option `-S`. */
export function buildProgram(argv: Argv, options: ProgramOptions, canEnvSplit: () => boolean): Program {
  const { variables = {}, streams = [0, 1, 2], isReplacement = false } = options;
  const { ignoresHangup, rawVariables } = inheritance();
  const env = { ...process.env, ...variables };
  const sources = new Map([...streams, ...inheritedDescriptors()].map((fd) => [fd, fd]));
  const plain = { argv, env, stdio: stdioOf(sources) };

  const steps = ignoresHangup ? ["trap '' HUP"] : [];
  // With socket activation, a service uses its sockets only if LISTEN_PID is its own PID (sd_listen_fds(3)).
  if (env["LISTEN_PID"] === String(process.pid) && streams.includes(0)) steps.push("LISTEN_PID=$$");
  const spares = SHELL_DESCRIPTORS.filter((fd) => !sources.has(fd));
  for (const fd of isReplacement ? [] : streams) {
    const spare = (descriptorFlags(fd) & constants.O_NONBLOCK) === 0 ? undefined : spares.shift();
    if (spare === undefined) continue;
    sources.set(spare, fd).delete(fd);
    steps.push(`exec ${fd}>&${spare} ${spare}>&-`);
  }
  const raw = rawVariables.filter((entry) => !Object.hasOwn(variables, entry.slice(0, entry.indexOf("="))));
  // Start a missing program directly, so that kvctl reports the error.
  if (
    (steps.length === 0 && raw.length === 0) ||
    !isRunnable(SHELL_PROGRAM) ||
    !isRunnable(argv[0], env["PATH"])
  )
    return plain;
  // The other state matters less than a variable that the shell would drop.
  const hasOtherNames = Object.keys(env).some((name) => !SHELL_NAME.test(name));
  if (hasOtherNames && (isEnvArgument(argv[0]) || !canEnvSplit())) return plain;
  return { ...throughShell(plain, steps, raw), stdio: stdioOf(sources) };
}

/** Returns whether {@link ENV_PROGRAM} would take a program's name for an option or a variable. */
export function isEnvArgument(program: string): boolean {
  return /^-|=/.test(program);
}

/**
 * Runs `steps` before the program. Variables that would not survive the shell travel as `KV_SAVED_n=NAME=VALUE`.
 * `env -S` unpacks them without showing a secret in its arguments. Without it, as in BusyBox, the shell does.
 */
function throughShell(
  { argv, env }: Program,
  steps: readonly string[],
  raw: readonly string[],
): Omit<Program, "stdio"> {
  const entries = Object.entries(env).filter(([, value]) => value !== undefined);
  const fragile = entries.filter(([name]) => SHELL_VARIABLE.test(name) || !SHELL_NAME.test(name));
  // The final dot keeps the command substitution from removing newlines.
  const escaped = raw.map(
    (entry) => `${entry.replace(/[\\\x80-\xff]/g, (byte) => `\\0${byte.charCodeAt(0).toString(8)}`)}.`,
  );
  const saved = [...fragile.map((entry) => entry.join("=")), ...escaped];
  const names = saved.map((_, at) => `KV_SAVED_${at}`);
  const removals = ["_", "PWD", "OLDPWD", "SHLVL", ...names].map((name) => `-u ${name}`);
  const unpack = [...removals, "--", ...names.map((name) => `\${${name}}`)].join(" ");
  const script = [
    ...steps,
    ...names.slice(fragile.length).map((name) => `${name}=$(printf %b "$${name}"); ${name}=\${${name}%.}`),
    isEnvArgument(argv[0])
      ? ""
      : `${ENV_PROGRAM} -S -i 2>/dev/null && exec ${ENV_PROGRAM} -S '${unpack}' "$@"`,
    ...names.map((name) => `command export "$${name}" 2>/dev/null; unset ${name}`),
    'exec "$@"',
  ];
  return {
    argv: [SHELL_PROGRAM, "-c", script.join("\n"), "sh", ...argv],
    env: Object.fromEntries([
      ...entries.filter(([name]) => !SHELL_VARIABLE.test(name)),
      ...names.map((name, at) => [name, saved[at]]),
    ]),
  };
}

function stdioOf(sources: ReadonlyMap<number, number>): Program["stdio"] {
  return Array.from({ length: Math.max(2, ...sources.keys()) + 1 }, (_, fd) => sources.get(fd) ?? "ignore");
}

function isRunnable(program: string, path = "/usr/bin:/bin"): boolean {
  const files = program.includes("/") ? [program] : path.split(":").map((folder) => join(folder, program));
  return files.some((file) => {
    try {
      accessSync(file, constants.X_OK);
      return statSync(file).isFile();
    } catch {
      return false;
    }
  });
}
