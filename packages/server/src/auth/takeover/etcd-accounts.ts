// Converts users and roles to and from the records in etcd 3's database.

import { compareText } from "@kv/shared/byte-strings";
import type { Store } from "@kv/store";
import { quoteJson } from "@kv/store/internal";
import type { KeyRange } from "@kv/store/internal";
import { AUTH_ENABLED_PATH } from "../../entries/auth-paths.ts";
import { message, REPEATED, type Schema } from "../../entries/v3/schema.ts";
import { AuthError } from "../accounts/auth-error.ts";
import { AuthRecords, recordNames, recordPath, ROLES, USERS } from "../accounts/auth-records.ts";
import { isGrantable, normalized, permittedRanges } from "../access/role-ranges.ts";
import { emptyRole, RANGE_TYPES, ROOT_ROLE_NAME, roleJson, type Role } from "../accounts/role.ts";
import { ROOT_USER_NAME, UNUSABLE_HASH, userJson } from "../accounts/user.ts";

/** authpb.Permission. `permType` is an index of `RANGE_TYPES`. */
export interface EtcdPermission extends KeyRange {
  readonly permType: number;
}

/** authpb.User */
export interface EtcdUser {
  readonly name: string;
  /** The bcrypt hash. */
  readonly password: string;
  readonly roles: readonly string[];
  readonly options: { readonly noPassword: boolean } | undefined;
}

/** authpb.Role */
export interface EtcdRole {
  readonly name: string;
  readonly keyPermission: readonly EtcdPermission[];
}

export interface EtcdAccounts {
  readonly isEnabled: boolean;
  readonly users: readonly EtcdUser[];
  readonly roles: readonly EtcdRole[];
}

export const ETCD_USER_OPTIONS: Schema = message<{ noPassword: boolean }>({ noPassword: [1, "bool"] });

export const ETCD_PERMISSION: Schema = message<EtcdPermission>({
  permType: [1, RANGE_TYPES.map((type) => type.toUpperCase()), { json: "permType" }],
  key: [2, "bytes"],
  rangeEnd: [3, "bytes"],
});

export const ETCD_USER: Schema<EtcdUser> = message<EtcdUser>({
  name: [1, "bytes"],
  password: [2, "bytes"],
  roles: [3, "string", REPEATED],
  options: [4, () => ETCD_USER_OPTIONS],
});

export const ETCD_ROLE: Schema<EtcdRole> = message<EtcdRole>({
  name: [1, "bytes"],
  keyPermission: [2, () => ETCD_PERMISSION, REPEATED],
});

/** Lists what a role permits in the v3 API, sorted by key. */
export function etcdPermissionsOf(role: Role): EtcdPermission[] {
  return permittedRanges(role).map(({ type, key, rangeEnd }) => ({
    permType: RANGE_TYPES.indexOf(type),
    key,
    rangeEnd,
  }));
}

/**
 * Returns the accounts with which etcd permits each user the same v3 keys. Every list is sorted by its bytes. The role
 * `root` is included if it was added or a user has it.
 */
export function exportAccounts(store: Pick<Store, "peek" | "peekNode">): EtcdAccounts {
  const records = new AuthRecords(store);
  const users = recordNames(store, USERS).flatMap((name) => {
    const user = records.user(name);
    if (user === null) return [];
    const roles = [...new Set(user.roles)].filter((role) => records.role(role) !== null);
    const password = user.password === UNUSABLE_HASH ? "" : user.password;
    return {
      name,
      password,
      roles: roles.toSorted(compareText),
      options: { noPassword: user.password === "" },
    };
  });
  const names = new Set([...recordNames(store, ROLES), ...users.flatMap(({ roles }) => roles)]);
  const roles = [...names].toSorted(compareText).map((name) => ({
    name,
    keyPermission: etcdPermissionsOf(records.storedRole(name) ?? emptyRole(name)),
  }));
  return { isEnabled: store.peek(AUTH_ENABLED_PATH) === "true", users, roles };
}

/**
 * Writes etcd's accounts into a store that has none. Each record takes one store index. Grants that permit nothing in etcd
 * are omitted.
 *
 * @throws {AuthError} If an account cannot be represented. The store is then unchanged.
 */
export function importAccounts(store: Store, { isEnabled, users, roles }: EtcdAccounts): void {
  if (isEnabled && !users.some((user) => user.name === ROOT_USER_NAME && user.roles.includes(ROOT_ROLE_NAME)))
    throw new AuthError(
      "E_AUTH_INVALID",
      "authentication is enabled, but there is no root user with the root role",
    );
  const files = new Map<string, string>();
  const add = (directory: string, name: string, json: string): void => {
    const path = recordPath(directory, name);
    if (name === "" || !name.isWellFormed() || files.has(path))
      throw new AuthError(
        "E_AUTH_INVALID",
        `the user or role name ${quoteJson(name)} is empty, repeated or not UTF-8`,
      );
    files.set(path, json);
  };
  for (const { name, keyPermission } of roles) {
    const ranges = keyPermission.filter(isGrantable).flatMap(({ permType, key, rangeEnd }) => {
      const type = RANGE_TYPES[permType];
      return type === undefined ? [] : { type, key, rangeEnd };
    });
    add(ROLES, name, roleJson({ ...emptyRole(name), ranges: normalized(ranges) }));
  }
  for (const { name, password: hash, roles: granted, options } of users) {
    const password = options?.noPassword === true ? "" : hash || UNUSABLE_HASH;
    const existing = granted.filter((role) => role === ROOT_ROLE_NAME || files.has(recordPath(ROLES, role)));
    add(USERS, name, userJson({ name, password, roles: existing }));
  }
  if (files.size > 0) files.set(AUTH_ENABLED_PATH, String(isEnabled));
  for (const [path, value] of files) store.set(path, { dir: false, value, expiration: null, refresh: false });
}
