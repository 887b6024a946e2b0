// Reads users and roles from the local store.

import { compareText } from "@kv/shared/byte-strings";
import { textToBytes, type Store } from "@kv/store";
import { keyOfPath, quoteJson } from "@kv/store/internal";
import { AUTH_ENABLED_PATH } from "../../entries/auth-paths.ts";
import { coversPath } from "./key-patterns.ts";
import { RangeSet } from "./range-set.ts";
import { RecordDecoder } from "./record-decoder.ts";
import { roleSchema, userSchema } from "./record-schemas.ts";
import { GUEST_ROLE_NAME, ROOT_ROLE, ROOT_ROLE_NAME, type Role } from "./role.ts";
import { withRootRole, type User } from "./user.ts";

/** The store directories of users and roles. */
export const USERS = "/2/users";
export const ROLES = "/2/roles";

/**
 * Appended to `USERS` or `ROLES`, the directory of the records that only the v3 API can create: the role `root`, and names
 * that are not a path component. Its files are named in hex.
 */
const ENCODED = "-hex";

/** Returns the store path of a user or role. Credentials and role lists can contain any name. */
export function recordPath(directory: string, name: string): string {
  const isPlain = !name.includes("/") && name !== "" && name !== "." && name !== "..";
  if (isPlain && (directory === USERS || name !== ROOT_ROLE_NAME)) return `${directory}/${name}`;
  return `${directory}${ENCODED}/x${Buffer.from(textToBytes(name)).toString("hex")}`;
}

/** Lists the users or roles whose record passes `filter`, including hidden ones, sorted by name. */
export function recordNames(
  store: Pick<Store, "peekNode">,
  directory: string,
  filter?: (json: string) => boolean,
): string[] {
  const names: string[] = [];
  for (const path of [directory, directory + ENCODED])
    for (const [file, { value }] of store.peekNode(path)?.children ?? [])
      if (filter?.(value) ?? true)
        names.push(path === directory ? file : Buffer.from(file.slice(1), "hex").toString());
  return names.toSorted(compareText);
}

/** Lists the users whose record mentions a role. Searching the text is much faster than decoding every user. */
export function possibleHolders(store: Pick<Store, "peekNode">, role: string): string[] {
  const quoted = quoteJson(role);
  return recordNames(store, USERS, (json) => json.includes(quoted, json.indexOf("[")));
}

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
    const user = this.storedUser(name);
    return user === null ? null : withRootRole(user);
  }

  /** Returns a role, or null if it is missing or unparsable. */
  role(name: string): Role | null {
    return name === ROOT_ROLE_NAME ? ROOT_ROLE : this.storedRole(name);
  }

  /** Like `user`, without the implicit role of the user `root`. */
  storedUser(name: string): User | null {
    return this.#read(USERS, name, this.#userDecoder);
  }

  /** Like `role`, but `root` exists only if the v3 API has added it. Its record has no effect on permissions. */
  storedRole(name: string): Role | null {
    return this.#read(ROLES, name, this.#roleDecoder);
  }

  /** Whether a v3 lease of a user, or of the guest for null and "", may remove the empty directory at a clean key. */
  mayWrite(user: string | null, key: string): boolean {
    if (this.#store.peek(AUTH_ENABLED_PATH) !== "true") return true;
    const isGuest = user === null || user === "";
    const names = isGuest ? [GUEST_ROLE_NAME] : (this.user(user)?.roles ?? []);
    const roles = names.flatMap((name) => this.role(name) ?? []);
    if (roles.some((role) => coversPath(role.permissions.write ?? [], { key, recursive: false })))
      return true;
    const prefix = keyOfPath(`${key}/x`)?.slice(0, -1);
    if (isGuest || !prefix) return false;
    const ranges = roles.flatMap((role) => role.ranges ?? []).filter(({ type }) => type !== "read");
    return new RangeSet(ranges).coversDirectory(prefix);
  }

  #read<T>(directory: string, name: string, decoder: RecordDecoder<T>): T | null {
    const text = this.#store.peek(recordPath(directory, name));
    return text === null ? null : decoder.read(text);
  }
}
