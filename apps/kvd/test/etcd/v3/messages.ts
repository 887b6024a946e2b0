// The messages of etcd's v3 API, as protobuf and as JSON. The tables share nothing with kvd's, so a wrong field number
// in kvd cannot cancel out. Real etcd checks them.

import { varint, wireFieldsOf } from "../../../../../testing/harness/wire-message.ts";

/** A message with etcd's field names. Bytes are Latin-1 strings, IDs are bigints and other integers are numbers. */
// oxlint-disable-next-line typescript/no-explicit-any -- The tables below define the shapes.
export type Message = Record<string, any>;

const ENUMS: Record<string, string[]> = {
  order: ["NONE", "ASCEND", "DESCEND"],
  sortBy: ["KEY", "VERSION", "CREATE", "MOD", "VALUE"],
  relation: ["EQUAL", "GREATER", "LESS", "NOT_EQUAL"],
  subject: ["VERSION", "CREATE", "MOD", "VALUE", "LEASE"],
  filter: ["NOPUT", "NODELETE"],
  access: ["READ", "WRITE", "READWRITE"],
  change: ["PUT", "DELETE"],
};

/**
 * Each field is `name:type`, with `*` if it repeats. Its number follows the previous one, unless `=N` sets it.
 * The type `rev` is the revision of a write, `asOf` the state after a revision, and `since` the changes from one on.
 */
const TABLES = {
  Empty: "",
  Header: "cluster_id:id member_id:id revision:asOf raft_term:int",
  Done: "header:Header",
  Kv: "key:bytes create_revision:rev mod_revision:rev version:int value:bytes lease:id",
  Range: `key:bytes range_end:bytes limit:int revision:asOf sort_order:order sort_target:sortBy serializable:bool
    keys_only:bool count_only:bool min_mod_revision:rev max_mod_revision:rev min_create_revision:rev
    max_create_revision:rev`,
  Ranged: "header:Header kvs:Kv* more:bool count:int",
  Put: "key:bytes value:bytes lease:id prev_kv:bool ignore_value:bool ignore_lease:bool",
  Stored: "header:Header prev_kv:Kv",
  Delete: "key:bytes range_end:bytes prev_kv:bool",
  Deleted: "header:Header deleted:int prev_kvs:Kv*",
  Compare: `result:relation target:subject key:bytes version:int create_revision:rev mod_revision:rev value:bytes
    lease:id range_end:bytes=64`,
  Operation: "request_range:Range request_put:Put request_delete_range:Delete request_txn:Txn",
  Result: "response_range:Ranged response_put:Stored response_delete_range:Deleted response_txn:Committed",
  Txn: "compare:Compare* success:Operation* failure:Operation*",
  Committed: "header:Header succeeded:bool responses:Result*",
  Compact: "revision:rev physical:bool",
  Watch: "create_request:Create cancel_request:Cancel progress_request:Empty",
  Create: `key:bytes range_end:bytes start_revision:since progress_notify:bool filters:filter* prev_kv:bool
    watch_id:id fragment:bool`,
  Cancel: "watch_id:id",
  Event: "type:change kv:Kv prev_kv:Kv",
  Watched: `header:Header watch_id:id created:bool canceled:bool compact_revision:asOf cancel_reason:text
    fragment:bool events:Event*=11`,
  Grant: "TTL:int ID:id",
  Granted: "header:Header ID:id TTL:int error:text",
  Lease: "ID:id keys:bool",
  Lifetime: "header:Header ID:id TTL:int grantedTTL:int keys:bytes*",
  Leases: "header:Header leases:Lease*",
  Claim: "name:bytes lease:id value:bytes",
  Locked: "header:Header key:bytes",
  Unlock: "key:bytes",
  LeaderKey: "name:bytes key:bytes rev:rev lease:id",
  Elected: "header:Header leader:LeaderKey",
  AsLeader: "leader:LeaderKey value:bytes",
  Leader: "header:Header kv:Kv",
  Account: "name:text password:text options:Options",
  Options: "no_password:bool",
  Token: "header:Header token:text",
  Users: "header:Header users:text*",
  Roles: "header:Header roles:text*",
  GrantRole: "user:text role:text",
  RevokeRole: "name:text role:text",
  Permission: "permType:access key:bytes range_end:bytes",
  Permissions: "header:Header perm:Permission*",
  GrantRange: "name:text perm:Permission",
  RoleRange: "role:text key:bytes range_end:bytes",
};

