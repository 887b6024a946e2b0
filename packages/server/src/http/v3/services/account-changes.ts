// Commits a call's change to users and roles.

import { assert } from "@kv/shared/assert";
import { AccountEdit } from "../../../auth/management/account-edit.ts";
import type { WithHeader } from "../../../entries/v3/key-messages.ts";
import { logChange } from "../../call/audit-log.ts";
import type { V3Call } from "../call.ts";
import type { V3Deps } from "../method.ts";

/** Runs `change` on the current records until it has committed. Each attempt authorizes the call again. */
export async function changeAccounts(
  call: V3Call,
  { server, local, logger }: V3Deps,
  change: (edit: AccountEdit) => void,
): Promise<WithHeader> {
  for (;;) {
    await call.readBarrier();
    const edit = new AccountEdit(local.store, call.caller.identity.name);
    change(edit);
    const { checks, writes } = edit;
    if (writes.length === 0) return { header: call.header() };
    call.beginWrite();
    const { failure, index } = await server.txn.commit({ checks, reads: [], writes }, call.request);
    assert(failure === null || failure.part === "check", "the checks of an edit cover its writes");
    if (failure !== null || edit.isPartial) continue;
    logChange(call.request, logger, index);
    return { header: call.header(index) };
  }
}
