// The methods of etcd that kvctl replaces.

import type { Method } from "./method.ts";

/** Each row has the gRPC method, its JSON path and the kvctl command. */
const REPLACED: readonly (readonly [name: string, path: string, command: string])[] = [
  ["Cluster/MemberAdd", "/cluster/member/add", "member add"],
  ["Cluster/MemberRemove", "/cluster/member/remove", "member remove"],
  ["Cluster/MemberUpdate", "/cluster/member/update", "member update"],
  ["Cluster/MemberPromote", "/cluster/member/promote", "member promote"],
  ["Maintenance/Hash", "/maintenance/hash", "cluster verify"],
  ["Maintenance/HashKV", "/maintenance/hashkv", "cluster verify"],
  ["Maintenance/Snapshot", "/maintenance/snapshot", "backup"],
  ["Maintenance/MoveLeader", "/maintenance/transfer-leadership", "member transfer-leader"],
  ["Maintenance/Downgrade", "/maintenance/downgrade", "restore"],
  ["Auth/AuthEnable", "/auth/enable", "auth enable"],
  ["Auth/AuthDisable", "/auth/disable", "auth disable"],
  ["Auth/UserAdd", "/auth/user/add", "user add"],
  ["Auth/UserGet", "/auth/user/get", "user get"],
  ["Auth/UserList", "/auth/user/list", "user list"],
  ["Auth/UserDelete", "/auth/user/delete", "user remove"],
  ["Auth/UserChangePassword", "/auth/user/changepw", "user passwd"],
  ["Auth/UserGrantRole", "/auth/user/grant", "user grant"],
  ["Auth/UserRevokeRole", "/auth/user/revoke", "user revoke"],
  ["Auth/RoleAdd", "/auth/role/add", "role add"],
  ["Auth/RoleGet", "/auth/role/get", "role get"],
  ["Auth/RoleList", "/auth/role/list", "role list"],
  ["Auth/RoleDelete", "/auth/role/delete", "role remove"],
  ["Auth/RoleGrantPermission", "/auth/role/grant", "role grant"],
  ["Auth/RoleRevokePermission", "/auth/role/revoke", "role revoke"],
];

export function unimplementedMethods(): Method[] {
  return [
    ...REPLACED.map(([name, path, command]) => ({
      name: `/etcdserverpb.${name}`,
      paths: [path],
      hint: `use kvctl ${command}`,
    })),
    { name: "/etcdserverpb.KV/RangeStream", paths: [], hint: "use Range with a limit, or kvctl export" },
  ];
}
