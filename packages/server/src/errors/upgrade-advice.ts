// The advice that errors, log messages, the banner and the console give if a feature needs a higher feature level.

/** The command that raises a running cluster to the newest level, which enables all that the manual describes. */
export const UPGRADE_COMMAND = "kvctl cluster upgrade";
