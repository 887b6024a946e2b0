// Checks the root role on administrative routes outside /kv/.

import type { HttpRequest } from "@kv/rafthttp/http";
import type { Server } from "../../api/server-api.ts";
import type { Authorizer } from "../../auth/authorizer.ts";
import { writeBarrier } from "./write-barrier.ts";

/** The caller lacks the root role. */
export class NotRootError extends Error {
  override readonly name = "NotRootError";
}

/**
 * Checks that the caller is root. Call it before and after reading a body, because a client can delay the body
 * until its role has been revoked or authentication has been enabled.
 *
 * @throws {NotRootError}
 */
export async function requireRoot(
  authorizer: Pick<Authorizer, "isRoot">,
  request: HttpRequest,
): Promise<void> {
  if (!(await authorizer.isRoot(request.header("authorization"), request))) throw new NotRootError();
}

/**
 * Like `requireRoot`, on the cluster's current accounts. Await it before a change, because this member may lag. An account
 * change waits even without authentication, which the cluster may have enabled since.
 *
 * @throws {NotRootError | EtcdError} Error 300 if the read barrier times out.
 */
export async function confirmRoot(
  authorizer: Pick<Authorizer, "isRoot" | "isEnabled">,
  server: Server,
  request: HttpRequest,
  isAccountChange: boolean = true,
): Promise<void> {
  if (isAccountChange || authorizer.isEnabled) await writeBarrier(server, request);
  await requireRoot(authorizer, request);
}
