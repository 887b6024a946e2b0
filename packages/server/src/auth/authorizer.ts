// Authenticates and authorizes requests. Hot path: with auth disabled it checks one flag, and with auth
// enabled it is synchronous for cached passwords.

import {
  clientIdentity,
  resetConnectionUser,
  setVerifiedUser,
  verifiedUser,
} from "@kv/http/internal/runtime";
import type { HttpRequest } from "@kv/rafthttp/http";
import { cancelledError, isCancelled } from "../propose/cancellation.ts";
import type { RequestContext } from "../api/server-api.ts";
import { auditOf } from "./access/audit-record.ts";
import type { AuthStore, GuardedPaths } from "./management/auth-store.ts";
import {
  certificateClaimOf,
  NEEDS_FLAG,
  type Api,
  type CertificateClaim,
  type CertificateRules,
} from "./login/certificate-user.ts";
import { parseCredentials, type Credentials } from "./login/credentials.ts";
import type { AuthFailureLog } from "./login/failure-log.ts";
import type { Passwords } from "./login/passwords.ts";
import { atHome, isPermitted, type Identity } from "./access/identity.ts";
import { reliedPaths, type RoleGrant } from "./access/relied-roles.ts";
import { rangeAccessOf } from "./access/role-ranges.ts";
import {
  allows,
  GUEST_ROLE_NAME,
  ROOT_ROLE,
  ROOT_ROLE_NAME,
  type KeyAccess,
  type Role,
} from "./accounts/role.ts";
import type { Token } from "./login/tokens.ts";
import type { User } from "./accounts/user.ts";

/** The parts of a request that authorization needs besides the credentials. */
type Sender = Pick<HttpRequest, "method" | "remote" | "header"> & RequestContext;

/** A user's identity, with what it depends on. */
interface KnownIdentity {
  readonly identity: Identity;
  v3?: Identity;
  readonly roles: readonly (Role | null)[];
  readonly paths: GuardedPaths;
  readonly hasValueFiles: boolean;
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

const certificatesNeedingFlag = new WeakSet<object>();
const failedLogins = new WeakSet<object>();

/** Returns whether a request had a wrong user name or password, as opposed to lacking a permission. */
export function hasFailedLogin(request: object): boolean {
  return failedLogins.has(request);
}

/** Returns whether a request ran as a guest, although its certificate would log in with `--client-cert-user`. */
export function needsCertificateFlag(request: object): boolean {
  return certificatesNeedingFlag.has(request);
}

/**
 * Authorizes requests. Its promises reject with `EtcdError` 300 if the password queue is full, or if the
 * client of a delayed write has disconnected.
 */
export class Authorizer {
  /** @internal Called whenever the credentials of a request have been verified. */
  onVerified: ((from: Sender, user: string) => void) | null = null;
  /** The latest identity of each user. The store returns new objects for changed records. */
  readonly #identities = new WeakMap<User, KnownIdentity>();
  readonly #store: AuthStore;
  readonly #passwords: Passwords;
  readonly #failures: AuthFailureLog | null;
  readonly #certificates: CertificateRules | null;

  /** With `certificates`, the CN of the client certificate names the user of a request without credentials. */
  constructor(
    store: AuthStore,
    passwords: Passwords,
    failures: AuthFailureLog | null = null,
    certificates: CertificateRules | null = null,
  ) {
    this.#certificates = certificates;
    this.#failures = failures;
    this.#store = store;
    this.#passwords = passwords;
  }

  /** Whether a client certificate can name a user. @internal */
  get hasCertificateUsers(): boolean {
    return this.#certificates !== null;
  }

  /** Whether etcd's rule for gRPC applies to a request, so that any certificate names its user. @internal */
  isBoundToCertificate(from: Sender, api: Api): boolean {
    return this.#claimOf(from, api)?.isBinding === true;
  }

  /** Whether auth is enabled. If not, all requests are allowed. */
  get isEnabled(): boolean {
    return this.#store.isEnabled;
  }

  /** Gives a request that has not authenticated an empty list of guards, if the server uses guards. @internal */
  guardPublic(from: Sender): void {
    this.#store.guardWrites(from, { all: [] });
  }