/** Each method's gRPC service, its path under `/v3/`, and its request and response types. */
export const METHODS = {
  Range: ["etcdserverpb.KV", "kv/range", "Range", "Ranged"],
  Put: ["etcdserverpb.KV", "kv/put", "Put", "Stored"],
  DeleteRange: ["etcdserverpb.KV", "kv/deleterange", "Delete", "Deleted"],
  Txn: ["etcdserverpb.KV", "kv/txn", "Txn", "Committed"],
  Compact: ["etcdserverpb.KV", "kv/compaction", "Compact", "Done"],
  Watch: ["etcdserverpb.Watch", "watch", "Watch", "Watched"],
  LeaseGrant: ["etcdserverpb.Lease", "lease/grant", "Grant", "Granted"],
  LeaseRevoke: ["etcdserverpb.Lease", "lease/revoke", "Lease", "Done"],
  LeaseKeepAlive: ["etcdserverpb.Lease", "lease/keepalive", "Lease", "Granted"],
  LeaseTimeToLive: ["etcdserverpb.Lease", "lease/timetolive", "Lease", "Lifetime"],
  LeaseLeases: ["etcdserverpb.Lease", "lease/leases", "Empty", "Leases"],
  Lock: ["v3lockpb.Lock", "lock/lock", "Claim", "Locked"],
  Unlock: ["v3lockpb.Lock", "lock/unlock", "Unlock", "Done"],
  Campaign: ["v3electionpb.Election", "election/campaign", "Claim", "Elected"],
  Proclaim: ["v3electionpb.Election", "election/proclaim", "AsLeader", "Done"],
  Leader: ["v3electionpb.Election", "election/leader", "Claim", "Leader"],
  Observe: ["v3electionpb.Election", "election/observe", "Claim", "Leader"],
  Resign: ["v3electionpb.Election", "election/resign", "AsLeader", "Done"],
  AuthEnable: ["etcdserverpb.Auth", "auth/enable", "Empty", "Done"],
  AuthDisable: ["etcdserverpb.Auth", "auth/disable", "Empty", "Done"],
  Authenticate: ["etcdserverpb.Auth", "auth/authenticate", "Account", "Token"],
  UserAdd: ["etcdserverpb.Auth", "auth/user/add", "Account", "Done"],
  UserGet: ["etcdserverpb.Auth", "auth/user/get", "Account", "Roles"],
  UserList: ["etcdserverpb.Auth", "auth/user/list", "Empty", "Users"],
  UserDelete: ["etcdserverpb.Auth", "auth/user/delete", "Account", "Done"],
  UserChangePassword: ["etcdserverpb.Auth", "auth/user/changepw", "Account", "Done"],
  UserGrantRole: ["etcdserverpb.Auth", "auth/user/grant", "GrantRole", "Done"],
  UserRevokeRole: ["etcdserverpb.Auth", "auth/user/revoke", "RevokeRole", "Done"],
  RoleAdd: ["etcdserverpb.Auth", "auth/role/add", "GrantRange", "Done"],
  RoleGet: ["etcdserverpb.Auth", "auth/role/get", "RoleRange", "Permissions"],
  RoleList: ["etcdserverpb.Auth", "auth/role/list", "Empty", "Roles"],
  RoleDelete: ["etcdserverpb.Auth", "auth/role/delete", "RoleRange", "Done"],
  RoleGrantPermission: ["etcdserverpb.Auth", "auth/role/grant", "GrantRange", "Done"],
  RoleRevokePermission: ["etcdserverpb.Auth", "auth/role/revoke", "RoleRange", "Done"],
} as const;

