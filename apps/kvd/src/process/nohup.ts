// Whether this process was started so that it survives its terminal (`nohup kvd &`). A signal that is
// ignored at the start of a program is to stay ignored, but Node.js resets all of them before any script
// runs, and nothing tells how they were. So the traces of the usual ways are looked for:
//
//   nohup kvd &                     the shell's variable `_` names nohup, or standard input is as nohup leaves it
//   nohup sh -c '… kvd …' &         the parent ignores the signal, and its children inherit that
//   trap '' HUP; kvd &              the same

import { readFileSync, readlinkSync } from "node:fs";
import { constants } from "node:os";
import { basename } from "node:path";
import process from "node:process";

const ACCESS_MODE = 0o3;
const WRITE_ONLY = 0o1;

/** Whether SIGHUP was ignored when this process was started, as far as traces of it are left. */
export function isHangupIgnored(): boolean {
  return basename(process.env["_"] ?? "") === "nohup" || isInputOfNohup() || isIgnoredBy(process.ppid);
}

/** In place of a terminal nohup gives a descriptor that cannot be read. */
function isInputOfNohup(): boolean {
  try {
    if (readlinkSync("/proc/self/fd/0") !== "/dev/null") return false;
    const flags = /^flags:\s*(\d+)/m.exec(readFileSync("/proc/self/fdinfo/0", "latin1"))?.[1] ?? "0";
    return (Number.parseInt(flags, 8) & ACCESS_MODE) === WRITE_ONLY;
  } catch {
    return false; // a system without /proc
  }
}

function isIgnoredBy(pid: number): boolean {
  try {
    const mask = /^SigIgn:\s*([0-9a-f]+)/m.exec(readFileSync(`/proc/${pid}/status`, "latin1"))?.[1] ?? "0";
    return ((BigInt(`0x${mask}`) >> BigInt(constants.signals.SIGHUP - 1)) & 1n) === 1n;
  } catch {
    return false; // a system without /proc, or the parent has gone
  }
}
