// `exec-watch` runs a program for each event, one run at a time and in the order of the events.
//
// Events wait in memory for their run. If they waited on the server, a slow program would outlast its history.

import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { argumentError } from "../errors/kvctl-error.ts";
import { ExitCode } from "../errors/exit-codes.ts";
import type { Command } from "../cli/command.ts";
import { WATCH_FLAGS, isDirectoryEvent, watchedEvents } from "./watched-events.ts";
import type { ChangeEvent } from "./watched-events.ts";

export const execWatch: Command = {
  name: "exec-watch",
  usage: "KEY -- PROGRAM [ARGUMENTS…]",
  summary: "run a program for each change of a key, until interrupted",
  details: "Runs never overlap, so the newest value applies last.",
  example: "kvctl exec-watch /config/color -- printenv ETCD_WATCH_VALUE",
  flags: WATCH_FLAGS,
  programAt: 1,
  run: async (call) => {
    const [, program, ...programArguments] = call.words;
    if (program === undefined) throw argumentError("key and command to exec required");
    const [{ inheritance }, { startProgram }] = await Promise.all([
      import("../process/inheritance.ts"),
      import("../process/launcher.ts"),
    ]);
    inheritance();
    const stop = new AbortController();
    let exitCode: ExitCode = ExitCode.Success;
    const runFor = async (event: ChangeEvent): Promise<void> => {
      if (stop.signal.aborted) return;
      const { variables, missing } = variablesOf(event);
      for (const reason of missing) call.printer.warn(reason);
      const problem = await runToExit(() =>
        startProgram([program, ...programArguments], { variables, streams: [1, 2] }),
      );
      if (problem === null) return;
      // etcdctl prints no newline here.
      call.printer.noteText(`exec: ${JSON.stringify(program)}: ${problem}`);
      exitCode = ExitCode.Failed;
      stop.abort();
    };
    let lastRun = Promise.resolve();
    try {
      for await (const event of watchedEvents(call, stop)) {
        if (isDirectoryEvent(event)) call.printer.note(`Ignored dir ${event.node.key} change`);
        else lastRun = lastRun.then(() => runFor(event));
      }
    } finally {
      stop.abort();
    }
    // After an interrupt, wait for the running program. After a failure, exit immediately, because a
    // long-running program would hide that the watch has stopped.
    await lastRun;
    return exitCode;
  },
};

/** Linux's size limit for one variable, including its name and terminator (MAX_ARG_STRLEN). */
const VARIABLE_LIMIT_BYTES = 131_072;

/**
 * Converts an event to environment variables. Values that a variable cannot hold are omitted and reported in
 * `missing`; the program still runs and can read the key itself.
 */
function variablesOf({ action, node }: ChangeEvent): {
  readonly variables: NodeJS.ProcessEnv;
  readonly missing: readonly string[];
} {
  const all = {
    ETCD_WATCH_ACTION: action,
    ETCD_WATCH_KEY: node.key,
    ETCD_WATCH_VALUE: node.value ?? "",
    ETCD_WATCH_MODIFIED_INDEX: String(node.modifiedIndex),
  };
  const variables: NodeJS.ProcessEnv = {};
  const missing: string[] = [];
  for (const [name, text] of Object.entries(all)) {
    const reason = problemOf(name, text);
    if (reason === null) variables[name] = text;
    else {
      variables[name] = undefined; // also hide the value of an enclosing exec-watch
      missing.push(`${name} is not set for the change at index ${node.modifiedIndex}: ${reason}`);
    }
  }
  return { variables, missing };
}

/** Returns why a variable cannot hold `text`, or null if it can. */
function problemOf(name: string, text: string): string | null {
  if (Buffer.byteLength(`${name}=${text}`) >= VARIABLE_LIMIT_BYTES)
    return "too long for an environment variable";
  if (text.includes("\0")) return "environment variables cannot contain NUL bytes";
  // Node.js would pass U+FFFD in place of such bytes.
  return text.isWellFormed() ? null : "not valid UTF-8";
}

/**
 * Runs the program. Resolves to null when it exits, or to the reason why spawning failed. The program's exit code is
 * ignored.
 */
async function runToExit(spawn: () => ChildProcess): Promise<string | null> {
  try {
    // spawn throws some errors synchronously, for example if the script is open for writing.
    await once(spawn(), "exit");
    return null;
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    return "code" in error && error.code === "ENOENT" ? "executable file not found in $PATH" : error.message;
  }
}
