// The paths in the auth namespace that affect how an entry is proposed.

/** The key whose value is `true` while authentication is enabled. */
export const AUTH_ENABLED_PATH = "/2/enabled";

/** With a lease ID appended, the key that marks a revocation in progress. See propose/lease-fence.ts. */
export const LEASE_FENCE_PREFIX = "/2/revoking-";
