// Checks the root role on administrative routes outside /kv/.

import type { HttpRequest } from "@kv/rafthttp/http";
import type { Authorizer } from "../../auth/authorizer.ts";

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
