// Detects terminals and their capabilities.

import { closeSync, fstatSync } from "node:fs";

type Environment = Readonly<Record<string, string | undefined>>;

export function isTerminal(fd: number): boolean {
  // Check the type first, because loading node:tty takes as long as the rest of kvctl's startup.
  return isDevice(fd) && process.getBuiltinModule("node:tty").isatty(fd);
}

/**
 * Exits without changing the terminal. Node.js resets each open terminal to the modes that it had at startup, which
 * would undo the changes of a command, a pager or an editor.
 */
export function exitProcess(code: number): never {
  for (const fd of [0, 1, 2]) if (isDevice(fd)) closeSync(fd);
  process.exit(code);
}

function isDevice(fd: number): boolean {
  try {
    return fstatSync(fd).isCharacterDevice();
  } catch {
    return false; // the descriptor is closed
  }
}

/**
 * Reports whether to use colors on a terminal (no-color.org). Unlike in Node.js, NO_COLOR overrides
 * FORCE_COLOR.
 */
export function hasColors({ NO_COLOR: noColor = "", TERM: term = "" }: Environment): boolean {
  return noColor === "" && term !== "" && term !== "dumb";
}

/** Reports whether the terminal supports cursor movement. */
export function isScreen({ TERM: term = "" }: Environment): boolean {
  return term !== "" && term !== "dumb";
}
