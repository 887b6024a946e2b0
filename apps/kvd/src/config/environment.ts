// Reads flags from ETCD_* environment variables. The command line takes precedence, and an empty variable
// counts as unset.

import { nearest } from "@kv/shared/suggest";
import { KvdError } from "../errors.ts";
import { quote, warnIgnoredFlag } from "./flag-set.ts";
import type { FlagSet } from "./flag-set.ts";
import { isEtcd3Flag, needsSwitch, substituteFor, SWITCH_HINT } from "./etcd3-flags.ts";
import { COMMAND_FLAGS, FLAGS, IGNORED_FLAGS, isFlag, REMOVED_FLAGS } from "./flags.ts";
import type { Logger } from "../log/logger.ts";
import { SECRET_NAME, withoutUserinfo } from "./secrets.ts";

const PREFIX = "ETCD_";
/** A likely mistake by users who know only the program's name. */
const WRONG_PREFIX = "KVD_";
const VARIABLE_FLAGS = Object.keys(FLAGS).filter((name) => !COMMAND_FLAGS.includes(name));

/**
 * Sets the flags that were not given on the command line from their variables, and logs what it used.
 * `etcd3Logger` receives the warnings about variables that exist only in etcd 3.
 *
 * @throws {KvdError} `E_ENVIRONMENT` for a bad value; of several, the last in the order of the flags' names.
 */
export function setFlagsFromEnvironment(
  flags: FlagSet,
  environment: NodeJS.ProcessEnv,
  logger: Pick<Logger, "info" | "warn">,
  etcd3Logger: Pick<Logger, "warn"> = logger,
): void {
  const names = [...VARIABLE_FLAGS, ...IGNORED_FLAGS, ...REMOVED_FLAGS].toSorted();
  const shadowed = new Set(names.filter((name) => isGiven(flags, name)).map(variableOf));
  const known = new Set(names.map(variableOf));
  let problem: KvdError | null = null;

  for (const name of names) {
    const variable = variableOf(name);
    const value = environment[variable] ?? "";
    if (value === "" || shadowed.has(variable)) continue;
    const reason = flags.set(name, value);
    if (reason !== null) {
      problem = new KvdError("E_ENVIRONMENT", `invalid value ${quote(value)} for ${variable}: ${reason}`, {
        fields: { code: "env-invalid" },
      });
    }
    if (IGNORED_FLAGS.has(name)) warnIgnoredFlag(logger, name);
    logger.info(`recognized and used environment variable ${variable}=${withoutUserinfo(value)}`);
  }
  for (const [variable, value = ""] of Object.entries(environment)) {
    if (value === "") continue;
    if (variable.startsWith(WRONG_PREFIX)) {
      const suggestion = PREFIX + variable.slice(WRONG_PREFIX.length);
      // Scripts use KVD_* variables for values that they pass as flags and for the version to download.
      const isSet = shadowed.has(suggestion) || (environment[suggestion] ?? "") !== "";
      if (known.has(suggestion) && !isSet && suggestion !== variableOf("version"))
        logger.warn("environment variable ignored: kvd reads the ETCD_ prefix", {
          code: "env-wrong-prefix",
          variable,
          expected: suggestion,
        });
    }
    if (!variable.startsWith(PREFIX)) continue;
    if (shadowed.has(variable)) {
      logger.info(`recognized environment variable ${variable}, but unused: shadowed by corresponding flag `);
    } else if (!known.has(variable)) {
      const name = flagOf(variable);
      if (isEtcd3Flag(name) && !flags.etcd3.has(name)) flags.etcd3.set(name, value);
      noteIfUnsupported(flags, variable, value);
      const shown = SECRET_NAME.test(variable) ? variable : `${variable}=${withoutUserinfo(value)}`;
      const hint = hintFor(variable, value);
      (isEtcd3Flag(name) ? etcd3Logger : logger).warn(`unrecognized environment variable ${shown}`, {
        code: "env-unrecognized",
        ...(hint === null ? {} : { hint }),
      });
    }
  }
  if (problem !== null) throw problem;
}

/** Returns the names of the ETCD_ variables that are set. */
export function etcdVariables(environment: NodeJS.ProcessEnv): readonly string[] {
  return Object.keys(environment).filter((name) => name.startsWith(PREFIX) && environment[name] !== "");
}

/** Some etcd container images enable authentication when this variable is set. */
const IMAGE_ROOT_PASSWORD = "ETCD_ROOT_PASSWORD";

/** Records the variable if ignoring it could change the data that is served or weaken security. */
function noteIfUnsupported(flags: FlagSet, variable: string, value: string): void {
  const name = flagOf(variable);
  const substitute = isEtcd3Flag(name) && !needsSwitch(name) ? substituteFor(name, value) : null;
  if (substitute === null) return;
  const fields = { code: "unsupported-setting" };
  flags.addUnsupported(
    name,
    new KvdError("E_UNSUPPORTED", `${variable} is not supported: ${substitute}`, { fields }),
  );
}

/** Suggests an alternative to an unrecognized variable. */
function hintFor(variable: string, value: string): string | null {
  if (variable === IMAGE_ROOT_PASSWORD) return "this does not enable authentication; run kvctl auth enable";
  const name = flagOf(variable);
  if (isEtcd3Flag(name)) return substituteFor(name, value) ?? SWITCH_HINT;
  const suggestion = nearest(name, VARIABLE_FLAGS);
  return suggestion === null ? null : `did you mean ${variableOf(suggestion)}?`;
}

/** `data-dir` → `ETCD_DATA_DIR`. */
function variableOf(name: string): string {
  return PREFIX + name.toUpperCase().replaceAll("-", "_");
}

/** `ETCD_DATA_DIR` → `data-dir`. */
function flagOf(variable: string): string {
  return variable.slice(PREFIX.length).toLowerCase().replaceAll("_", "-");
}

function isGiven(flags: FlagSet, name: string): boolean {
  return isFlag(name) ? flags.isSet(name) : flags.ignored.includes(name);
}
