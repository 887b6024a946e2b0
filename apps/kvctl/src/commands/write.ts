// The commands that write one key or directory: `set`, `mk`, `update`, `mkdir`, `setdir` and `updatedir`.

import { ClientError } from "@kv/client";
import type { Client, KeyResult, Value, WriteOptions } from "@kv/client";
import { argumentError } from "../errors/kvctl-error.ts";
import type { Flag } from "../flags/flags.ts";
import { writeKey } from "../tree/moved-key.ts";
import { rootOf } from "../tree/key-path.ts";
import { ALLOW_UNLISTED_FLAG, checkListable } from "../tree/unlisted-keys.ts";
import { checkLeaseId, setWithLease } from "./lease.ts";
import { TTL_FLAG, compareFlags, keyArgument, ttlFlag, valueArgument } from "../cli/arguments.ts";
import type { Call, Command } from "../cli/command.ts";

const KEEP_TTL_FLAG: Flag = {
  name: "keep-ttl",
  kind: "boolean",
  help: "keep the TTL or lease of the key that is updated or swapped",
};

export const set = valueCommand({
  name: "set",
  summary: "set the value of a key; reads standard input if VALUE is omitted",
  example: 'kvctl set --ttl 10m /config/banner "Back soon"',
  flags: [
    { name: "swap-with-value", kind: "text", help: "set only if the current value matches" },
    { name: "swap-with-index", kind: "integer", help: "set only if the modified index matches" },
    { name: "lease", kind: "text", help: "delete the key when this lease expires or is revoked" },
    KEEP_TTL_FLAG,
  ],
  prepare: (call) => {
    const conditions = compareFlags(call, { value: "swap-with-value", index: "swap-with-index" });
    const lease = call.flags.text("lease");
    const isSwap = (conditions.prevValue ?? conditions.prevIndex) !== undefined;
    if (call.flags.has("keep-ttl") && !isSwap)
      throw argumentError("--keep-ttl needs --swap-with-value or --swap-with-index; otherwise use update");
    // A plain set replaces the expiry, even if writeKey adds a condition to reach a moved key.
    const expiry = isSwap ? keptExpiry(call) : { ttl: ttlFlag(call) ?? null };
    if (lease === undefined)
      return (client, key, value, options) =>
        writeKey({ client, signal: options.signal }, key, conditions, (path, expected) =>
          client.keys.set(path, value, { ...options, ...expected, ...expiry }),
        );
    if (typeof ttlFlag(call) === "number") throw argumentError("--lease cannot be used with --ttl");
    checkLeaseId(lease);
    return (client, key, value, { signal }) =>
      writeKey({ client, signal }, key, conditions, (path, expected) =>
        setWithLease(client, path, value, { ...expected, lease, signal }),
      );
  },
});

export const mk = valueCommand({
  name: "mk",
  summary: "create a key; fail if it exists",
  example: "kvctl mk --in-order /jobs resize",
  flags: [{ name: "in-order", kind: "boolean", help: "create an in-order key in the directory KEY" }],
  prepare:
    ({ flags }) =>
    ({ keys }, ...write) =>
      flags.has("in-order") ? keys.createInOrder(...write) : keys.create(...write),
});

export const update = valueCommand({
  name: "update",
  summary: "update a key; fail if it does not exist",
  example: "kvctl update /config/color blue",
  flags: [KEEP_TTL_FLAG],
  prepare: (call) => {
    const expiry = keptExpiry(call);
    return (client, key, value, options) =>
      writeKey({ client, signal: options.signal }, key, {}, (path) =>
        client.keys.update(path, value, { ...options, ...expiry }),
      );
  },
});

export const mkdir = directoryCommand("mkdir", "create a directory; fail if it exists", "mkdir");
export const setdir = directoryCommand(
  "setdir",
  "create a directory, replacing a key of the same name",
  "setDir",
);
export const updatedir = directoryCommand("updatedir", "set or remove the TTL of a directory", "updateDir");

type WriteValue = (client: Client, key: string, value: Value, options: WriteOptions) => Promise<KeyResult>;

interface ValueCommand extends Pick<Command, "name" | "summary" | "example" | "flags"> {
  /** Validates the command's own flags, before kvctl waits for a value on stdin. */
  readonly prepare: (call: Call) => WriteValue;
}

function valueCommand({ flags, prepare, ...about }: ValueCommand): Command {
  return {
    ...about,
    usage: "KEY [VALUE]",
    hasJson: true,
    flags: [TTL_FLAG, ...flags, ALLOW_UNLISTED_FLAG],
    run: async (call) => {
      const key = keyArgument(call);
      const write = prepare(call);
      const ttl = ttlFlag(call);
      const value = await valueArgument(call);
      await using session = await call.connect({ writes: true });
      await checkListable(call, session, [rootOf(key)]);
      const result = await write(session.client, key, value, { ttl, signal: session.signal }).catch(
        explainExpiry,
      );
      call.printer.result(result, call.globals.output);
    },
  };
}

/** Returns the option for --keep-ttl, if that flag is set. */
function keptExpiry({ flags }: Call): { readonly ttl?: "keep" } {
  if (!flags.has("keep-ttl")) return {};
  if (flags.has("ttl") || flags.has("lease"))
    throw argumentError("--keep-ttl cannot be used with --ttl or --lease");
  return { ttl: "keep" };
}

/** Rethrows `error`, with kvctl's flags in place of the client's options. */
function explainExpiry(error: unknown): never {
  if (!(error instanceof ClientError && error.code === "E_HAS_EXPIRY")) throw error;
  throw argumentError(
    `${error.key} has a TTL or lease; keep it with --keep-ttl, replace it with --ttl, or remove it with --ttl 0`,
  );
}

/** Builds a command that prints nothing in any output format. */
function directoryCommand(name: string, summary: string, method: "mkdir" | "setDir" | "updateDir"): Command {
  return {
    name,
    usage: "KEY",
    summary,
    example: `kvctl ${name} --ttl 1h /sessions/42`,
    hasJson: true,
    flags: [TTL_FLAG, ALLOW_UNLISTED_FLAG],
    run: async (call) => {
      const key = keyArgument(call);
      const ttl = ttlFlag(call);
      if (method === "updateDir" && ttl === undefined)
        throw argumentError("--ttl required; 0 removes the directory's TTL");
      await using session = await call.connect({ writes: true });
      await checkListable(call, session, [rootOf(key)]);
      await session.client.keys[method](key, { ttl: ttl ?? null, signal: session.signal });
    },
  };
}
