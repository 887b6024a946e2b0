// Who may do what: a request's credentials against users and roles.
// Hot path: with authentication off one look at the switch; with it on no promise but for a password
// that is seen for the first time.

import { givenUpError, hasGone } from "../requests/given-up.ts";
import type { Asker } from "../server-api.ts";
import type { AuthStore } from "./auth-store.ts";
import { parseCredentials } from "./credentials.ts";
import type { Refusals, Origin } from "./refusals.ts";
import type { Passwords } from "./passwords.ts";
import { allows, GUEST_ROLE_NAME, ROOT_ROLE_NAME, type KeyAccess } from "./role.ts";
import type { User } from "./user.ts";

/** Who sent a request, and what he may do. */
export interface Identity {
  /** `open`: nobody needs permission; `guest`: without credentials; `refused`: with wrong ones. */
  readonly kind: "open" | "guest" | "user" | "refused";
  readonly name: string | null;
  readonly isRoot: boolean;
  /** Patterns of keys. */
  readonly read: readonly string[];
  readonly write: readonly string[];
}

/** What a guard looks at of a request, beside its credentials. */
interface Sender extends Origin, Asker {
  readonly method: string;
}

/** Ten checks of a password. After a start all users are new, and the last of them waits for seconds. */
const USUAL_WAIT_MS = 500;

const EVERYTHING_OPEN = { kind: "open", name: null, isRoot: true } as const;
const REFUSED: Identity = { kind: "refused", name: null, isRoot: false, read: [], write: [] };

/**
 * Decides about requests. Its promises reject with `EtcdError` 300 when too many passwords wait to be checked, or when a change has
 * waited for so long that its client has gone.
 */
export class Guard {
  readonly #store: AuthStore;
  readonly #passwords: Passwords;
  readonly #refusals: Refusals | null;

  constructor(store: AuthStore, passwords: Passwords, refusals: Refusals | null = null) {
    this.#refusals = refusals;
    this.#store = store;
    this.#passwords = passwords;
  }

  /** Whether requests need permission at all; while they do not, nothing else need be asked. */
  get isEnabled(): boolean {
    return this.#store.isEnabled;
  }

  /** Whether the one who sent `authorization` may do something to a key. Without the header the guest role decides. */
  mayAccess(
    authorization: string | undefined,
    access: KeyAccess,
    from: Sender | null = null,
  ): boolean | Promise<boolean> {
    if (!this.isEnabled) return true;
    if (authorization === undefined || authorization === "") {
      const guest = this.#store.role(GUEST_ROLE_NAME);
      // Guests need no pattern with a star for a recursive request: 2.3.8 never asks for one.
      if (guest !== null && allows(guest, { ...access, recursive: false })) return true;
      this.#refusals?.missingRight(null, access, from);
      return false;
    }
    return this.#authenticated(authorization, from, (user) => {
      const isAllowed = this.#mayAccess(user, access);
      if (!isAllowed) this.#refusals?.missingRight(user.name, access, from);
      return isAllowed;
    });
  }

  /** Whether the one who sent `authorization` has the role `root`. */
  isRoot(authorization: string | undefined, from: Sender | null = null): boolean | Promise<boolean> {
    if (!this.isEnabled) return true;
    return this.#authenticated(
      authorization ?? "",
      from,
      (user) => user.roles?.includes(ROOT_ROLE_NAME) === true,
    );
  }

  /** Tells wrong credentials from missing rights, which the answers to other requests do not. */
  async identify(authorization: string | undefined, from: Sender | null = null): Promise<Identity> {
    if (!this.isEnabled) return { ...EVERYTHING_OPEN, ...this.#patternsOf([ROOT_ROLE_NAME]) };
    if (authorization === undefined || authorization === "") {
      return { kind: "guest", name: null, isRoot: false, ...this.#patternsOf([GUEST_ROLE_NAME]) };
    }
    const users: User[] = [];
    const isKnown = await this.#authenticated(authorization, from, (user) => users.push(user) > 0);
    const [user] = users;
    if (!isKnown || user === undefined) return REFUSED;
    const roles = user.roles ?? [];
    return {
      kind: "user",
      name: user.name,
      isRoot: roles.includes(ROOT_ROLE_NAME),
      ...this.#patternsOf(roles),
    };
  }

  #patternsOf(roleNames: readonly string[]): Pick<Identity, "read" | "write"> {
    const roles = roleNames.map((name) => this.#store.role(name)).filter((role) => role !== null);
    return {
      read: [...new Set(roles.flatMap(({ permissions }) => permissions.read ?? []))],
      write: [...new Set(roles.flatMap(({ permissions }) => permissions.write ?? []))],
    };
  }

  #authenticated(
    authorization: string,
    from: Sender | null,
    isAllowed: (user: User) => boolean,
  ): boolean | Promise<boolean> {
    const credentials = parseCredentials(authorization);
    if (credentials === null) return false;
    const user = this.#store.user(credentials.name);
    if (user === null) {
      this.#refusals?.failedLogin(credentials.name, "no such user", from);
      return false;
    }
    const isRight = this.#passwords.verify(credentials.password, user.password);
    if (isRight === true) return isAllowed(user);
    const askedMs = performance.now();
    return isRight.then((wasRight) => {
      if (wasRight && from !== null && isGivenUp(from, askedMs)) throw givenUpError();
      const now = this.#store.user(user.name);
      // The password was changed, or the same one set anew, while it was checked: only the new hash tells.
      if (now !== null && now.password !== user.password)
        return this.#authenticated(authorization, from, isAllowed);
      if (!wasRight) {
        this.#refusals?.failedLogin(user.name, "wrong password", from);
        return false;
      }
      return now !== null && isAllowed(now);
    });
  }

  #mayAccess(user: User, access: KeyAccess): boolean {
    for (const name of user.roles ?? []) {
      const role = this.#store.role(name);
      if (role !== null && allows(role, access)) return true;
    }
    return false;
  }
}

function isGivenUp(sender: Sender, askedMs: number): boolean {
  const isRead = sender.method === "GET" || sender.method === "HEAD";
  return !isRead && performance.now() - askedMs > USUAL_WAIT_MS && hasGone(sender);
}
