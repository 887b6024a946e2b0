// `pull` writes a directory's keys to files. It starts from a linearizable read, because a stale member could roll
// back the files, which serve the program in the meantime.

import { EtcdErrorCode, systemClock } from "@kv/client";
import { isCode } from "@kv/client/internal";
import { messageOf } from "@kv/shared/error-message";
import { textToBytes } from "@kv/store";
import { ExitCode, programStatus } from "../errors/exit-codes.ts";
import type { Call } from "../cli/command.ts";
import { followDirectory } from "../tree/follow-directory.ts";
import { failureLine, untilAborted } from "../connection/outage.ts";
import {
  checkExactBytes,
  directoryArgument,
  readDirectories,
  relativeKey,
} from "../tree/read-directories.ts";
import type { DirectoryState } from "../tree/read-directories.ts";
import { KvctlError, argumentError, codeOf, failure } from "../errors/kvctl-error.ts";
import { systemReason } from "../io/text-file.ts";
import { inheritance } from "../process/inheritance.ts";
import { runShell } from "../process/shell.ts";
import { trapTermination } from "../process/signals.ts";
import { runDebounced } from "./debounce.ts";
import { Folder } from "./folder.ts";
import type { Hook } from "./folder.ts";
import { MANIFEST_NAME } from "./manifest.ts";
import { parseOwner } from "./permissions.ts";

const DEFAULT_COMMAND_TIMEOUT_MS = 30_000;

interface Pull {
  readonly call: Call;
  readonly directory: string;
  readonly folder: Folder;
  readonly signal: AbortSignal;
}

export async function runPull(call: Call): Promise<ExitCode> {
  const { words, flags } = call;
  const path = flags.text("to") ?? "";
  if (words.length !== 1 || path === "") throw argumentError("expected DIR --to FOLDER");
  if (!path.isWellFormed()) throw argumentError("--to must be valid UTF-8");
  if (process.platform === "win32") throw argumentError("pull needs POSIX file permissions");
  const directory = directoryArgument(words[0]);
  const mode = flags.text("mode");
  if (mode !== undefined && !/^0?[4-7][0-7]{2}$/.test(mode))
    throw argumentError(
      `--mode needs octal permissions that let the owner read, such as 0644, got '${mode}'`,
    );
  if (flags.has("cmd-timeout") && !flags.has("check-cmd") && !flags.has("reload-cmd"))
    throw argumentError("--cmd-timeout requires --check-cmd or --reload-cmd");
  inheritance(); // for the commands
  const owner = flags.text("owner");
  const permissions = {
    ...(owner === undefined ? {} : await parseOwner(owner)),
    mode: mode === undefined ? undefined : Number.parseInt(mode, 8),
  };
  await call.credentials();

  using termination = trapTermination();
  const { signal } = termination;
  const hooks = { check: hookOf(call, "check-cmd", signal), reload: hookOf(call, "reload-cmd", signal) };
  try {
    const folder = await Folder.open(path, {
      directory,
      permissions,
      ...hooks,
      warn: (message) => call.printer.warn(message),
    });
    await (flags.has("watch") ? watch : pullOnce)({ call, directory, folder, signal });
    return ExitCode.Success;
  } catch (error) {
    if (signal.aborted) return programStatus(signal.reason);
    throw reportable(error, call);
  }
}

async function pullOnce(pull: Pull): Promise<void> {
  const { call, directory, folder, signal } = pull;
  await using session = await untilAborted(call.connect({ lists: true }), signal);
  const [state] = await untilAborted(readDirectories(session, [directory], "all"), signal).catch(
    (error: unknown) => {
      if (!isCode(error, EtcdErrorCode.KeyNotFound)) throw error;
      return [{ files: new Map<string, string>(), etcdIndex: error.index ?? 0 }];
    },
  );
  // With neither keys nor files, the program has no configuration. The directory is probably misspelled.
  if (
    state?.files.size === 0 &&
    !call.flags.has("allow-empty") &&
    (await folder.manifest()).files.length === 0
  )
    throw failure(`${directory} has no keys; if that is expected, use --allow-empty`);
  if (state !== undefined) await update(pull, state);
  await folder.maybeReload();
}

