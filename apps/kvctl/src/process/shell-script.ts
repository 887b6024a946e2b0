// Reads a calling shell's script for signs that kvctl did not start with that shell's own state. A subshell or a
// wrapper that changes the state and then replaces itself with kvctl leaves no trace in the process.

const COMMAND_START = String.raw`(?:^|[\0\n;&|({]|\b(?:do|then|else|if|while|until|exec)\s)\s*(?:\w+=\S*\s+)*`;
const KVCTL = String.raw`"?(?:(?:\S*/)?(?:kv|kvctl|node)\b|\$\{?(?:@|\w*kv))`;
const RUNS_KVCTL = new RegExp(COMMAND_START + KVCTL, "i");

/** Whether the script has kvctl as a command, as opposed to an argument of another program. */
export function runsKvctl(script: string): boolean {
  return RUNS_KVCTL.test(script);
}

/** Whether the script may set a limit for only some of its commands. */
export function mayChangeLimit(script: string): boolean {
  return /\bprlimit\b|(?<!\$)[({][^(){}]*\bulimit\b/.test(script);
}

/** Whether the script may stop ignoring a signal for only some of its commands. */
export function mayResetSignals(script: string): boolean {
  return /--default-signal|[({][^(){}]*\btrap +- /.test(script);
}
