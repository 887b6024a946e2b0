// `exec` runs a command with the keys of some directories in its environment. If possible, the command replaces
// kvctl. Otherwise it runs as a child.

import { loadsCode, toVariables } from "../apply/variables.ts";
import type { ExitCode } from "../errors/exit-codes.ts";
import type { Call } from "../cli/command.ts";
import { directoryArgument } from "../tree/read-directories.ts";
import { argumentError } from "../errors/kvctl-error.ts";
import { splitInvocation, warnIfInit } from "../process/invocation.ts";
import { maybeReplaceProcess } from "../process/launcher.ts";
import { maybeRaiseInterrupt } from "../process/signals.ts";
import { runAsChild } from "./child.ts";
import { readKeys } from "./read-keys.ts";

/** Linux's limit for one variable (MAX_ARG_STRLEN). */
const VARIABLE_MAX_BYTES = 128 * 1_024;

export async function runExec(call: Call): Promise<ExitCode> {
  const { words, command } = splitInvocation(call);
  if (command === null || words.length === 0) throw argumentError("expected DIR… -- COMMAND");
  const variables = await readVariables(call, words.map(directoryArgument));
  maybeReplaceProcess(command, variables);

  warnIfInit(call.printer);
  return maybeRaiseInterrupt(await runAsChild(command, variables));
}

async function readVariables(call: Call, directories: readonly string[]): Promise<Record<string, string>> {
  const variables = new Map<string, { readonly key: string; readonly value: string }>();
  for (const [at, { files }] of (await readKeys(call, directories)).entries()) {
    const entries = Array.from(files, ([key, value]) => ({ key, value }));
    for (const { name, key, value } of toVariables(entries))
      variables.set(name, { key: `${directories[at]}${key.slice(1)}`, value });
  }
  for (const [name, { key, value }] of variables) {
    if (loadsCode({ name, value }) && !call.flags.texts("allow-env").includes(name))
      throw argumentError(
        `${key} would set ${name}, which can load code; to allow it, use --allow-env ${name}`,
      );
    if (!value.isWellFormed())
      throw argumentError(`${key} is not valid UTF-8; use kvctl pull for binary values`);
    if (Buffer.byteLength(`${name}=${value}`) >= VARIABLE_MAX_BYTES)
      throw argumentError(
        `${key} exceeds the 128 KiB that a variable can hold; use kvctl pull for large values`,
      );
  }
  return Object.fromEntries(Array.from(variables, ([name, { value }]) => [name, value]));
}
