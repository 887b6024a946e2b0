// The commands that write one key or directory: `set`, `mk`, `update`, `mkdir`, `setdir` and `updatedir`.

import type { Client, KeyResult, Value, WriteOptions } from "@kv/client";
import { argumentError } from "../errors/kvctl-error.ts";
import { writeKey } from "../tree/moved-key.ts";
import { rootOf } from "../tree/key-path.ts";
import { ALLOW_UNLISTED_FLAG, checkListable } from "../tree/unlisted-keys.ts";
import { checkLeaseId, setWithLease } from "./lease.ts";
import { TTL_FLAG, compareFlags, keyArgument, ttlFlag, valueArgument } from "../cli/arguments.ts";
import type { Call, Command } from "../cli/command.ts";

export const set = valueCommand({
  name: "set",
  summary: "set the value of a key; reads standard input if VALUE is omitted",
  example: 'kvctl set --ttl 10m /config/banner "Back soon"',
  flags: [
    { name: "swap-with-value", kind: "text", help: "set only if the current value matches" },
    { name: "swap-with-index", kind: "integer", help: "set only if the modified index matches" },
    { name: "lease", kind: "text", help: "delete the key when this lease expires or is revoked" },
  ],
  prepare: (call) => {
    const conditions = compareFlags(call, { value: "swap-with-value", index: "swap-with-index" });
    const lease = call.flags.text("lease");
    if (lease === undefined)
      return (client, key, value, options) =>
        writeKey({ client, signal: options.signal }, key, conditions, (path, expected) =>
          client.keys.set(path, value, { ...options, ...expected }),
        );
    if (ttlFlag(call) !== undefined) throw argumentError("--lease cannot be used with --ttl");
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
  flags: [],
  prepare: () => (client, key, value, options) =>
    writeKey({ client, signal: options.signal }, key, {}, (path) => client.keys.update(path, value, options)),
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
    literalCount: 2,
    run: async (call) => {
      const key = keyArgument(call);
      const write = prepare(call);
      const ttl = ttlFlag(call);
      const value = await valueArgument(call);
      await using session = await call.connect({ writes: true });
      await checkListable(call, session, [rootOf(key)]);
      const result = await write(session.client, key, value, { ttl, signal: session.signal });
      call.printer.result(result, call.globals.output);
    },
  };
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
      await using session = await call.connect({ writes: true });
      await checkListable(call, session, [rootOf(key)]);
      await session.client.keys[method](key, { ttl, signal: session.signal });
    },
  };
}
