// `rm` removes a key or, with --dir or --recursive, a directory. `rmdir` is `rm --dir`.

import type { Node } from "@kv/client";
import { ExitCode } from "../errors/exit-codes.ts";
import { checkSubtreeArgument, compareFlags, keyArgument } from "../cli/arguments.ts";
import type { Call, Command } from "../cli/command.ts";
import { pluralize } from "../io/pluralize.ts";
import { walk } from "../tree/walk.ts";

export const rm: Command = {
  name: "rm",
  usage: "KEY",
  summary: "remove a key",
  example: "kvctl rm --recursive /config/old",
  hasJson: true,
  flags: [
    { name: "dir", kind: "boolean", help: "also remove an empty directory" },
    {
      name: "recursive",
      short: "r",
      kind: "boolean",
      help: "remove a directory and its contents; prompts for confirmation on a terminal",
    },
    { name: "yes", kind: "boolean", help: "skip the confirmation prompt, and allow a trailing slash" },
    { name: "with-value", kind: "text", help: "remove only if the current value matches" },
    { name: "with-index", kind: "integer", help: "remove only if the modified index matches" },
  ],
  run: async (call) => {
    const key = keyArgument(call);
    const { prevValue, prevIndex } = compareFlags(call, { value: "with-value", index: "with-index" });
    const recursive = call.flags.has("recursive");
    if (recursive && key !== "/") checkSubtreeArgument(call, key); // the server never removes the root
    if (recursive && !call.flags.has("yes") && !(await isConfirmed(call, key))) {
      call.printer.note("nothing was removed");
      return ExitCode.Failed;
    }
    await using session = await call.connect({ writes: true });
    const { keys } = session.client;
    const { signal } = session;
    const dir = call.flags.has("dir");
    const removal = (): ReturnType<typeof keys.delete> => {
      if (prevValue !== undefined) return keys.compareAndDelete(key, { prevValue, prevIndex, signal });
      if (prevIndex !== undefined) return keys.compareAndDelete(key, { prevIndex, signal });
      return keys.delete(key, { dir, recursive, allowTrailingSlash: true, signal });
    };
    const result = await removal();
    if (!result.node.dir) call.printer.result(result, call.globals.output);
    return ExitCode.Success;
  },
};

export const rmdir: Command = {
  name: "rmdir",
  usage: "KEY",
  summary: "remove an empty directory, or a key",
  example: "kvctl rmdir /config/old",
  hasJson: true,
  flags: [],
  run: async (call) => {
    const key = keyArgument(call);
    await using session = await call.connect({ writes: true });
    const result = await session.client.keys.delete(key, { dir: true, signal: session.signal });
    if (!result.node.dir) call.printer.result(result, call.globals.output);
  },
};

/** Prompts on a terminal before removing a directory. As with etcdctl, scripts are never prompted. */
async function isConfirmed(call: Call, key: string): Promise<boolean> {
  const confirm = call.confirm();
  if (confirm === null) return true;
  const { node, endpoint } = await read(call, key);
  if (!node.dir) return true;
  const count = [...walk(node)].length - 1;
  // Show the endpoint, because a stale environment variable may point to another cluster. The root's key is
  // "".
  return confirm(
    `At ${endpoint}: Remove ${node.key === "" ? "/" : node.key} with ${pluralize(count, "key")} in it? [y/N] `,
  );
}

/**
 * Reads the subtree in a separate session, so that time spent at the prompt does not count against the
 * removal.
 */
async function read({ connect }: Call, key: string): Promise<{ node: Node; endpoint: string }> {
  await using session = await connect({ lists: true });
  const { client, signal } = session;
  const { node } = await client.keys.get(key, { recursive: true, preserveBytes: false, signal });
  return { node, endpoint: client.endpoints[0] ?? "" };
}
