// ETCD_ variables: every flag has one, the command line beats it, an empty one counts as not set.

import { KvdError } from "./errors.ts";
import { ignoredFlagText, quote } from "./flag-set.ts";
import type { FlagSet } from "./flag-set.ts";
import { isFlagOfEtcd3, substituteFor } from "./flags-of-etcd3.ts";
import { FLAGS, IGNORED_FLAGS, isFlag, REMOVED_FLAGS } from "./flags.ts";
import type { Logger } from "./logger.ts";
import { nearest } from "./nearest.ts";

const PREFIX = "ETCD_";
/** What somebody may take for it who only knows the program's name. */
const WRONG_PREFIX = "KVD_";

/**
 * Sets the flags that were not given on the command line from their variables, and logs what it used.
 *
 * @throws {KvdError} `E_ENVIRONMENT` for a bad value; of several, the last in the order of the flags' names.
 */
export function setFlagsFromEnvironment(
  flags: FlagSet,
  environment: NodeJS.ProcessEnv,
  logger: Logger,
): void {
  const names = [...Object.keys(FLAGS), ...IGNORED_FLAGS, ...REMOVED_FLAGS].toSorted();
  const shadowed = new Set(names.filter((name) => isGiven(flags, name)).map(variableOf));
  const known = new Set(names.map(variableOf));
  let problem: KvdError | null = null;

  for (const name of names) {
    const variable = variableOf(name);
    const value = environment[variable] ?? "";
    if (value === "" || shadowed.has(variable)) continue;
    const reason = flags.set(name, value);
    if (reason !== null) {
      problem = new KvdError("E_ENVIRONMENT", `invalid value ${quote(value)} for ${variable}: ${reason}`);
    }
    if (IGNORED_FLAGS.has(name)) logger.warn(ignoredFlagText(name));
    logger.info(`recognized and used environment variable ${variable}=${value}`);
  }
  for (const [variable, value = ""] of Object.entries(environment)) {
    if (value === "") continue;
    if (variable.startsWith(WRONG_PREFIX)) {
      const meant = PREFIX + variable.slice(WRONG_PREFIX.length);
      // Scripts keep there what they give to flags, and the version that they fetch.
      const isSet = shadowed.has(meant) || (environment[meant] ?? "") !== "";
      if (known.has(meant) && !isSet && meant !== variableOf("version"))
        logger.warn(`environment variable ${variable} has no effect: did you mean ${meant}?`);
    }
    if (!variable.startsWith(PREFIX)) continue;
    if (shadowed.has(variable)) {
      logger.info(`recognized environment variable ${variable}, but unused: shadowed by corresponding flag `);
    } else if (!known.has(variable)) {
      const shown = SECRET.test(variable) ? variable : `${variable}=${value}`;
      logger.warn(`unrecognized environment variable ${shown}${cureOf(variable, value)}`);
    }
  }
  if (problem !== null) throw problem;
}

/** Images of etcd set passwords of users so, for scripts of theirs. */
const SECRET = /PASS|SECRET|TOKEN|CREDENTIAL/;
/** Some of them switch authentication on by it. */
const PASSWORD_OF_IMAGES = "ETCD_ROOT_PASSWORD";

/** On a command line some flags of etcd 3 stop the start: who sets them counts on being protected. */
function cureOf(variable: string, value: string): string {
  if (variable === PASSWORD_OF_IMAGES) return ": kvd asks for passwords after `kvctl auth enable` only";
  const name = flagOf(variable);
  if (isFlagOfEtcd3(name)) {
    const substitute = substituteFor(name, value);
    return substitute === null ? "" : `: ${substitute}`;
  }
  const meant = nearest(name, Object.keys(FLAGS));
  return meant === null ? "" : `: did you mean ${variableOf(meant)}?`;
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
