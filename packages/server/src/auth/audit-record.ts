// What the authorizer and the handlers learn about a request, for the audit log (../http/audit-log.ts). It is stored
// on the request under symbols, so that no layer has to pass it on. Hot path.

import type { KeyAccess } from "./role.ts";

const RECORD = Symbol("audit record");
const USER = Symbol("verified user");

interface Annotated {
  [RECORD]?: AuditRecord;
  [USER]?: string;
}

/** The facts of one request that its method, path and status do not show. */
export class AuditRecord {
  /** Whether the request is recorded even if it is not denied. A handler clears this for a heartbeat or a read. */
  isRecorded: boolean;
  isDenied = false;
  /** Whether a change may still commit although the status does not say so. */
  isUnknown = false;
  /** The keys that the request writes or was denied. Null if it does not concern keys, so no prefix filters it. */
  keys: readonly string[] | null = null;
  /** Those of `keys` that the request deletes. Null means all for a DELETE, and otherwise none. */
  deletes: readonly string[] | null = null;
  /** The store index after the request. Null selects the response's X-Etcd-Index. */
  index: number | null = null;
  /** The arguments of an administrative action. They must not contain a secret. */
  details: object | null = null;

  /** Attaches the record to `request`. */
  constructor(request: object, isRecorded: boolean) {
    this.isRecorded = isRecorded;
    (request as Annotated)[RECORD] = this;
  }

  addKey(key: string): void {
    if (this.keys?.includes(key) !== true) this.keys = [...(this.keys ?? []), key];
  }

  /** Marks the request as denied, for lack of `access` if that is given. */
  deny(access?: KeyAccess): void {
    this.isDenied = true;
    if (access !== undefined) this.addKey(access.key.replace(/\/$/, "") || "/");
  }
}

/** Returns the request's record, or undefined if the audit log is off. */
export function auditOf(request: object | null): AuditRecord | undefined {
  return request === null ? undefined : (request as Annotated)[RECORD];
}

/** Sets fields of the request's record if the audit log is on. Hot paths use `auditOf`, which allocates nothing. */
export function audit(request: object, fields: Partial<AuditRecord>): void {
  const record = auditOf(request);
  if (record !== undefined) Object.assign(record, fields);
}

/** Remembers the user whose password or certificate was verified, on the request and on its connection. */
export function setVerifiedUser(request: object | null, name: string): void {
  if (request === null) return;
  if ("socket" in request && request.socket instanceof Object) Reflect.set(request.socket, USER, name);
  Reflect.set(request, USER, name); // unlike an assignment, this accepts a frozen request
}

/** Returns the verified user, or null for a guest, for invalid credentials, and while authentication is disabled. */
export function verifiedUser(request: object): string | null {
  return (request as Annotated)[USER] ?? null;
}

/** Returns the name under which shared limits count a request: its verified user, or the address of a guest. */
export function callerOf(request: { readonly remote: { readonly address: string } }): string {
  return verifiedUser(request) ?? request.remote.address;
}
