// Authenticates and authorizes requests. Hot path: with auth disabled it checks one flag, and with auth
// enabled it is synchronous for cached passwords.

import { cancelledError, isCancelled } from "../propose/cancellation.ts";
import type { RequestContext } from "../server-api.ts";
import type { AuthStore } from "./auth-store.ts";
import { parseCredentials } from "./credentials.ts";
import type { AuthFailureLog, Origin } from "./failure-log.ts";
import type { Passwords } from "./passwords.ts";
import { covers } from "./permissions.ts";
import { allows, GUEST_ROLE_NAME, ROOT_ROLE, ROOT_ROLE_NAME, type KeyAccess } from "./role.ts";
import type { User } from "./user.ts";

/** The caller of a request and its permissions. */
export interface Identity {
  /** `open`: auth is disabled. `guest`: no credentials. `refused`: invalid credentials. */
  readonly kind: "open" | "guest" | "user" | "refused";
  readonly name: string | null;
  readonly isRoot: boolean;
  /** Key patterns. */
  readonly read: readonly string[];
  readonly write: readonly string[];
}

/** The parts of a request that authorization needs besides the credentials. */
interface Sender extends Origin, RequestContext {
  readonly method: string;
}

/** The time of ten password checks. After a restart the cache is empty, so waits can reach seconds. */
const USUAL_WAIT_MS = 500;

/** The identity of every caller while auth is disabled. */
export const OPEN: Identity = {
  kind: "open",
  name: null,
  isRoot: true,
  read: ROOT_ROLE.permissions.read ?? [],
  write: ROOT_ROLE.permissions.write ?? [],
};
const DENIED: Identity = { kind: "refused", name: null, isRoot: false, read: [], write: [] };

/**
 * Authorizes requests. Its promises reject with `EtcdError` 300 if the password queue is full, or if the
 * client of a delayed write has disconnected.
 */
export class Authorizer {
  readonly #store: AuthStore;
  readonly #passwords: Passwords;
  readonly #failures: AuthFailureLog | null;

  constructor(store: AuthStore, passwords: Passwords, failures: AuthFailureLog | null = null) {
    this.#failures = failures;
    this.#store = store;
    this.#passwords = passwords;
  }

  /** Whether auth is enabled. If not, all requests are allowed. */
  get isEnabled(): boolean {
    return this.#store.isEnabled;
  }

  /** Checks access to a key. Without credentials, the guest role applies. */
  mayAccess(
    authorization: string | undefined,
    access: KeyAccess,
    from: Sender | null = null,
  ): boolean | Promise<boolean> {
    if (!this.isEnabled) return true;
    if (authorization === undefined || authorization === "") {
      const guest = this.#store.role(GUEST_ROLE_NAME);
      // As in etcd 2.3.8, guests need no prefix pattern for a recursive request.
      if (guest !== null && allows(guest, { ...access, recursive: false })) return true;
      this.#failures?.permissionDenied(null, access, from);
      return false;
    }
    return this.#authenticated(authorization, from, (user) => {
      const isAllowed = this.#mayAccess(user, access);
      if (!isAllowed) this.#failures?.permissionDenied(user.name, access, from);
      return isAllowed;
    });
  }

  /** Checks whether the caller has the role `root`. */
  isRoot(authorization: string | undefined, from: Sender | null = null): boolean | Promise<boolean> {
    if (!this.isEnabled) return true;
    return this.#authenticated(
      authorization ?? "",
      from,
      (user) => user.roles?.includes(ROOT_ROLE_NAME) === true,
    );
  }

  /**
   * Returns the caller's identity. Unlike other responses, it distinguishes bad credentials from missing
   * permissions.
   */
  async identify(authorization: string | undefined, from: Sender | null = null): Promise<Identity> {
    if (!this.isEnabled) return OPEN;
    if (authorization === undefined || authorization === "") {
      return { kind: "guest", name: null, isRoot: false, ...this.#patternsOf([GUEST_ROLE_NAME]) };
    }
    const users: User[] = [];
    const isKnown = await this.#authenticated(authorization, from, (user) => users.push(user) > 0);
    const [user] = users;
    if (!isKnown || user === undefined) return DENIED;
    const roles = user.roles ?? [];
    return {
      kind: "user",
      name: user.name,
      isRoot: roles.includes(ROOT_ROLE_NAME),
      ...this.#patternsOf(roles),
    };
  }

  /**
   * Checks an identity's access to a clean key. Unlike in `mayAccess`, guests too need a prefix pattern for a
   * recursive request. `/dir/*` covers `/dir` itself, as it does in v2 for a key sent as `/dir/`.
   */
  permits(identity: Identity, access: KeyAccess, from: Sender | null = null): boolean {
    if (isPermitted(identity, access)) return true;
    this.#failures?.permissionDenied(identity.name, access, from);
    return false;
  }

  #patternsOf(roleNames: readonly string[]): Pick<Identity, "read" | "write"> {
    const roles = roleNames.map((name) => this.#store.role(name)).filter((role) => role !== null);
    return {
      read: [...new Set(roles.flatMap(({ permissions }) => permissions.read ?? []))],
      write: [...new Set(roles.flatMap(({ permissions }) => permissions.write ?? []))],
    };
  }

  #authenticated(
    authorization: string,
    from: Sender | null,
    isAllowed: (user: User) => boolean,
  ): boolean | Promise<boolean> {
    const credentials = parseCredentials(authorization);
    if (credentials === null) return false;
    const user = this.#store.user(credentials.name);
    if (user === null) {
      this.#failures?.failedLogin(credentials.name, "no such user", from);
      return false;
    }
    const isValid = this.#passwords.verify(credentials.password, user.password);
    if (isValid === true) return isAllowed(user);
    const startMs = performance.now();
    return isValid.then((wasValid) => {
      if (wasValid && from !== null && isAbandoned(from, startMs)) throw cancelledError();
      const now = this.#store.user(user.name);
      // The password was set again during the check, so verify against the new hash.
      if (now !== null && now.password !== user.password)
        return this.#authenticated(authorization, from, isAllowed);
      if (!wasValid) {
        this.#failures?.failedLogin(user.name, "wrong password", from);
        return false;
      }
      return now !== null && isAllowed(now);
    });
  }

  #mayAccess(user: User, access: KeyAccess): boolean {
    for (const name of user.roles ?? []) {
      const role = this.#store.role(name);
      if (role !== null && allows(role, access)) return true;
    }
    return false;
  }
}

/** Like `Authorizer.permits`, but does not log a denial. Use it to filter keys that the caller did not name. */
export function isPermitted(identity: Identity, access: KeyAccess): boolean {
  if (identity.isRoot) return true;
  // The root already ends in a slash. A second one would match `//*`, which covers no key in v2.
  const asDirectory = access.key === "/" ? "/" : `${access.key}/`;
  for (const pattern of access.isWrite ? identity.write : identity.read)
    if (covers(pattern, access.key, access) || covers(pattern, asDirectory, access)) return true;
  return false;
}

function isAbandoned(sender: Sender, startMs: number): boolean {
  const isRead = sender.method === "GET" || sender.method === "HEAD";
  return !isRead && performance.now() - startMs > USUAL_WAIT_MS && isCancelled(sender);
}
