// Rejects the creation of keys that `ls` and `export` would omit.

import type { Call } from "../cli/command.ts";
import type { Session } from "../connection/session.ts";
import { argumentError } from "../errors/kvctl-error.ts";
import type { Flag } from "../flags/flags.ts";
import { onOneLine } from "../io/escape.ts";
import { nameSome } from "../io/pluralize.ts";
import { isHidden } from "./key-path.ts";

export const ALLOW_UNLISTED_FLAG: Flag = {
  name: "allow-unlisted",
  kind: "boolean",
  help: "write names that start with _ although the server cannot list them",
};

/** @throws {KvctlError} E_ARGUMENT if a key is hidden, the server cannot list it, and --allow-unlisted is not set */
export async function checkListable(
  { flags }: Call,
  { client, signal }: Session,
  keys: readonly string[],
): Promise<void> {
  const hidden = keys.filter(isHidden);
  if (hidden.length === 0 || flags.has(ALLOW_UNLISTED_FLAG.name)) return;
  if ((await client.features({ signal })).features.includes("hidden")) return;
  throw argumentError(
    `${nameSome(hidden.map(onOneLine))}: this server does not list names that start with _; rename them, or pass --allow-unlisted`,
  );
}
