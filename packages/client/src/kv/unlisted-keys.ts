// Rejects the creation of a key that listings and watches would omit.

import { ClientError } from "../errors.ts";
import type { RequestOptions } from "../transport/api-request.ts";
import type { Requester } from "../transport/requester.ts";
import { readFeatures } from "./features.ts";
import type { HiddenKeySupport } from "./hidden-keys.ts";

const HIDDEN_NAME = /(?:^|\/)_/;
/** kvctl's marks, which kvd never lists. */
const RESERVED_NAME = /(?:^|\/)_(?:apply|kvctl-import|kvctl-undo)\/*$/;
/** From this feature level on, no member can run 1.5. */
const LEVEL_WITHOUT_1_5 = 4;

/** Implements the default of {@link ClientOptions.allowUnlistedKeys}. */
export class UnlistedKeyGuard {
  readonly #requester: Requester;
  readonly #hiddenKeys: HiddenKeySupport;
  #allMembersList = false;

  constructor(requester: Requester, hiddenKeys: HiddenKeySupport) {
    this.#hiddenKeys = hiddenKeys;
    this.#requester = requester;
  }

  /** Returns whether {@link check} could reject the key. */
  appliesTo(key: string): boolean {
    return HIDDEN_NAME.test(key);
  }

  /** @throws {ClientError} E_CONFIG unless an endpoint lists the key */
  async check(key: string, { signal, timeoutMs }: RequestOptions): Promise<void> {
    if (RESERVED_NAME.test(key)) throw unlistedError(key, "kvctl reserves this name");
    if (this.#allMembersList) return;
    const { level, features } = await readFeatures(this.#requester, { signal, timeoutMs });
    if (features.includes("hidden")) {
      this.#allMembersList = level >= LEVEL_WITHOUT_1_5;
      return;
    }
    const others = await this.#hiddenKeys.findOthers(this.#requester.currentMember, { signal });
    if (others.length === 0) throw unlistedError(key, "this server hides names that start with _");
  }
}

function unlistedError(key: string, reason: string): ClientError {
  const hint = "escape the name with the key template, or set allowUnlistedKeys";
  return new ClientError("E_CONFIG", `listings would omit ${key}, because ${reason}; ${hint}`, { key });
}
