// A client that has given up may have written anew at another member, and its older write would undo that. So what has kept a write
// waiting asks before it goes on. Not without a wait: one that has only ended its side of the connection looks the same, and reads on.

import { ListenerClosingError } from "@kv/rafthttp/http";
import { ErrorCode, EtcdError } from "@kv/store";
import type { Asker } from "../server-api.ts";

/** Whether nobody waits any more. A member that stops closes its listeners first, and still owes answers to those who do. */
export function hasGone({ signal }: Asker): boolean {
  return signal.aborted && !(signal.reason instanceof ListenerClosingError);
}

/** For a write that is not carried out, and never will be. */
export function givenUpError(): EtcdError {
  return new EtcdError(
    ErrorCode.RaftInternal,
    "etcdserver: the client has gone before its request was proposed",
    0,
  );
}
