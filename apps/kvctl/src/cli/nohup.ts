// Whether kvctl was started to outlive its terminal: `nohup kvctl exec-watch … &`, `trap '' HUP`. Signals that are to be
// ignored Node.js has set back before any script runs, so it has to be told by what nohup and shells leave behind. kvd looks
// in the same places.

import { readFileSync, readlinkSync } from "node:fs";

/** Whether SIGHUP was ignored at the start, as far as that can be seen. */
export function isHangupIgnored(): boolean {
  // The shell's variable `_` has the program that it has called.
  return /(?:^|\/)nohup$/.test(process.env["_"] ?? "") || isInputOfNohup() || isIgnoredByParent();
}

/** In the place of a terminal nohup gives /dev/null, open for writing alone. */
function isInputOfNohup(): boolean {
  try {
    if (readlinkSync("/proc/self/fd/0") !== "/dev/null") return false;
    return /^flags:\s*\d*[15]$/m.test(readFileSync("/proc/self/fdinfo/0", "latin1")); // octal
  } catch {
    return false; // a system without /proc
  }
}

/** What is ignored there is ignored by all that it starts. SIGHUP is the lowest bit of the mask. */
function isIgnoredByParent(): boolean {
  try {
    return /^SigIgn:\s*[\da-f]*[13579bdf]$/m.test(readFileSync(`/proc/${process.ppid}/status`, "latin1"));
  } catch {
    return false; // a system without /proc, or the parent has gone
  }
}
