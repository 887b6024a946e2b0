// Stores users, roles and the enabled flag under /2 in the replicated store. Reads are local and synchronous.
// Each change is one proposal and stores exactly the bytes that etcd would.
//
// An update starts with a quorum read and is a compare-and-swap. Otherwise a lagging member or a concurrent
// change could restore what was just revoked.

import { randomBytes } from "node:crypto";
import { compareText } from "@kv/shared/byte-strings";
import { ErrorCode, EtcdError } from "@kv/store";
import type { Proposal } from "../../entries/kinds.ts";
import { newRequest, type Request } from "../../entries/v2/request.ts";
import type { RequestContext, Server } from "../../api/server-api.ts";
import { AUTH_ENABLED_PATH, TOKEN_KEY_PATH } from "../../entries/auth-paths.ts";
import { setAccessGuards } from "../../propose/access-guards.ts";
import { AuthError } from "../accounts/auth-error.ts";
import {
  AuthRecords,
  possibleHolders,
  recordNames,
  recordPath,
  ROLES,
  USERS,
} from "../accounts/auth-records.ts";
import { isEmpty } from "../accounts/permissions.ts";
import type { Passwords } from "../login/passwords.ts";
import {
  changedRole,
  checkPatterns,
  emptyRole,
  GUEST_ROLE_NAME,
  OPEN_GUEST_ROLE,
  ROOT_ROLE_NAME,
  roleJson,
  type Role,
} from "../accounts/role.ts";
import { takeoverOf, type TakeoverRecord } from "../accounts/takeover-record.ts";
import { isTokenValid, signToken, type Token } from "../login/tokens.ts";
import {
  changedUser,
  ROOT_USER_NAME,
  userJson,
  withRootRole,
  type User,
  type UserChange,
} from "../accounts/user.ts";

const ROOT = "/2";
const GUEST_PATH = `${ROLES}/${GUEST_ROLE_NAME}`;

/** The records of the guest role with full access, as etcd 2.3 and etcd 2.1 create it. */
const OPEN_GUEST_RECORDS = [roleJson(OPEN_GUEST_ROLE), roleJson(OPEN_GUEST_ROLE).replaceAll("/*", "*")];

/** The directories as etcd requests them. The trailing slashes appear in the raft log. */
const DIRECTORIES = [ROOT, "/2/users/", "/2/roles/"];

/** The paths of the records that permit a caller's writes. @internal */
export interface GuardedPaths {
  readonly all: readonly string[];
  /** Returns those that suffice for one entry, or null for all. */
  readonly of?: (entry: Proposal) => readonly string[] | null;
}

/** Returns the context of the proposal that completes a change, given the change's result. @internal */
export type Completion<T = void> = (result: T) => RequestContext | undefined;

/** A request to the store, and the context in which it is proposed. */
type Fields = Partial<Request> & { readonly context?: RequestContext | undefined };

/**
 * One member's view of the cluster's users, roles and enabled flag.
 *
 * Concurrent changes to a user or role are serialized across members. Changes reject with `EtcdError` 300 if
 * the proposal times out.
 */
export class AuthStore extends AuthRecords {
  readonly #server: Server;
  readonly #passwords: Passwords;
  readonly #servesEtcdV2: boolean;
  /** Whether the directories are known to exist. etcd tries to create them once per start. */
  #hasDirectories = false;
  /** The store index at which the enabled flag was last read. */
  #switchSeenAt = -1;
  /** The reload count at that read. After a reload, the same index may denote another state. */
  #reloadCount = 0;
  #isSwitchedOn = false;

  /** `servesEtcdV2` is true if etcd 3's settings ask for its v2 API, which keeps etcd 2's guest role. */
  constructor(server: Server, passwords: Passwords, servesEtcdV2: boolean = false) {
    super(server);
    this.#servesEtcdV2 = servesEtcdV2;
    this.#server = server;
    this.#passwords = passwords;
  }

  /** Whether auth is enabled. Called for every request, so it is cached per store index. */
  get isEnabled(): boolean {
    const { etcdIndex, reloadCount } = this.#server;
    if (etcdIndex !== this.#switchSeenAt || reloadCount !== this.#reloadCount) {
      this.#switchSeenAt = etcdIndex;
      this.#reloadCount = reloadCount;
      this.#isSwitchedOn = this.#server.peek(AUTH_ENABLED_PATH) === "true";
    }
    return this.#isSwitchedOn;
  }

  /** Whether a file moves to `~value` if its key gets children. */
  get hasValueFiles(): boolean {
    return this.#server.hasV3Api;
  }

