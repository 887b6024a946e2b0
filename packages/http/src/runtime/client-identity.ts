// Names the client of a request or connection. Every shared limit counts under this name.
//
// The authorizer stores the verified user on the request under a symbol, so that no layer has to pass it on. Hot path.

import type { HttpRequest } from "@kv/rafthttp/http";

const USER = Symbol("verified user");

/** No IP address starts with this, so a user cannot share the identity of an address. */
const USER_PREFIX = "user:";

/** `lastCommonName` replaces `commonName` if the certificate has several CNs. etcd uses the last one. */
export type Remote = HttpRequest["remote"] & { readonly lastCommonName?: string };

/** A request, its `RequestContext`, or a socket. */
interface Source {
  /** Null on a socket whose latest request has a password that is wrong or not yet checked. */
  [USER]?: string | null | undefined;
  readonly remote?: { readonly address: string };
  readonly remoteAddress?: string | undefined;
}

/**
 * Returns `user:NAME` once a password or certificate has been verified, and otherwise the remote address. A socket
 * belongs to the user of its latest request. A caller inside the process has the identity "".
 */
export function clientIdentity(source: object | null | undefined): string {
  if (source === null || source === undefined) return "";
  const from: Source = source;
  const user = from[USER];
  return typeof user === "string" ? USER_PREFIX + user : (from.remote?.address ?? from.remoteAddress ?? "");
}

/** Remembers the user whose password or certificate was verified, on the request and on its connection. */
export function setVerifiedUser(request: object | null, name: string): void {
  if (request === null) return;
  setOnSocket(request, name);
  setUser(request, name);
}

/** Forgets the user of the connection's previous request, because a proxy sends many users' requests over one. */
export function resetConnectionUser(request: object | null, hasPassword: boolean): void {
  if (request !== null) setOnSocket(request, hasPassword ? null : undefined);
}

/** Marks a connection without a user as unverified if it sends a password, because some routes never check it. */
export function noteUncheckedPassword(request: HttpRequest): void {
  const socket = "socket" in request ? request.socket : null;
  const isGuest = socket instanceof Object && Reflect.get(socket, USER) === undefined;
  if (isGuest && request.header("authorization") !== undefined) setOnSocket(request, null);
}

/** Whether the latest request on `socket` has a password that is wrong or not yet checked. */
export function hasUnverifiedLogin(socket: object): boolean {
  return (socket as Source)[USER] === null;
}

/** Returns the verified user, or null for a guest, for invalid credentials, and while authentication is disabled. */
export function verifiedUser(source: object): string | null {
  return (source as Source)[USER] ?? null;
}

function setOnSocket(request: object, user: Source[typeof USER]): void {
  if ("socket" in request && request.socket instanceof Object) setUser(request.socket, user);
}

/** `Reflect.set` accepts a frozen request, but is several times slower than an assignment. */
function setUser(source: Source, user: Source[typeof USER]): void {
  if (Object.isExtensible(source)) source[USER] = user;
  else Reflect.set(source, USER, user);
}
