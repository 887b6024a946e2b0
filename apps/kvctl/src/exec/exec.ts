// `exec` runs a command with the keys of some directories in its environment. If possible, the command replaces
// kvctl. Otherwise it is a child in kvctl's process group, so that it keeps the terminal and job control.

import { existsSync } from "node:fs";
import { isHangupIgnored } from "@kv/server/internal";
import { loadsCode, toVariables } from "../apply/variables.ts";
import type { ExitCode } from "../cli/exit-codes.ts";
import type { Call } from "../commands/command.ts";
import { directoryArgument, readDirectories } from "../dump/read-directories.ts";
import { argumentError } from "../errors.ts";
import { watchGroupSignals } from "../process/group-signals.ts";
import { splitInvocation, warnIfInit } from "../process/invocation.ts";
import type { Invocation } from "../process/invocation.ts";
import { prepareLaunch } from "../process/launcher.ts";
import { processStat } from "../process/proc-stat.ts";
import { sendSignal } from "../process/session.ts";
import { forwardedSignals, isFromTerminal, maybeRaiseInterrupt, trapSignals } from "../process/signals.ts";

/** Linux's limit for one variable (MAX_ARG_STRLEN), and its lowest limit for all variables and arguments. */
const VARIABLE_MAX_BYTES = 128 * 1_024;
/** Searches PATH and exits with 126 or 127, whereas Node.js aborts if `execve` fails. */
const ENV_PROGRAM = "/usr/bin/env";

export async function runExec(call: Call): Promise<ExitCode> {
  const { words, command } = splitInvocation(call);
  if (command === null || words.length === 0) throw argumentError("expected DIR… -- COMMAND");
  const env = { ...process.env, ...(await readVariables(call, words.map(directoryArgument))) };
  // Node.js cannot pass on an ignored signal, so under nohup the command needs a session of its own.
  const detached = isHangupIgnored();
  if (!detached) maybeReplaceProcess(command, env);

  warnIfInit(call.printer);
  return maybeRaiseInterrupt(await runAsChild(command, env, detached));
}

async function runAsChild(command: Invocation, env: NodeJS.ProcessEnv, detached: boolean): Promise<ExitCode> {
  const launch = await prepareLaunch();
  await using group = detached ? null : await watchGroupSignals(forwardedSignals());
  let isStarted = false;
  const forward = async (signal: NodeJS.Signals): Promise<void> => {
    const mayBeDuplicate =
      isStarted && group !== null && (isFromTerminal(signal) || (await group.includes(signal)));
    const started = await child.catch(() => null); // a failure to start is thrown below
    if (started === null) return;
    // A command such as `timeout` leaves the group.
    const isInGroup = processStat(started.pid)?.group === processStat(process.pid)?.group;
    if (!mayBeDuplicate || !isInGroup) sendSignal(started.pid, signal);
  };
  trapSignals((signal) => void forward(signal));
  const child = launch(command, { env, detached });
  const { status } = await child;
  isStarted = true;
  return await status;
}

async function readVariables(call: Call, directories: readonly string[]): Promise<Record<string, string>> {
  call.printer.keepPromptsOffStdout();
  await using session = await call.connect({ lists: true });
  const variables = new Map<string, { readonly key: string; readonly value: string }>();
  for (const [at, { files }] of (await readDirectories(session, directories)).entries()) {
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

/** Returns only if the command cannot replace kvctl. `process.execve` needs Node.js 22.15, and closes descriptors. */
function maybeReplaceProcess({ argv, descriptors }: Invocation, env: NodeJS.ProcessEnv): void {
  const mayBeTooLarge = Buffer.byteLength(JSON.stringify([argv, env])) > VARIABLE_MAX_BYTES / 2;
  const looksLikeEnvArgument = /^-|=/.test(argv[0]);
  if (descriptors.length > 0 || mayBeTooLarge || looksLikeEnvArgument || !existsSync(ENV_PROGRAM)) return;
  // Node.js ignores these signals, which the command would inherit. A handled signal reverts to its default.
  for (const signal of ["SIGPIPE", "SIGXFSZ"]) process.on(signal, () => undefined);
  process.execve?.(ENV_PROGRAM, ["env", ...argv], env);
}
