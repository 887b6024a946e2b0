// Detects whether the process was started with SIGHUP ignored (`nohup kvd &`). An inherited ignore should be
// preserved, but Node.js resets all signal dispositions before any script runs. This module looks for
// evidence of the common cases instead:
//
//   nohup kvd &                     the shell's `_` variable names nohup, or a stream is as nohup leaves it
//   nohup sh -c '… kvd …' &         the parent ignores SIGHUP
//   trap '' HUP; kvd &              the parent ignores SIGHUP
//
// No evidence remains if nohup has no terminal to redirect and `_` is lost, as in dash or after bash's `exec`.

import { readFileSync, readlinkSync } from "node:fs";
import { constants } from "node:os";
import { basename } from "node:path";

const ACCESS_MODE = 0o3;
const WRITE_ONLY = 0o1;

let isIgnored: boolean | undefined;

/** Whether SIGHUP appears to have been ignored at startup. The first call decides, because the parent may exit. */
export function isHangupIgnored(): boolean {
  return (isIgnored ??=
    basename(process.env["_"] ?? "") === "nohup" || isNohupStdin() || isNohupStdout() || isIgnoredByParent());
}

/** Whether stdin is a write-only /dev/null, which nohup substitutes for a terminal. */
function isNohupStdin(): boolean {
  try {
    if (readlinkSync("/proc/self/fd/0") !== "/dev/null") return false;
    const flags = /^flags:\s*(\d+)/m.exec(readFileSync("/proc/self/fdinfo/0", "latin1"))?.[1] ?? "0";
    return (Number.parseInt(flags, 8) & ACCESS_MODE) === WRITE_ONLY;
  } catch {
    return false; // no /proc
  }
}

function isNohupStdout(): boolean {
  try {
    return basename(readlinkSync("/proc/self/fd/1")) === "nohup.out";
  } catch {
    return false; // no /proc
  }
}

/** Whether the parent process ignores SIGHUP now. */
function isIgnoredByParent(): boolean {
  try {
    const mask =
      /^SigIgn:\s*([0-9a-f]+)/m.exec(readFileSync(`/proc/${process.ppid}/status`, "latin1"))?.[1] ?? "0";
    return ((BigInt(`0x${mask}`) >> BigInt(constants.signals.SIGHUP - 1)) & 1n) === 1n;
  } catch {
    return false; // no /proc, or the parent has exited
  }
}
