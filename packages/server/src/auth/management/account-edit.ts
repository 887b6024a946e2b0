// Changes users and roles by the rules of etcd 3. An edit reads the local records, and builds a transaction that fails if
// one of them has changed, so a rule that spans several records holds across members.

import { compareText } from "@kv/shared/byte-strings";
import type { Store, TxnCheck, TxnWrite } from "@kv/store";
import { quoteJson } from "@kv/store/internal";
import type { KeyRange } from "@kv/store/internal";
import { AUTH_ENABLED_PATH } from "../../entries/auth-paths.ts";
import { etcdV3Error, GrpcStatus, V3Error } from "../../errors/v3-error.ts";
import {
  AuthRecords,
  possibleHolders,
  recordNames,
  recordPath,
  ROLES,
  USERS,
} from "../accounts/auth-records.ts";
import { isEmpty } from "../accounts/permissions.ts";
import { isSameRange, permittedRanges, withRange } from "../access/role-ranges.ts";
import {
  emptyRole,
  GUEST_ROLE_NAME,
  ROOT_ROLE_NAME,
  roleJson,
  type RangePermission,
  type Role,
} from "../accounts/role.ts";
import { ROOT_USER_NAME, userJson, withRootRole, type User } from "../accounts/user.ts";

/** The users that one edit changes. A transaction has at most 128 checks. */
const BATCH_USERS = 64;

/** The longest new name, and bound of a range. The memory budget does not limit these records. */
const TEXT_MAX_UNITS = 4_096;

const SHARED_GUEST =
  "kv: the role guest has the path permissions of unauthenticated clients: revoke those, or use another role";

const ROOT_LOCKED_OUT = "kv: root has no password and could not log in: start kvd with --client-cert-user";

/** One attempt at a change. Its methods throw a `V3Error` if etcd would reject the change. */
export class AccountEdit {
  readonly checks: TxnCheck[] = [];
  readonly writes: TxnWrite[] = [];
  /** Whether another edit must continue the change after this one has committed. */
  isPartial = false;
  readonly #store: Pick<Store, "peekNode">;
  readonly #records = new AuthRecords(this);
  readonly #isEnabled: boolean;

  /** The edit also depends on the user `caller`, so that it cannot commit after that user has lost a role. */
  constructor(store: Pick<Store, "peekNode">, caller: string | null) {
    this.#store = store;
    this.#isEnabled = this.peek(AUTH_ENABLED_PATH) === "true";
    if (caller !== null) this.peek(recordPath(USERS, caller));
  }

  /** Reads a file, and makes the edit depend on it. */
  peek(path: string): string | null {
    const node = this.#store.peekNode(path);
    const modifiedIndex = node?.modifiedIndex ?? null;
    if (!this.checks.some((check) => check.path === path))
      this.checks.push({ path, exists: node !== null, value: null, modifiedIndex, createdIndex: null });
    return node?.value ?? null;
  }

  /** Sets a file, or deletes it for null. */
  write(path: string, value: string | null): void {
    if (this.peek(path) !== value) this.#push(path, value);
  }

