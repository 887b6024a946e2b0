/** Returns `isPresent`. If it is false, prints a notice, or throws if prerequisites are required. */
export function hasPrerequisite(name: string, isPresent: boolean): boolean;

/** Checks the prerequisite that a program exits with 0 for harmless arguments. Default: `--version`. */
export function isInstalled(program: string, args?: readonly string[]): boolean;
