// `import --v3` writes an export as v3 keys. v3 has no directories, so keys keep their full paths and inherit
// the TTLs of their directories.

import type { Call } from "../cli/command.ts";
import { argumentError } from "../errors/kvctl-error.ts";
import { ExitCode } from "../errors/exit-codes.ts";
import { Progress } from "../io/progress.ts";
import type { Entry } from "../dump/format.ts";
import { createRetrier, forEachConcurrently } from "../dump/bulk.ts";
import { pluralize } from "../io/pluralize.ts";
import { V3JsonClient } from "./v3-json-client.ts";
import { dialOptions, openTransport } from "../connection/session.ts";
import { parentOf, trimSlashes } from "../tree/key-path.ts";

interface V3Key {
  readonly key: string;
  readonly value: string;
  readonly ttl: number | null;
}

/** Writes the entries with up to `concurrency` requests in flight. */
export async function importIntoV3(
  { words, globals, printer, credentials }: Call,
  entries: readonly Entry[],
  concurrency: number,
): Promise<ExitCode> {
  const root = trimSlashes(words[0] ?? "");
  const keys = v3KeysOf(entries, root);
  if (keys.some(({ key }) => key === ""))
    throw argumentError("the input is an export of a single key; specify KEY");
  // v2 adds a missing slash, but v3 does not, and a key without one may be intended.
  if (root !== "" && !root.startsWith("/")) {
    const effect = "gateways without --gateway-prefix will not serve them";
    printer.warn(`the keys begin with ${root}, not with /${root}: ${effect}`);
  }
  const { endpoints } = dialOptions(globals);
  const gateway = new V3JsonClient(openTransport(globals), { endpoints, timeoutMs: globals.timeoutMs });
  const progress = new Progress(printer);
  let count = 0;
  try {
    const user = await credentials();
    if (user !== undefined) await gateway.logIn(user);
    const retry = createRetrier();
    await forEachConcurrently(keys, concurrency, async ({ key, value, ttl }) => {
      await retry(() => gateway.put(key, value, ttl));
      progress.show(`${++count} of ${keys.length} ...`);
    });
    return ExitCode.Success;
  } finally {
    progress.end();
    await gateway.close();
    const directoryCount = entries.length - keys.length;
    const others =
      directoryCount === 0
        ? ""
        : `; ${pluralize(directoryCount, "directory", "directories")} skipped (v3 has no directories)`;
    printer.note(`imported ${count} of ${keys.length} keys${others}`);
  }
}

/** Returns the non-directory entries, each with the shortest TTL of itself and its ancestors. */
export function v3KeysOf(entries: readonly Entry[], root: string): readonly V3Key[] {
  const directoryTtls = new Map<string, number>();
  const keys: V3Key[] = [];
  for (const { key, value, ttl } of entries) {
    const ttls = [ttl, directoryTtls.get(parentOf(key))].filter(
      (seconds) => seconds !== null && seconds !== undefined,
    );
    const shortest = ttls.length === 0 ? null : Math.min(...ttls);
    if (value !== null) keys.push({ key: root + key, value, ttl: shortest });
    else if (shortest !== null) directoryTtls.set(key, shortest);
  }
  return keys;
}
