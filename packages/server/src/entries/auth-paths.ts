// The store paths of authentication that other parts of the server need.

/** The key whose value is `true` while authentication is enabled. */
export const AUTH_ENABLED_PATH = "/2/enabled";

/** With a lease ID appended, the key that marks a revocation in progress. See propose/lease-fence.ts. */
export const LEASE_FENCE_PREFIX = "/2/revoking-";

/** The key that signs tokens. It is outside /2, which a migration copies to other clusters. */
export const TOKEN_KEY_PATH = "/0/token_key";
