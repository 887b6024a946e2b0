// The store path that both authentication and the proposer read.

/** The key whose value is `true` while authentication is enabled. */
export const AUTH_ENABLED_PATH = "/2/enabled";
