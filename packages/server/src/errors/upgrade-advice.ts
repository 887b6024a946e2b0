// The advice that errors, log messages, the banner and the console give if a feature needs a higher feature level.
// It names the newest level, whichever the feature needs, so that one upgrade enables all that the manual describes.

/** The feature level to advise. */
export const ADVISED_LEVEL = 3;

/** The command that raises a running cluster to that level. */
export const UPGRADE_COMMAND: string = `kvctl cluster upgrade --level ${ADVISED_LEVEL}`;