export type Method = keyof typeof METHODS;

type Field = { name: string; type: string; number: number; repeats: boolean };

/** The fields of each message type, by name and by number. */
const FIELDS = new Map<string, Map<string | number, Field>>();
for (const [message, table] of Object.entries(TABLES)) {
  const fields = new Map<string | number, Field>();
  let number = 0;
  for (const [, name = "", type = "", star, set] of table.matchAll(/(\w+):(\w+)(\*)?(?:=(\d+))?/g)) {
    number = Number(set ?? number + 1);
    const field = { name, type, number, repeats: star !== undefined };
    fields.set(name, field).set(number, field);
  }
  FIELDS.set(message, fields);
}

/** Copies a message, and converts each scalar of a known field. */
export function mapScalars(type: string, message: Message, convert: (type: string, value: never) => unknown) {
  const copy: Message = {};
  for (const [name, value] of Object.entries(message)) {
    if (value === undefined) continue;
    const field = FIELDS.get(type)!.get(name);
    const map = (item: never) =>
      FIELDS.has(field!.type) ? mapScalars(field!.type, item, convert) : convert(field!.type, item);
    copy[name] = field === undefined ? value : field.repeats ? value.map(map) : map(value as never);
  }
  return copy;
}

export function encode(type: string, message: Message): Buffer {
  const parts = Object.entries(message).flatMap(([name, values]) => {
    const field = FIELDS.get(type)!.get(name)!;
    const tag = BigInt(field.number * 8);
    return [values ?? []].flat().flatMap((value) => {
      if (typeof value !== "string" && typeof value !== "object")
        return [Buffer.from([...varint(tag), ...varint(BigInt.asUintN(64, BigInt(value)))])];
      const bytes = typeof value === "string" ? Buffer.from(value, "latin1") : encode(field.type, value);
      return [Buffer.from([...varint(tag + 2n), ...varint(BigInt(bytes.length))]), bytes];
    });
  });
  return Buffer.concat(parts);
}

/** Omits scalars that have their default value, as proto3 does. An unknown field appears under its number. */
export function decode(type: string, bytes: Uint8Array): Message {
  const message: Message = {};
  for (const [number, raw] of wireFieldsOf(bytes)) {
    const field = FIELDS.get(type)!.get(number);
    const value = field === undefined ? raw : decodeValue(field.type, raw);
    if (field?.repeats) (message[field.name] ??= []).push(value);
    else if (value) message[field?.name ?? number] = value;
  }
  return message;
}

function decodeValue(type: string, raw: bigint | Uint8Array): unknown {
  if (typeof raw !== "bigint")
    return FIELDS.has(type) ? decode(type, raw) : Buffer.from(raw).toString("latin1");
  if (type === "bool") return raw !== 0n;
  return type === "id" ? BigInt.asIntN(64, raw) : Number(BigInt.asIntN(64, raw));
}

export function toJson(type: string, message: Message): Message {
  return mapScalars(type, message, jsonOf);
}

/** A value that is not in the form that etcd writes becomes `{ malformed }`. Defaults and unknown fields remain. */
export function fromJson(type: string, json: Message): Message {
  return mapScalars(type, json, (scalar, text: string) => {
    let value: unknown = text;
    if (scalar === "bytes") value = Buffer.from(text, "base64").toString("latin1");
    else if (scalar in ENUMS) value = ENUMS[scalar]!.indexOf(text);
    else if (scalar !== "bool" && scalar !== "text") value = scalar === "id" ? BigInt(text) : Number(text);
    return jsonOf(scalar, value as never) === text ? value : { malformed: text };
  });
}

function jsonOf(type: string, value: never): unknown {
  if (type === "bytes") return Buffer.from(value, "latin1").toString("base64");
  if (type in ENUMS) return ENUMS[type]![value] ?? value;
  return type === "bool" ? Boolean(value) : String(value);
}
