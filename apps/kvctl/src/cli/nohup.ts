// Detects whether kvctl should outlive its terminal (`nohup kvctl exec-watch … &` or `trap '' HUP`). Node.js
// resets ignored signals before any script runs, so this looks for traces that nohup and the shell leave. kvd
// uses the same checks.

import { readFileSync, readlinkSync } from "node:fs";

/** Reports, on a best-effort basis, whether SIGHUP was ignored at startup. */
export function isHangupIgnored(): boolean {
  // The shell sets `_` to the program that it executed.
  return /(?:^|\/)nohup$/.test(process.env["_"] ?? "") || isInputOfNohup() || isIgnoredByParent();
}

/** Detects nohup's stdin: it replaces a terminal with /dev/null, opened write-only. */
function isInputOfNohup(): boolean {
  try {
    if (readlinkSync("/proc/self/fd/0") !== "/dev/null") return false;
    return /^flags:\s*\d*[15]$/m.test(readFileSync("/proc/self/fdinfo/0", "latin1")); // the flags are octal
  } catch {
    return false; // no /proc on this system
  }
}

/** Checks the parent's ignored signals, which children inherit. SIGHUP is the lowest bit of the mask. */
function isIgnoredByParent(): boolean {
  try {
    return /^SigIgn:\s*[\da-f]*[13579bdf]$/m.test(readFileSync(`/proc/${process.ppid}/status`, "latin1"));
  } catch {
    return false; // no /proc, or the parent has exited
  }
}
