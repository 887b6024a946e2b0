// Maps keys to environment variables, for `export --format env` and `exec`.

import type { Entry } from "../dump/format.ts";
import { argumentError } from "../errors/kvctl-error.ts";
import { onOneLine } from "../io/escape.ts";

/** A key as an environment variable. */
export interface Variable {
  readonly name: string;
  readonly key: string;
  readonly value: string;
}

/** Patterns for the variables that select code to run. No such list is complete: any program can define more. */
const CODE_VARIABLES = [
  // The dynamic loader and system libraries
  String.raw`(?:DY)?LD_\w+ GCONV_PATH GLIBC_TUNABLES OPENSSL_(?:CONF|ENGINES|MODULES)`,
  // Shells, and the directories that hold startup files
  String.raw`(?:CD|F|MAIL)?PATH BASH\w* ENV IFS PS[0-4] PROMPT_COMMAND SHELL(?:OPTS)? ZDOTDIR HOME XDG_CONFIG_HOME`,
  // Language runtimes
  String.raw`NODE_(?:OPTIONS|PATH|REPL_EXTERNAL_MODULE) BUN_OPTIONS NPM_CONFIG_(?:NODE_OPTIONS|SCRIPT_SHELL)`,
  String.raw`npm_config_(?:node_options|script_shell) PYTHON(?:PATH|HOME|STARTUP|USERBASE|WARNINGS|BREAKPOINT)`,
  String.raw`PERL5?LIB PERL5(?:OPT|DB) RUBY(?:OPT|LIB) GEM_(?:HOME|PATH) BUNDLE_GEMFILE PHPRC PHP_INI_SCAN_DIR`,
  String.raw`CLASSPATH JAVA_(?:HOME|OPTS|TOOL_OPTIONS) (?:JDK)?_JAVA_OPTIONS LUA_(?:INIT|C?PATH)\w*`,
  String.raw`DOTNET_STARTUP_HOOKS CORECLR_PROFILER\w* ERL_(?:[AZ]?FLAGS|LIBS)`,
  // Options that can name a script
  "GUNICORN_CMD_ARGS (?:GNU)?MAKEFLAGS MAKEFILES",
  // Helper programs
  String.raw`GIT_(?:SSH|SSH_COMMAND|EXEC_PATH|EXTERNAL_DIFF|CONFIG\w*) (?:GIT|SSH|SUDO)_ASKPASS`,
  String.raw`(?:GIT_)?(?:EDITOR|PAGER) VISUAL LESS(?:OPEN|CLOSE)`,
];
const CODE_VARIABLE = new RegExp(`^(?:${CODE_VARIABLES.join(" ").replaceAll(" ", "|")})$`);

/**
 * Names the files of one directory, given by relative key. Characters that a name cannot have become `_`.
 *
 * @throws {KvctlError} E_ARGUMENT if two keys get the same name, or a variable cannot hold a value
 */
export function toVariables(entries: Iterable<Pick<Entry, "key" | "value">>): Variable[] {
  const variables = new Map<string, Variable>();
  for (const { key, value } of entries) {
    if (value === null) continue;
    const name = variableName(key);
    const other = variables.get(name);
    if (other !== undefined)
      throw argumentError(`${onOneLine(other.key)} and ${onOneLine(key)} both map to the variable ${name}`);
    if (value.includes("\0"))
      throw argumentError(`${onOneLine(key)} has a NUL byte, which a variable cannot hold`);
    variables.set(name, { name, key, value });
  }
  return [...variables.values()];
}

/** Returns the name of a relative key's variable. */
export function variableName(key: string): string {
  return key.slice(1).replaceAll(/\W|^(?=\d)/gu, "_");
}

/** Reports whether a variable can make a shell, the loader or a language runtime run other code. */
export function loadsCode({ name, value }: Pick<Variable, "name" | "value">): boolean {
  // An interactive sh expands ENV and sources that file. A plain word, as in ENV=production, names a stage.
  return CODE_VARIABLE.test(name) && !(name === "ENV" && /^[\w-]*$/.test(value));
}
