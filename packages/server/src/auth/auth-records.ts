// Reads users and roles from the local store.

import type { Store } from "@kv/store";
import { AUTH_ENABLED_PATH } from "../entries/auth-paths.ts";
import { coversPath } from "./key-patterns.ts";
import { RecordDecoder } from "./record-decoder.ts";
import { GUEST_ROLE_NAME, ROOT_ROLE, ROOT_ROLE_NAME, roleSchema, type Role } from "./role.ts";
import { userSchema, withRootRole, type User } from "./user.ts";

/** The store directories of users and roles. */
export const USERS = "/2/users";
export const ROLES = "/2/roles";

/** One member's view of the users and roles. */
export class AuthRecords {
  readonly #store: Pick<Store, "peek">;
  readonly #userDecoder = new RecordDecoder(userSchema);
  readonly #roleDecoder = new RecordDecoder(roleSchema);

  constructor(store: Pick<Store, "peek">) {
    this.#store = store;
  }

  /** Returns a user, or null if it is missing or unparsable. */
  user(name: string): User | null {
    const user = this.#read(USERS, name, this.#userDecoder);
    return user === null ? null : withRootRole(user);
  }

  /** Returns a role, or null if it is missing or unparsable. */
  role(name: string): Role | null {
    return name === ROOT_ROLE_NAME ? ROOT_ROLE : this.#read(ROLES, name, this.#roleDecoder);
  }

  /** Whether a user, or the guest for null, may write a clean key. It is for work that has no request. */
  mayWrite(user: string | null, key: string): boolean {
    if (this.#store.peek(AUTH_ENABLED_PATH) !== "true") return true;
    const roles = user === null ? [GUEST_ROLE_NAME] : (this.user(user)?.roles ?? []);
    return roles.some((name) =>
      coversPath(this.role(name)?.permissions.write ?? [], { key, recursive: false }),
    );
  }

  /**
   * Reads a record. Credentials and role lists can contain any name, so a name with a slash is treated as
   * missing to prevent path traversal.
   */
  #read<T>(directory: string, name: string, decoder: RecordDecoder<T>): T | null {
    const text = name.includes("/") ? null : this.#store.peek(`${directory}/${name}`);
    return text === null ? null : decoder.read(text);
  }
}