  /** Checks access to a key. Without credentials, the guest role applies. */
  mayAccess(
    authorization: string | undefined,
    access: KeyAccess,
    from: Sender | null = null,
  ): boolean | Promise<boolean> {
    if (!this.isEnabled) return true;
    const credentials = this.#credentialsOf(authorization, from);
    if (credentials === null) {
      const guest = this.#store.role(GUEST_ROLE_NAME);
      // As in etcd 2.3.8, guests need no prefix pattern for a recursive request.
      if (guest === null || !this.#allows(guest, { ...access, recursive: false }))
        return this.deny(null, access, from);
      if (access.isWrite) this.#store.guardWrites(from, { all: this.#store.pathsOf(null) });
      return true;
    }
    const isAllowed = (user: User): boolean =>
      this.#mayAccess(user, access, from) || this.deny(user.name, access, from);
    return this.#authenticated(credentials, from, isAllowed);
  }

  /** Reports whether the caller of a request that `mayAccess` has allowed may now read a key. It logs no denial. */
  mayRead(from: Sender, key: string): boolean {
    const name = verifiedUser(from);
    const roleNames = name === null ? [GUEST_ROLE_NAME] : (this.#store.user(name)?.roles ?? []);
    return roleNames.some((roleName) => {
      const role = this.#store.role(roleName);
      return role !== null && this.#allows(role, { key, isWrite: false, recursive: false });
    });
  }

  /** Checks whether the caller has the role `root`. */
  isRoot(authorization: string | undefined, from: Sender | null = null): boolean | Promise<boolean> {
    if (!this.isEnabled) return true;
    return this.#authenticated(this.#credentialsOf(authorization, from) ?? "", from, hasRootRole);
  }

  /**
   * Returns the caller's identity. Unlike `mayAccess`, it distinguishes bad credentials from missing
   * permissions. In the v3 API, it includes the user's ranges.
   */
  async identify(
    authorization: string | undefined,
    from: Sender | null = null,
    api: Api = "http",
  ): Promise<Identity> {
    if (!this.isEnabled) return OPEN;
    const claim = this.#claimOf(from, api);
    const credentials = this.#credentialsOf(authorization, from, claim);
    if (credentials === null) {
      this.#store.guardWrites(from, { all: this.#store.pathsOf(null) });
      const isUnknownUser = claim?.isBinding === true;
      // A certificate without a CN keeps the guest role.
      const patterns = this.#patternsOf(isUnknownUser && claim.name !== "" ? [] : [GUEST_ROLE_NAME]);
      return {
        kind: "guest",
        name: null,
        isRoot: false,
        ...patterns,
        ...(isUnknownUser && { isUnknownUser }),
      };
    }
    let identity = DENIED;
    // The records must not change between the check of the password and the guards.
    const isKnown = await this.#authenticated(credentials, from, (user) => {
      identity = this.#identityOf(user, from, api !== "http");
      return true;
    });
    if (!isKnown) auditOf(from)?.deny();
    return identity;
  }

  /** Hashes a new password in the queue that also verifies passwords. */
  hashPassword(password: string): Promise<string> {
    return this.#passwords.hash(password);
  }

  /** Verifies a password and returns a token of the v3 API, or null if the login has failed. */
  async issueToken(credentials: Credentials, from: Sender): Promise<string | null> {
    resetConnectionUser(from, true);
    const users: User[] = [];
    await this.#login(credentials, from, (user) => users.push(user) > 0);
    return users[0] === undefined ? null : this.#store.tokenFor(users[0]);
  }

  /** Like `identify`, for a token of the v3 API. Null stands for text that is not a token. */
  identifyToken(token: Token | null, from: Sender): Identity {
    if (!this.isEnabled) return OPEN;
    resetConnectionUser(from, true);
    const user = token && this.#store.userOf(token);
    if (user !== null) return this.#identityOf(this.#verified(user, from), from, true, true);
    this.#failLogin(token?.name ?? "", "invalid token", from);
    auditOf(from)?.deny();
    return DENIED;
  }

  /**
   * Checks an identity's access to a clean key. Unlike in `mayAccess`, guests too need a prefix pattern for a
   * recursive request. `/dir/*` covers `/dir` itself, as it does in v2 for a key sent as `/dir/`.
   */
  permits(identity: Identity, access: KeyAccess, from: Sender | null = null): boolean {
    return isPermitted(identity, access) || this.deny(identity.name, access, from);
  }

  /** Logs a denial. `name` is null for a guest. */
  deny(name: string | null, access: KeyAccess, from: Sender | null): false {
    this.#failures?.permissionDenied(name, access, from);
    auditOf(from)?.deny(access);
    return false;
  }

  #claimOf(from: Sender | null, api: Api): CertificateClaim | null {
    if (this.#certificates === null || from === null) return null;
    return certificateClaimOf(from, api, this.#certificates, this.#store.takeover);
  }

  /** Returns the Authorization header, or else the existing user that the certificate names, or null. */
  #credentialsOf(
    authorization: string | undefined,
    from: Sender | null,
    claim: CertificateClaim | null = this.#claimOf(from, "http"),
  ): string | User | null {
    const hasPassword = authorization !== undefined && authorization !== "";
    resetConnectionUser(from, hasPassword);
    if (hasPassword) return authorization;
    if (claim === null || from === null) return null;
    const user = this.#store.user(claim.name);
    if (user === null || user.name !== claim.name) return null;
    if (claim.ignoredBecause === null) return user;
    if (claim.ignoredBecause === NEEDS_FLAG) certificatesNeedingFlag.add(from);
    this.#failures?.ignoredCertificate(user.name, claim.ignoredBecause, from);
    return null;
  }

