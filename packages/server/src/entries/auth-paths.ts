// The store paths of authentication that other parts of the server need.

/** The key whose value is `true` while authentication is enabled. */
export const AUTH_ENABLED_PATH = "/2/enabled";

/** With a lease ID appended, the key that marks a revocation in progress. See propose/lease-fence.ts. */
export const LEASE_FENCE_PREFIX = "/2/revoking-";

/** The key that signs tokens. It is outside /2, which a migration copies to other clusters. */
export const TOKEN_KEY_PATH = "/0/token_key";

/** Whether a write to this path can change who has access: it is a user, a role, the enabled flag or the token key. */
export function isAccountPath(path: string): boolean {
  return path === TOKEN_KEY_PATH || (/^\/2(?:\/|$)/.test(path) && !path.startsWith(LEASE_FENCE_PREFIX));
}
