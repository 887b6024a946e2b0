// The methods of the Auth service that manage users and roles. They use the same records as /v2/auth.

import { compareText } from "@kv/shared/byte-strings";
import type { KeyRange } from "@kv/store/internal";
import { AccountEdit, checkUtf8 } from "../../../auth/management/account-edit.ts";
import { audit } from "../../../auth/access/audit-record.ts";
import { recordNames, ROLES, USERS } from "../../../auth/accounts/auth-records.ts";
import { BCRYPT_HASH } from "../../../auth/login/bcrypt-fallback.ts";
import {
  ETCD_PERMISSION,
  ETCD_USER_OPTIONS,
  etcdPermissionsOf,
  type EtcdPermission,
  type EtcdUser,
} from "../../../auth/takeover/etcd-accounts.ts";
import { isGrantable } from "../../../auth/access/role-ranges.ts";
import { RANGE_TYPES } from "../../../auth/accounts/role.ts";
import { UNUSABLE_HASH } from "../../../auth/accounts/user.ts";
import { HEADER, HEADER_ONLY, type WithHeader } from "../../../entries/v3/key-messages.ts";
import { message, REPEATED, type Schema } from "../../../entries/v3/schema.ts";
import { etcdV3Error, GrpcStatus, V3Error } from "../../../errors/v3-error.ts";
import { auditedText } from "../../call/audit-log.ts";
import { changeAccounts } from "./account-changes.ts";
import { unary, type Method, type V3Deps } from "../method.ts";

interface NewPassword {
  readonly name: string;
  readonly password: string;
  /** A bcrypt hash in base64. It is used if `password` is empty. */
  readonly hashedPassword: string;
}

/** A method that only root may call, and whose response is a header. */
interface Change<Request extends object> {
  readonly request: Schema<Request>;
  /** Returns the arguments for the audit log. */
  details(request: Request): object;
  /** Returns the password hash for `apply`. */
  hash?(request: Request): Promise<string> | string;
  apply(edit: AccountEdit, request: Request, hash: string): void;
}

/** bcrypt ignores the rest of a longer password. */
const PASSWORD_MAX_BYTES = 72;

const EMPTY = message<object>({});
const NAME = message<{ name: string }>({ name: [1, "string"] });
const ROLE = message<{ role: string }>({ role: [1, "string"] });
const LOGIN_FIELDS = { name: [1, "string"], password: [2, "string"] } as const;
const HASHED = { json: "hashedPassword" };

export function accountMethods(deps: V3Deps): Method[] {
  return [...readMethods(deps), ...userChanges(deps), ...roleChanges(deps)];
}

function readMethods({ local }: V3Deps): Method[] {
  const records = (): AccountEdit => new AccountEdit(local.store, null);
  const list = (name: string, path: string, json: string, directory: string): Method =>
    unary({
      ...routeOf(name, path),
      access: "root",
      request: EMPTY,
      response: namesResponse(json),
      async handle(call) {
        await call.readBarrier();
        return { header: call.header(), names: recordNames(local.store, directory) };
      },
    });
  return [
    list("UserList", "user/list", "users", USERS),
    list("RoleList", "role/list", "roles", ROLES),
    unary({
      ...routeOf("UserGet", "user/get"),
      access: "caller",
      request: NAME,
      response: namesResponse("roles"),
      async handle(call, { name }) {
        await call.prepareRead(false, (caller) => {
          if (caller.identity.name !== name) caller.requireRoot();
        });
        return { header: call.header(), names: records().user(name).roles?.toSorted(compareText) ?? [] };
      },
    }),
    unary({
      ...routeOf("RoleGet", "role/get"),
      access: "caller",
      request: ROLE,
      response: message<WithHeader & { perm: EtcdPermission[] }>({
        ...HEADER,
        perm: [2, () => ETCD_PERMISSION, REPEATED],
      }),
      async handle(call, { role }) {
        if (call.isGuest) call.caller.requireRoot();
        const caller = await call.prepareRead(false);
        const { name } = caller.identity;
        if (name === null || !records().user(name).roles?.includes(role)) caller.requireRoot();
        return { header: call.header(), perm: etcdPermissionsOf(records().role(role)) };
      },
    }),
  ];
}

