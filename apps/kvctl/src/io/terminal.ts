// Detects terminals and their capabilities.

import { fstatSync } from "node:fs";

type Environment = Readonly<Record<string, string | undefined>>;

export function isTerminal(fd: number): boolean {
  try {
    // Check this first, because loading node:tty takes as long as the rest of kvctl's startup.
    if (!fstatSync(fd).isCharacterDevice()) return false;
  } catch {
    return false; // the descriptor is closed
  }
  return process.getBuiltinModule("node:tty").isatty(fd);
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
