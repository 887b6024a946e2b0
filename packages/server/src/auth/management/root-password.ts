// Recovery from a lost root password. An operator who can change a member's flags can already read its data,
// so this grants no new access. The change is replicated like any user update, and auth stays enabled
// throughout.

import type { Server } from "../../api/server-api.ts";
import { AuthStore } from "./auth-store.ts";
import { installedBcrypt } from "../login/bcrypt-fallback.ts";
import { Passwords, type Bcrypt } from "../login/passwords.ts";
import { ROOT_USER_NAME } from "../accounts/user.ts";

/**
 * Sets the password of `root`, creating the user if necessary.
 *
 * Waits until the member is ready. Rejects if `signal` is aborted or the member stops. Rejects with
 * `EtcdError` 300 on a timeout, in which case the change may still be applied.
 *
 * @returns whether auth is enabled.
 */
export async function setRootPassword(
  server: Server,
  password: string,
  { signal, bcrypt = installedBcrypt() }: { readonly signal: AbortSignal; readonly bcrypt?: Bcrypt },
): Promise<boolean> {
  const rejection = await server.readiness.wait("log", signal);
  signal.throwIfAborted();
  if (rejection !== null) throw new Error(rejection);
  const store = new AuthStore(server, new Passwords(bcrypt));
  const change = { name: ROOT_USER_NAME, password, roles: null, grant: [], revoke: [] };
  if (store.user(ROOT_USER_NAME) === null) await store.createUser(change);
  else await store.updateUser(change);
  return store.isEnabled;
}
