// Identifies the sender of a small form that stalls, so that `GET /kv/top` and the connection limit count it for its
// user. Such a request is otherwise authenticated only after parsing, because etcd reports an invalid form first.

import { resetConnectionUser } from "@kv/http/internal/runtime";
import type { HttpRequest } from "@kv/rafthttp/http";
import type { Authorizer } from "../../../auth/authorizer.ts";

/** Many clients send the body just after the head. This delay saves them a second password check. */
const STALLED_MS = 250;

/** Verifies the request's credentials unless `form` settles soon. */
export function identifyIfStalled(request: HttpRequest, form: Promise<string>, authorizer: Authorizer): void {
  resetConnectionUser(request, request.header("authorization") !== undefined);
  const timer = setTimeout(() => {
    // If the password queue is full, the sender counts as a guest. The permission check reports its own errors.
    authorizer.identify(request.header("authorization"), request).catch(() => undefined);
  }, STALLED_MS);
  const cancel = (): void => clearTimeout(timer);
  form.then(cancel, cancel);
}