  /** Null unless the cluster took over etcd 3's data. */
  get takeover(): TakeoverRecord | null {
    return takeoverOf(this.#server);
  }

  /** Returns a token for a user whose password has been verified. A login creates the key if there is none. */
  async tokenFor(user: User): Promise<string> {
    let key: string | null;
    while ((key = this.#tokenKey()) === null) {
      const create = { val: randomBytes(32).toString("base64url"), prevExist: false };
      await this.#succeeds("PUT", TOKEN_KEY_PATH, create, ErrorCode.KeyExists);
    }
    return signToken(key, user, this.#server.etcdIndex);
  }

  /** Returns the user of a token, or null if the token is forged or revoked. */
  userOf(token: Token): User | null {
    const [key, user] = [this.#tokenKey(), this.user(token.name)];
    return key !== null && user !== null && isTokenValid(key, user, token) ? user : null;
  }

  /** Returns the paths of the records that permit something to a user, or to a guest for null. */
  pathsOf(
    user: User | null,
    roles: readonly string[] = user ? (user.roles ?? []) : [GUEST_ROLE_NAME],
  ): string[] {
    const paths = user === null ? [] : [recordPath(USERS, user.name)];
    for (const name of roles) {
      const path = recordPath(ROLES, name);
      if (name !== ROOT_ROLE_NAME && this.#server.peek(path) !== null) paths.push(path);
    }
    return paths;
  }

  /** Makes a request's writes depend on the current versions of some records. Reads pay only for the closure. @internal */
  guardWrites(request: object | null, paths: GuardedPaths, hasToken: boolean = false): void {
    const { etcdIndex, localState, mode } = this.#server;
    if (mode !== "kv") return;
    setAccessGuards(request, (entry) => {
      const relied = (entry && paths.of?.(entry)) ?? paths.all;
      const guards = [];
      for (const path of hasToken ? [...relied, TOKEN_KEY_PATH] : relied) {
        const modifiedIndex = localState.store.peekNode(path)?.modifiedIndex ?? Number.POSITIVE_INFINITY;
        if (modifiedIndex > etcdIndex) return null;
        guards.push({ path, exists: null, value: null, modifiedIndex, createdIndex: null });
      }
      return guards;
    });
  }

  /** Reports whether this member knows a lease as a user's own. @internal */
  ownsLease(user: User, id: string): boolean {
    const server = this.#server;
    return server.mode !== "gateway" && server.leases.local.get(id, null)?.owner === user.name;
  }

  #tokenKey(): string | null {
    const secret = this.#server.peek(TOKEN_KEY_PATH);
    return secret === null ? null : `${this.#server.clusterId}/${secret}`;
  }

  /** Lists the users, sorted by name. */
  async users(): Promise<User[]> {
    const names = recordNames(this.#server.localState.store, USERS);
    return names.map((name) => this.user(name)).filter((user) => user !== null);
  }

  /** Lists the roles, sorted by name. */
  async roles(): Promise<Role[]> {
    const stored = recordNames(this.#server.localState.store, ROLES);
    const names = [...new Set([ROOT_ROLE_NAME, ...stored])].toSorted(compareText);
    return names.map((name) => this.role(name)).filter((role) => role !== null);
  }

  /**
   * Enables auth. Guests keep only what an operator has granted them. At feature level 0 and in etcd's v2 API, a missing
   * guest role is created with full access instead, as in etcd 2.
   *
   * @throws {AuthError}
   */
  async enable(completion?: Completion): Promise<void> {
    const paths = [AUTH_ENABLED_PATH, `${USERS}/${ROOT_USER_NAME}`, GUEST_PATH];
    await Promise.all(paths.map((path) => this.#catchUp(path)));
    if (this.isEnabled) throw new AuthError("E_AUTH_CONFLICT", "already enabled");
    if (this.user(ROOT_USER_NAME) === null) {
      throw new AuthError("E_AUTH_CONFLICT", "No root user available, please create one");
    }
    const isEtcd2 = this.#server.featureLevel === 0 || this.#servesEtcdV2;
    const guest = isEtcd2 ? OPEN_GUEST_ROLE : emptyRole(GUEST_ROLE_NAME);
    if (!isEtcd2) await this.#maybeReplaceLeftoverGuest(guest);
    if (this.role(GUEST_ROLE_NAME) === null && this.takeover === null) await this.createRole(guest);
    await this.#setSwitch("true", completion?.());
  }

  /** @throws {AuthError} */
  async disable(completion?: Completion): Promise<void> {
    await this.#catchUp(AUTH_ENABLED_PATH);
    if (!this.isEnabled) throw new AuthError("E_AUTH_CONFLICT", "already disabled");
    await this.#setSwitch("false", completion?.());
  }

  /** Checks with a quorum read whether a user exists. */
  async hasUser(name: string): Promise<boolean> {
    await this.#catchUp(`${USERS}/${name}`);
    return this.user(name) !== null;
  }

  /** @throws {AuthError} */
  async createUser(change: UserChange, completion?: Completion<User>): Promise<User> {
    const { name } = change;
    if (change.password === "") {
      throw new AuthError("E_AUTH_INVALID", `Cannot create user ${name} with an empty password`);
    }
    const password = await this.#passwords.hash(change.password);
    const user = withRootRole({ name, password, roles: change.roles });
    const isNew = await this.#put(`${USERS}/${name}`, userJson(user), {
      exists: false,
      context: completion?.(user),
    });
    if (!isNew) throw new AuthError("E_AUTH_CONFLICT", `User ${name} already exists.`);
    return user;
  }

  /** @throws {AuthError} */
  async updateUser(change: UserChange, completion?: Completion<User>): Promise<User> {
    const { name } = change;
    const password = change.password === "" ? null : await this.#passwords.hash(change.password);
    return this.#replace(`${USERS}/${name}`, userJson, completion, () => {
      const old = this.user(name);
      if (old === null) throw userNotFound(name);
      return changedUser(old, change, password);
    });
  }

  /** @throws {AuthError} */
  async deleteUser(name: string, completion?: Completion): Promise<void> {
    if (name === ROOT_USER_NAME) {
      await this.#catchUp(AUTH_ENABLED_PATH);
      if (this.isEnabled)
        throw new AuthError("E_AUTH_FORBIDDEN", "Cannot delete root user while auth is enabled.");
    }
    const wasThere = await this.#delete(`${USERS}/${name}`, completion?.());
    // etcd 2.3.8 omits the full stop here, unlike elsewhere.
    if (!wasThere) throw new AuthError("E_AUTH_NOT_FOUND", `User ${name} does not exist`);
  }

  /** An empty guest role also replaces a leftover one, which lets a client deny guests at feature level 0. @throws {AuthError} */
  async createRole(role: Role, completion?: Completion): Promise<void> {
    checkIsNotRoot(role.name);
    checkPatterns(role);
    if (role.ranges?.length) throw new AuthError("E_AUTH_INVALID", "Only the v3 API can grant key ranges.");
    const context = completion?.();
    const isNew = await this.#put(`${ROLES}/${role.name}`, roleJson(role), { exists: false, context });
    if (isNew) return;
    const deniesGuests = role.name === GUEST_ROLE_NAME && isEmpty(role.permissions);
    if (deniesGuests && (await this.#maybeReplaceLeftoverGuest(role, context))) return;
    throw new AuthError("E_AUTH_CONFLICT", `Role ${role.name} already exists.`);
  }

  /**
   * Replaces the guest role if an earlier `enable` has left it behind: it has had full access since its creation, and auth
   * has been disabled since. An operator's grant would have modified it. Returns whether it was replaced.
   */
  async #maybeReplaceLeftoverGuest(role: Role, context?: RequestContext): Promise<boolean> {
    const { store } = this.#server.localState;
    const [guest, flag] = [store.peekNode(GUEST_PATH), store.peekNode(AUTH_ENABLED_PATH)];
    if (guest === null || flag === null || this.isEnabled) return false;
    const isUntouched =
      guest.createdIndex === guest.modifiedIndex && OPEN_GUEST_RECORDS.includes(guest.value);
    if (!isUntouched || guest.modifiedIndex > flag.modifiedIndex) return false;
    const swap = { val: roleJson(role), prevExist: true, prevValue: guest.value, context };
    return this.#succeeds("PUT", GUEST_PATH, swap, ErrorCode.CompareFailed, ErrorCode.KeyNotFound);
  }

  /** @throws {AuthError} */
  async updateRole(change: Role, completion?: Completion<Role>): Promise<Role> {
    const { name } = change;
    checkIsNotRoot(name);
    checkPatterns(change);
    return this.#replace(`${ROLES}/${name}`, roleJson, completion, () => {
      const old = this.role(name);
      if (old === null) throw roleNotFound(name);
      return changedRole(old, change);
    });
  }

  /**
   * Deletes a role and revokes it from its users, even if the role is already missing. The users come first, so that
   * an interrupted call can be repeated. The second pass finds the grants that were concurrent with the first.
   *
   * @throws {AuthError}
   */
  async deleteRole(name: string, completion?: Completion): Promise<void> {
    checkIsNotRoot(name);
    await this.#catchUp(`${ROLES}/${name}`);
    await this.#revokeFromAll(name, () => true);
    const wasThere = await this.#delete(`${ROLES}/${name}`, completion?.());
    await this.#revokeFromAll(name, () => this.role(name) === null);
    if (!wasThere) throw new AuthError("E_AUTH_NOT_FOUND", `Role ${name} doesn't exist.`);
  }

  /** Revokes a role from one user after another, for as long as `isDue` holds. */
  async #revokeFromAll(role: string, isDue: () => boolean): Promise<void> {
    for (const name of possibleHolders(this.#server.localState.store, role)) {
      const path = recordPath(USERS, name);
      while (isDue()) {
        const user = this.storedUser(name);
        if (!user?.roles?.includes(role)) break;
        const val = userJson({ ...user, roles: user.roles.filter((other) => other !== role) });
        const swap = { val, prevExist: true, prevValue: this.#server.peek(path) ?? "" };
        if (await this.#succeeds("PUT", path, swap, ErrorCode.CompareFailed, ErrorCode.KeyNotFound)) break;
        await this.#catchUp(path);
      }
    }
  }

  /**
   * Updates a record with compare-and-swap. `change` runs first as validation, so that a rejected change
   * creates no directories, and again afterwards on the current state.
   */
  async #replace<T>(
    path: string,
    json: (value: T) => string,
    completion: Completion<T> | undefined,
    change: () => T,
  ): Promise<T> {
    await this.#catchUp(path);
    change();
    await this.#ensureDirectories();
    for (;;) {
      const changed = change();
      const prevValue = this.#server.peek(path) ?? "";
      const swap = { val: json(changed), prevExist: true, prevValue, context: completion?.(changed) };
      if (await this.#succeeds("PUT", path, swap, ErrorCode.CompareFailed, ErrorCode.KeyNotFound))
        return changed;
      // A concurrent change won. If it was a delete, the next `change` throws.
      await this.#catchUp(path);
    }
  }

  /**
   * Writes the enabled flag. Recreates the directories if needed, because a gateway's etcd may have been
   * restored to before they existed.
   */
  async #setSwitch(value: "true" | "false", context?: RequestContext): Promise<void> {
    while (!(await this.#put(AUTH_ENABLED_PATH, value, { exists: true, context })))
      this.#hasDirectories = false;
  }

  /** Performs a quorum read, after which the local record is up to date. */
  async #catchUp(path: string): Promise<void> {
    await this.#succeeds("GET", path, { quorum: true }, ErrorCode.KeyNotFound);
  }

  /** Returns false if the `exists` precondition fails. */
  async #put(
    path: string,
    value: string,
    { exists, context }: { readonly exists: boolean } & Pick<Fields, "context">,
  ): Promise<boolean> {
    await this.#ensureDirectories();
    const failure = exists ? ErrorCode.KeyNotFound : ErrorCode.KeyExists;
    return this.#succeeds("PUT", path, { val: value, prevExist: exists, context }, failure);
  }

  /** Returns false if the record did not exist. */
  async #delete(path: string, context?: RequestContext): Promise<boolean> {
    await this.#ensureDirectories();
    // `prevExist` has no effect, but matches etcd's entry.
    return this.#succeeds("DELETE", path, { prevExist: true, context }, ErrorCode.KeyNotFound);
  }

  async #ensureDirectories(): Promise<void> {
    if (this.#hasDirectories) return;
    // Sequential, because the parent must exist first.
    for (const path of DIRECTORIES)
      await this.#succeeds("PUT", path, { dir: true, prevExist: false }, ErrorCode.KeyExists);
    await this.#succeeds("PUT", AUTH_ENABLED_PATH, { val: "false", prevExist: false }, ErrorCode.KeyExists);
    this.#hasDirectories = true;
  }

  /** Executes a request. Returns false if it fails with one of the given error codes. */
  async #succeeds(
    method: Request["method"],
    path: string,
    { context, ...fields }: Fields,
    ...expectedErrors: ErrorCode[]
  ): Promise<boolean> {
    try {
      await this.#server.do(Object.assign(newRequest(method, path), fields), context);
      return true;
    } catch (error) {
      if (error instanceof EtcdError && expectedErrors.includes(error.errorCode)) return false;
      throw error;
    }
  }
}

/** Returns the error for a missing user. */
export function userNotFound(name: string): AuthError {
  return new AuthError("E_AUTH_NOT_FOUND", `User ${name} does not exist.`);
}

/** Returns the error for a missing role. */
export function roleNotFound(name: string): AuthError {
  return new AuthError("E_AUTH_NOT_FOUND", `Role ${name} does not exist.`);
}

function checkIsNotRoot(name: string): void {
  if (name !== ROOT_ROLE_NAME) return;
  throw new AuthError("E_AUTH_FORBIDDEN", `Cannot modify role ${name}: is root role.`);
}
