// Reads a calling shell's script for signs that kvctl did not start with that shell's own state. A subshell or a
// wrapper that changes the state and then replaces itself with kvctl leaves no trace in the process.

const COMMAND_START = String.raw`(?:^|[\0\n;&|({]|\b(?:do|then|else|if|while|until|exec)\s)\s*(?:\w+=\S*\s+)*`;
const KVCTL = String.raw`"?(?:(?:\S*/)?(?:kv|kvctl|node)\b|\$\{?(?:@|\w*kv))`;
const RUNS_KVCTL = new RegExp(COMMAND_START + KVCTL, "i");

/** A command in the background, after which the script continues while kvctl starts. */
const BACKGROUND = /(?<![&|<>])&(?![&>])/;

/** Whether the script has kvctl as a command, as opposed to an argument of another program. */
export function runsKvctl(script: string): boolean {
  return RUNS_KVCTL.test(script);
}

/** Whether the script may set a limit for only some of its commands. */
export function mayChangeLimit(script: string): boolean {
  return (
    /\bprlimit\b|(?<!\$)[({][^(){}]*\bulimit\b/.test(script) || /\bulimit\b/.test(afterBackground(script))
  );
}

/** Whether the script may ignore a signal for only some of its commands. */
export function mayChangeSignals(script: string): boolean {
  return (
    /--default-signal|[({][^(){}]*\btrap +- /.test(script) ||
    /\btrap +(?:''|"")/.test(afterBackground(script))
  );
}

/** Whether the script ignores signals by name, and SIGQUIT is not one of them. */
export function keepsQuit(script: string): boolean {
  return /\btrap +(?:''|"")/.test(script) && !script.includes("QUIT");
}

function afterBackground(script: string): string {
  const start = script.search(BACKGROUND);
  return start < 0 ? "" : script.slice(start);
}