  /** Also makes the request's writes depend on the records from which the identity derives. */
  #identityOf(user: User, from: Sender | null, isV3: boolean, hasToken = false): Identity {
    const { hasValueFiles } = this.#store;
    const roles = (user.roles ?? []).map((name) => this.#store.role(name));
    let known = this.#identities.get(user);
    if (known?.hasValueFiles !== hasValueFiles || known.roles.some((role, at) => role !== roles[at])) {
      const patterns = this.#patternsOf(user.roles ?? []);
      const identity = { kind: "user", name: user.name, isRoot: hasRootRole(user), ...patterns } as const;
      known = { identity, roles, paths: this.#guardedPathsOf(user), hasValueFiles };
      this.#identities.set(user, known);
    }
    this.#store.guardWrites(from, known.paths, hasToken);
    return isV3 ? (known.v3 ??= { ...known.identity, ranges: rangeAccessOf(roles) }) : known.identity;
  }

  #guardedPathsOf(user: User): GuardedPaths {
    const all = this.#store.pathsOf(user);
    if (user.roles === null || user.roles.length < 2) return { all };
    const grants = user.roles.map((name): RoleGrant => {
      const isRoot = name === ROOT_ROLE_NAME;
      const identity = { kind: "user", name: user.name, isRoot, ...this.#patternsOf([name]) } as const;
      const v3 = { ...identity, ranges: rangeAccessOf([this.#store.role(name)]) };
      return { identity, v3, paths: this.#store.pathsOf(user, [name]) };
    });
    const isOwn = (lease: string | null): boolean => lease === null || this.#store.ownsLease(user, lease);
    return { all, of: (entry) => reliedPaths(entry, grants, isOwn) };
  }

  #patternsOf(roleNames: readonly string[]): Pick<Identity, "read" | "write" | "hasValueFiles"> {
    const roles = roleNames.map((name) => this.#store.role(name)).filter((role) => role !== null);
    return {
      read: [...new Set(roles.flatMap(({ permissions }) => permissions.read ?? []))],
      write: [...new Set(roles.flatMap(({ permissions }) => permissions.write ?? []))],
      ...(this.#store.hasValueFiles && { hasValueFiles: true }),
    };
  }

  #authenticated(
    authorization: string | User,
    from: Sender | null,
    isAllowed: (user: User) => boolean,
  ): boolean | Promise<boolean> {
    if (typeof authorization !== "string") return isAllowed(this.#verified(authorization, from));
    const credentials = parseCredentials(authorization);
    return credentials !== null && this.#login(credentials, from, isAllowed);
  }

  #login(
    credentials: Credentials,
    from: Sender | null,
    isAllowed: (user: User) => boolean,
  ): boolean | Promise<boolean> {
    const user = this.#store.user(credentials.name);
    if (user === null) return this.#failLogin(credentials.name, "no such user", from);
    const login = { client: clientIdentity(from), isRoot: hasRootRole(user) };
    const isValid = this.#passwords.verify(credentials.password, user.password, login);
    if (isValid === true) return isAllowed(this.#verified(user, from));
    const startMs = performance.now();
    return isValid.then((wasValid) => {
      if (wasValid && from !== null && isAbandoned(from, startMs)) throw cancelledError();
      const now = this.#store.user(user.name);
      // The password was set again during the check, so verify against the new hash.
      if (now !== null && now.password !== user.password) return this.#login(credentials, from, isAllowed);
      if (!wasValid) return this.#failLogin(user.name, "wrong password", from);
      return now !== null && isAllowed(this.#verified(now, from));
    });
  }

  #failLogin(
    name: string,
    reason: "no such user" | "wrong password" | "invalid token",
    from: Sender | null,
  ): false {
    this.#failures?.failedLogin(name, reason, from);
    if (from !== null) failedLogins.add(from);
    return false;
  }

  #verified(user: User, from: Sender | null): User {
    setVerifiedUser(from, user.name);
    if (from !== null) this.onVerified?.(from, user.name);
    return user;
  }

  #mayAccess(user: User, access: KeyAccess, from: Sender | null): boolean {
    for (const name of user.roles ?? []) {
      const role = this.#store.role(name);
      if (role === null || !this.#allows(role, access)) continue;
      if (access.isWrite) this.#store.guardWrites(from, { all: this.#store.pathsOf(user, [name]) });
      return true;
    }
    return false;
  }

  #allows(role: Role, access: KeyAccess): boolean {
    return allows(role, access) || (this.#store.hasValueFiles && allows(role, atHome(access)));
  }
}

function hasRootRole({ roles }: User): boolean {
  return roles?.includes(ROOT_ROLE_NAME) === true;
}

function isAbandoned(sender: Sender, startMs: number): boolean {
  const isRead = sender.method === "GET" || sender.method === "HEAD";
  return !isRead && performance.now() - startMs > USUAL_WAIT_MS && isCancelled(sender);
}
