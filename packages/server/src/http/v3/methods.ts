// The method table of etcd's v3 API.

import { accountMethods } from "./account-methods.ts";
import { electionMethods } from "./election-methods.ts";
import { authMethods } from "./auth-methods.ts";
import { keyMethods } from "./key-methods.ts";
import { leaseMethods } from "./lease-methods.ts";
import { lockMethods } from "./lock-methods.ts";
import { memberMethods } from "./member-methods.ts";
import type { Method, V3Deps } from "./method.ts";
import { snapshotMethod } from "./snapshot-method.ts";
import { statusMethods } from "./status-methods.ts";
import { unimplementedMethods } from "./unimplemented-methods.ts";
import { watchMethods } from "./watch-methods.ts";

/** Each entry creates the methods of one service. */
const SERVICES: readonly ((deps: V3Deps) => readonly Method[])[] = [
  // One service per line.
  authMethods,
  accountMethods,
  keyMethods,
  leaseMethods,
  lockMethods,
  electionMethods,
  watchMethods,
  memberMethods,
  snapshotMethod,
  statusMethods,
  unimplementedMethods,
];

export function methodTable(deps: V3Deps): Method[] {
  return SERVICES.flatMap((methodsOf) => methodsOf(deps));
}
