// `get` prints the value of a key.

import { KvctlError } from "../errors.ts";
import { REPLACEMENT_CHARACTER } from "../dump/format.ts";
import { keyArgument } from "./arguments.ts";
import type { Command } from "./command.ts";

export const get: Command = {
  name: "get",
  usage: "KEY",
  summary: "print the value of a key",
  flags: [
    { name: "sort", kind: "boolean", help: "ignored; accepted for compatibility with etcdctl" },
    { name: "quorum", short: "q", kind: "boolean", help: "use a linearizable (quorum) read" },
  ],
  run: async (call) => {
    const key = keyArgument(call);
    await using session = await call.connect();
    const result = await session.client.keys.get(key, {
      recursive: false,
      sorted: call.flags.has("sort"),
      quorum: call.flags.has("quorum"),
      signal: session.signal,
    });
    if (result.node.dir) throw new KvctlError("E_ARGUMENT", `${result.node.key}: is a directory`);
    call.printer.result(result, call.globals.output);
    // Saving this output would produce a corrupt copy, as it does with etcdctl.
    if (result.node.value?.includes(REPLACEMENT_CHARACTER) === true) {
      call.printer.hint(
        "Warning:  the value may contain non-UTF-8 bytes, which the server replaces with U+FFFD; download the exact bytes from the web console",
      );
    }
  },
};
