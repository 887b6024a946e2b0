// Reads the directories of `exec`, with the hidden keys that --hidden names, and within --wait.

import { systemClock } from "@kv/client";
import { canMove, homeOf } from "@kv/store/internal";
import { loadsCode, variableName } from "../apply/variables.ts";
import type { Call } from "../cli/command.ts";
import { failureLine, retryOutages, untilAborted } from "../connection/outage.ts";
import { argumentError, failure } from "../errors/kvctl-error.ts";
import { isHidden, isWithin, rootOf } from "../tree/key-path.ts";
import { hasMoves } from "../tree/moved-key.ts";
import { readDirectories } from "../tree/read-directories.ts";
import type { DirectoryState } from "../tree/read-directories.ts";
import { hasHiddenKeys } from "../tree/version-key.ts";

/** Even the shortest wait leaves a healthy cluster time to respond. */
const WAIT_MIN_MS = 1_000;

/** @throws the last failure if the cluster is still unavailable after --wait */
export async function readKeys(
  call: Call,
  directories: readonly string[],
): Promise<readonly DirectoryState[]> {
  const { flags, printer } = call;
  const hidden = flags.texts("hidden").map(rootOf);
  if (!hidden.every(isHidden)) throw argumentError("--hidden needs a key with a name that starts with _");
  const waitMs = flags.durationMs("wait") ?? 0;
  printer.keepPromptsOffStdout();
  const attempt = (): Promise<readonly DirectoryState[]> => readOnce(call, directories, hidden);
  if (waitMs === 0) return attempt();

  await call.credentials(); // a prompt does not count towards the wait
  let problem: Error | null = null;
  const onOutage = (error: Error): void => {
    if (problem === null) printer.warn(`${failureLine(error)}; retrying`);
    problem = error;
  };
  const deadline = new AbortController();
  const cancel = systemClock.after(Math.max(waitMs, WAIT_MIN_MS), () =>
    deadline.abort(problem ?? failure("the cluster did not respond before --wait expired")),
  );
  return untilAborted(retryOutages(attempt, deadline.signal, onOutage), deadline.signal).finally(cancel);
}

async function readOnce(
  call: Call,
  directories: readonly string[],
  hidden: readonly string[],
): Promise<readonly DirectoryState[]> {
  await using session = await call.connect({ lists: true });
  const states = await readDirectories(session, directories, hidden);
  const keys = states.flatMap(({ files }) => [...files.keys()]);
  const missing = hidden.find((root) => !keys.some((key) => isWithin(key, root)));
  if (missing !== undefined)
    throw failure(`--hidden: there is no key ${missing.slice(1)} in ${directories.join(" or ")}`);
  for (const directory of hidden.length === 0 ? directories : [])
    if (await hasHiddenKeys(session.client, directory, { stale: false, signal: session.signal }))
      call.printer.warn(
        `apply has stored hidden keys in ${directory}, whose names start with _; to pass one to the command, use --hidden KEY`,
      );
  if (keys.every((key) => homeOf(key) === key) || !(await hasMoves(session))) return states;
  return states.map((state) => withOwnNames(state, call.flags.texts("allow-env")));
}

/** Adds each moved key under its own name too, unless that variable is taken or would be rejected. */
function withOwnNames({ files, etcdIndex }: DirectoryState, allowed: readonly string[]): DirectoryState {
  const taken = new Set(Array.from(files.keys(), variableName));
  const named = new Map(files);
  for (const [key, value] of files) {
    const name = variableName(homeOf(key));
    if (taken.has(name) || !canMove(key) || (loadsCode({ name, value }) && !allowed.includes(name))) continue;
    taken.add(name);
    named.set(homeOf(key), value);
  }
  return { files: named, etcdIndex };
}