function userChanges(deps: V3Deps): Method[] {
  return [
    change(deps, "AuthEnable", "enable", {
      request: EMPTY,
      details: () => ({}),
      apply: (edit) => edit.enable(deps.authorizer.hasCertificateUsers),
    }),
    change(deps, "AuthDisable", "disable", {
      request: EMPTY,
      details: () => ({}),
      apply: (edit) => edit.disable(),
    }),
    change(deps, "UserAdd", "user/add", {
      request: message<NewPassword & Pick<EtcdUser, "options">>({
        ...LOGIN_FIELDS,
        options: [3, () => ETCD_USER_OPTIONS],
        hashedPassword: [4, "string", HASHED],
      }),
      details: ({ name, options }) => ({ user: name, setsPassword: !options?.noPassword }),
      hash: (request) => (request.options?.noPassword ? "" : hashOf(request, deps)),
      apply: (edit, { name }, hash) => edit.addUser(name, hash),
    }),
    change(deps, "UserChangePassword", "user/changepw", {
      request: message<NewPassword>({ ...LOGIN_FIELDS, hashedPassword: [3, "string", HASHED] }),
      details: ({ name }) => ({ user: name, setsPassword: true }),
      hash: (request) => (request.password || request.hashedPassword ? hashOf(request, deps) : UNUSABLE_HASH),
      apply: (edit, { name }, hash) => edit.changePassword(name, hash),
    }),
    change(deps, "UserDelete", "user/delete", {
      request: NAME,
      details: ({ name }) => ({ user: name }),
      apply: (edit, { name }) => edit.deleteUser(name),
    }),
    change(deps, "UserGrantRole", "user/grant", {
      request: message<{ user: string; role: string }>({ user: [1, "string"], role: [2, "string"] }),
      details: ({ user, role }) => ({ user, role }),
      apply: (edit, { user, role }) => edit.grantRole(user, role),
    }),
    change(deps, "UserRevokeRole", "user/revoke", {
      request: message<{ name: string; role: string }>({ name: [1, "string"], role: [2, "string"] }),
      details: ({ name, role }) => ({ user: name, role }),
      apply: (edit, { name, role }) => edit.revokeRole(name, role),
    }),
  ];
}

function roleChanges(deps: V3Deps): Method[] {
  return [
    change(deps, "RoleAdd", "role/add", {
      request: NAME,
      details: ({ name }) => ({ role: name }),
      apply: (edit, { name }) => edit.addRole(name),
    }),
    change(deps, "RoleDelete", "role/delete", {
      request: ROLE,
      details: ({ role }) => ({ role }),
      apply: (edit, { role }) => edit.deleteRole(role),
    }),
    change(deps, "RoleGrantPermission", "role/grant", {
      request: message<{ name: string; perm: EtcdPermission | undefined }>({
        name: [1, "string"],
        perm: [2, () => ETCD_PERMISSION],
      }),
      details: ({ name, perm }) => ({
        role: name,
        ...(perm && { type: RANGE_TYPES[perm.permType], key: perm.key, rangeEnd: perm.rangeEnd }),
      }),
      apply(edit, { name, perm }) {
        if (perm === undefined) throw etcdV3Error("permission-not-given");
        const type = RANGE_TYPES[perm.permType];
        if (type === undefined || !isGrantable(perm)) throw etcdV3Error("invalid-auth-management");
        edit.setRange(name, perm, type);
      },
    }),
    change(deps, "RoleRevokePermission", "role/revoke", {
      request: message<KeyRange & { role: string }>({
        role: [1, "string"],
        key: [2, "bytes"],
        rangeEnd: [3, "bytes"],
      }),
      details: ({ role, key, rangeEnd }) => ({ role, key, rangeEnd }),
      apply: (edit, request) => edit.setRange(request.role, request, null),
    }),
  ];
}

function change<Request extends object>(
  deps: V3Deps,
  name: string,
  path: string,
  method: Change<Request>,
): Method {
  return unary({
    ...routeOf(name, path),
    access: "root",
    request: method.request,
    response: HEADER_ONLY,
    async handle(call, request) {
      call.markWrite();
      const details = Object.entries(method.details(request)).map(([field, value]) => [
        field,
        typeof value === "string" ? auditedText(value).toWellFormed() : value,
      ]);
      if (details.length > 0) audit(call.request, { details: Object.fromEntries(details) });
      const hash = (await method.hash?.(request)) ?? "";
      return changeAccounts(call, deps, (edit) => method.apply(edit, request, hash));
    },
  });
}

async function hashOf({ password, hashedPassword }: NewPassword, { authorizer }: V3Deps): Promise<string> {
  checkUtf8(password);
  if (Buffer.byteLength(password) > PASSWORD_MAX_BYTES)
    throw new V3Error(GrpcStatus.Unknown, `bcrypt: password length exceeds ${PASSWORD_MAX_BYTES} bytes`);
  if (password !== "" || hashedPassword === "") return authorizer.hashPassword(password);
  const hash = Buffer.from(hashedPassword, "base64").toString();
  if (BCRYPT_HASH.test(hash)) return hash;
  throw new V3Error(GrpcStatus.InvalidArgument, "kv: hashedPassword must be a bcrypt hash in base64");
}

function routeOf(name: string, path: string): Pick<Method, "name" | "paths"> {
  return { name: `/etcdserverpb.Auth/${name}`, paths: [`/auth/${path}`] };
}

function namesResponse(json: string): Schema<WithHeader & { names: readonly string[] }> {
  return message({ ...HEADER, names: [2, "string", { ...REPEATED, json }] });
}