async function watch(pull: Pull): Promise<void> {
  const { call, directory, folder, signal } = pull;
  const succeeds = async (step: () => Promise<void>): Promise<boolean> => {
    try {
      await step();
      return true;
    } catch (error) {
      if (!signal.aborted) call.printer.warn(`${failureLine(reportable(error, call))}; retrying`);
      return false;
    }
  };
  // A reload that an earlier run has left does not depend on the cluster.
  await succeeds(() => folder.maybeReload());
  const follow = (preserveBytes: boolean): Promise<void> =>
    followDirectory(call, directory, { preserveBytes, signal }, (cache, stop) => {
      const copy = (): DirectoryState => ({
        files: new Map(Array.from(cache.files, ([key, { value }]) => [relativeKey(directory, key), value])),
        etcdIndex: cache.etcdIndex,
      });
      const attempt = async (): Promise<boolean> => {
        const isUpdated = await succeeds(() => {
          if (!preserveBytes)
            checkExactBytes(Array.from(cache.files, ([key, { value }]) => ({ key, value })));
          return update(pull, copy());
        });
        return (await succeeds(() => folder.maybeReload())) && isUpdated;
      };
      return runDebounced((onChange) => cache.onChange(onChange), attempt, stop);
    });
  try {
    await follow(true);
  } catch (error) {
    if (!isCode(error, EtcdErrorCode.NotImplemented)) throw error;
    // etcd cannot return a binary value. Keep the files and keep watching until the value is replaced.
    await follow(false);
  }
}

async function update(
  { call, directory, folder }: Pull,
  { files, etcdIndex }: DirectoryState,
): Promise<void> {
  if (files.size === 0 && !call.flags.has("allow-empty")) {
    call.printer.warn(`${directory} has no keys, so the files are kept; to delete them, use --allow-empty`);
    return;
  }
  const wanted = new Map(
    Array.from(files, ([key, value]) => [key.slice(1), Buffer.from(textToBytes(value))]),
  );
  const plan = await folder.update(wanted, etcdIndex);
  if (plan !== null)
    call.printer.note(
      `pulled index ${etcdIndex}: ${plan.writes.size} written, ${plan.deletions.length} deleted`,
    );
}

function hookOf({ flags }: Call, flag: "check-cmd" | "reload-cmd", stop: AbortSignal): Hook | null {
  const command = flags.text(flag);
  if (command === undefined) return null;
  if (command.trim() === "") throw argumentError(`--${flag} needs a command`);
  const timeoutMs = flags.durationMs("cmd-timeout") ?? DEFAULT_COMMAND_TIMEOUT_MS;
  if (timeoutMs === 0) throw argumentError("--cmd-timeout must be greater than 0");
  const isCheck = flag === "check-cmd";
  return async (path, etcdIndex) => {
    const timeout = new AbortController();
    const cancel = systemClock.after(timeoutMs, () => timeout.abort());
    try {
      await runShell(command, {
        variables: { KV_DIR: path, KV_INDEX: String(etcdIndex) },
        streams: [1, 2],
        signal: AbortSignal.any([stop, timeout.signal]),
        keepsBackground: !isCheck, // a reload may restart its program
      });
    } catch (cause) {
      const reason = timeout.signal.aborted ? `timed out after ${timeoutMs} ms` : messageOf(cause);
      const effect = isCheck ? ", so the files are unchanged" : "";
      throw new KvctlError("E_COMMAND", `Error:  --${flag} failed${effect}: ${reason}`, { cause });
    } finally {
      cancel();
    }
  };
}

/** Converts a file system error to a message for the user. It omits staging paths, which no longer exist. */
function reportable(error: unknown, { flags }: Call): unknown {
  if (!(error instanceof Error && "syscall" in error)) return error;
  const path = String("dest" in error ? error.dest : "path" in error ? error.path : "");
  const target = path === "" || path.includes(MANIFEST_NAME) ? flags.text("to") : path;
  const reason =
    error.syscall === "mkdir" && codeOf(error) === "EEXIST" ? "not a directory" : systemReason(error);
  return new KvctlError("E_FILE", `Error:  cannot write to ${target}: ${reason}`, { cause: error });
}
