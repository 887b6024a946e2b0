// Rejects the creation of a key that listings and watches would omit.

import { ClientError } from "../errors.ts";
import type { RequestOptions } from "../transport/api-request.ts";
import type { Requester } from "../transport/requester.ts";
import { readFeatures } from "./features.ts";

const HIDDEN_NAME = /(?:^|\/)_/;
/** kvctl's marks, which kvd never lists. */
const RESERVED_NAME = /(?:^|\/)_(?:apply|kvctl-import|kvctl-undo)\/*$/;

/** Implements the default of {@link ClientOptions.allowUnlistedKeys}. */
export class UnlistedKeyGuard {
  readonly #requester: Requester;
  #listsHidden = false;

  constructor(requester: Requester) {
    this.#requester = requester;
  }

  /** Returns whether {@link check} could reject the key. */
  appliesTo(key: string): boolean {
    return HIDDEN_NAME.test(key);
  }

  /** @throws {ClientError} E_CONFIG unless the server lists the key */
  async check(key: string, { signal, timeoutMs }: RequestOptions): Promise<void> {
    if (RESERVED_NAME.test(key)) throw unlistedError(key, "kvctl reserves this name");
    this.#listsHidden ||= (await readFeatures(this.#requester, { signal, timeoutMs })).features.includes(
      "hidden",
    );
    if (!this.#listsHidden) throw unlistedError(key, "this server hides names that start with _");
  }
}

function unlistedError(key: string, reason: string): ClientError {
  const hint = "escape the name with the key template, or set allowUnlistedKeys";
  return new ClientError("E_CONFIG", `listings would omit ${key}, because ${reason}; ${hint}`, { key });
}