  #push(path: string, value: string | null): void {
    const op = value === null ? "delete" : "set";
    this.writes.push({ op, path, value: value ?? "", ttl: 0, lease: null, owner: null, recursive: false });
  }

  user(name: string): User {
    const user = this.#records.storedUser(name);
    if (user === null) throw etcdV3Error("user-not-found");
    return this.#isEnabled ? withRootRole(user) : user;
  }

  role(name: string): Role {
    const role = this.#records.storedRole(name);
    if (role === null) throw etcdV3Error("role-not-found");
    return role;
  }

  /** Also removes the guest role's patterns, because etcd 3 permits nothing without credentials. */
  enable(hasCertificateUsers: boolean): void {
    if (this.#records.user(ROOT_USER_NAME) === null) throw etcdV3Error("no-root-user");
    if (!this.user(ROOT_USER_NAME).roles?.includes(ROOT_ROLE_NAME)) throw etcdV3Error("no-root-role");
    if (!this.#isEnabled && !hasCertificateUsers && !this.#hasRootPassword())
      throw new V3Error(GrpcStatus.FailedPrecondition, ROOT_LOCKED_OUT);
    const guest = this.#records.role(GUEST_ROLE_NAME);
    if (guest !== null) this.#putRole({ ...emptyRole(guest.name), ranges: guest.ranges });
    this.write(AUTH_ENABLED_PATH, "true");
  }

  #hasRootPassword(): boolean {
    const records = new AuthRecords({ peek: (path) => this.#store.peekNode(path)?.value ?? null });
    return recordNames(this.#store, USERS, (json) => json.includes(quoteJson(ROOT_ROLE_NAME))).some(
      (name) => {
        const user = records.user(name);
        return user?.roles?.includes(ROOT_ROLE_NAME) === true && user.password !== "";
      },
    );
  }

  disable(): void {
    if (this.#isEnabled) this.write(AUTH_ENABLED_PATH, "false");
  }

  /** `hash` is "" for a user without a password. */
  addUser(name: string, hash: string): void {
    if (name === "") throw etcdV3Error("user-empty");
    checkLength(name);
    checkUtf8(name);
    if (this.#records.user(name) !== null) throw etcdV3Error("user-exists");
    this.#putUser({ name, password: hash, roles: [] });
  }

  deleteUser(name: string): void {
    if (this.#isEnabled && name === ROOT_USER_NAME) throw etcdV3Error("invalid-auth-management");
    this.user(name);
    this.write(recordPath(USERS, name), null);
  }

  /** As in etcd, a user that was added without a password does not get one. */
  changePassword(name: string, hash: string): void {
    const user = this.user(name);
    if (user.password !== "") this.#putUser({ ...user, password: hash });
  }

  grantRole(name: string, role: string): void {
    const user = this.user(name);
    if (role !== ROOT_ROLE_NAME) this.role(role);
    if (user.roles?.includes(role)) return;
    if (role === GUEST_ROLE_NAME && !isEmpty(this.role(role).permissions))
      throw new V3Error(GrpcStatus.FailedPrecondition, SHARED_GUEST);
    this.#putUser({ ...user, roles: [...(user.roles ?? []), role].toSorted(compareText) });
    // Rewrite the role unchanged, so that a concurrent `deleteRole` fails its check and then finds this user.
    const path = recordPath(ROLES, role);
    const json = this.peek(path);
    if (json !== null) this.#push(path, json);
  }

  revokeRole(name: string, role: string): void {
    if (this.#isEnabled && name === ROOT_USER_NAME && role === ROOT_ROLE_NAME)
      throw etcdV3Error("invalid-auth-management");
    const user = this.user(name);
    if (!user.roles?.includes(role)) throw etcdV3Error("role-not-granted");
    this.#putUser({ ...user, roles: user.roles.filter((other) => other !== role) });
  }

  /** First revokes the name from all users, because /v2/auth can grant a missing role, and etcd 2 keeps a removed one. */
  addRole(name: string): void {
    if (name === "") throw etcdV3Error("role-empty");
    checkLength(name);
    checkUtf8(name);
    if (this.#records.storedRole(name) !== null) throw etcdV3Error("role-exists");
    if (name !== ROOT_ROLE_NAME) this.#revokeFromAll(name);
    if (!this.isPartial) this.#putRole(emptyRole(name));
  }

  /** The record goes last, so that an interrupted call can be repeated. */
  deleteRole(name: string): void {
    if (this.#isEnabled && name === ROOT_ROLE_NAME) throw etcdV3Error("invalid-auth-management");
    this.role(name);
    this.#revokeFromAll(name);
    if (!this.isPartial) this.write(recordPath(ROLES, name), null);
  }

  /** Grants a range, or revokes it for null. */
  setRange(name: string, range: KeyRange, type: RangePermission["type"] | null): void {
    const role = this.role(name);
    if (type === null && !permittedRanges(role).some((other) => isSameRange(other, range)))
      throw etcdV3Error("permission-not-granted");
    if (type !== null) checkLength(range.key, range.rangeEnd);
    this.#putRole(withRange(role, range, type));
  }

  #revokeFromAll(role: string): void {
    for (const name of possibleHolders(this.#store, role)) {
      this.isPartial = this.writes.length === BATCH_USERS;
      if (this.isPartial) return;
      if (this.#records.storedUser(name)?.roles?.includes(role)) this.revokeRole(name, role);
    }
  }

  #putUser(user: User): void {
    this.write(recordPath(USERS, user.name), userJson(user));
  }

  #putRole(role: Role): void {
    this.write(recordPath(ROLES, role.name), roleJson(role));
  }
}

function checkLength(...texts: string[]): void {
  if (texts.some(({ length }) => length > TEXT_MAX_UNITS)) throw etcdV3Error("too-large");
}

/** @throws {V3Error} If a name or a password is not UTF-8. */
export function checkUtf8(text: string): void {
  if (!text.isWellFormed())
    throw new V3Error(GrpcStatus.InvalidArgument, "kv: names and passwords must be UTF-8");
}
