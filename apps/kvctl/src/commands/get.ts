// `get` prints the value of a key.

import { textToBytes } from "@kv/shared/byte-strings";
import { canMove, isValuePath } from "@kv/store/internal";
import { KvctlError, argumentError, failure } from "../errors/kvctl-error.ts";
import { rootOf } from "../tree/key-path.ts";
import { hasMoves, locate } from "../tree/moved-key.ts";
import { readKey } from "../tree/read-key.ts";
import { READ_FLAGS, keyArgument, staleFlag } from "../cli/arguments.ts";
import type { Command } from "../cli/command.ts";

export const get: Command = {
  name: "get",
  usage: "KEY",
  summary: "print the value of a key",
  example: "kvctl get /config/color",
  hasJson: true,
  isRead: true,
  flags: [
    { name: "sort", kind: "boolean", help: "ignored; accepted for compatibility with etcdctl" },
    ...READ_FLAGS,
    { name: "raw", kind: "boolean", help: "print the value's exact bytes, without a newline" },
  ],
  run: async (call) => {
    const key = keyArgument(call);
    const stale = staleFlag(call);
    const isRaw = call.flags.has("raw");
    if (isRaw && call.globals.output !== "simple")
      throw argumentError("--raw cannot be combined with --output");
    if (isRaw) call.printer.keepPromptsOffStdout();
    await using session = await call.connect({ needsQuorum: !stale });
    let result = await readKey(session, key, {
      recursive: false,
      sorted: call.flags.has("sort"),
      hidden: false,
      stale,
    });
    if (result.node.dir) {
      const home = result.node.key;
      const hasValue = result.node.nodes?.some((child) => isValuePath(child.key)) === true;
      const isMoved = hasValue && canMove(home) && (await hasMoves(session));
      const file = isMoved ? (await locate(session, rootOf(key), stale))?.file : null;
      if (!file) throw new KvctlError("E_ARGUMENT", `${home}: is a directory`);
      result = { ...result, node: { ...file, key: home } };
    }
    const problem = `${key} may contain non-UTF-8 bytes, which this server`;
    if (isRaw && !result.isExact) throw failure(`${problem} cannot return`);
    if (isRaw) return call.printer.bytes(textToBytes(result.node.value ?? ""));
    call.printer.result(result, call.globals.output);
    if (!result.isExact) call.printer.warn(`${problem} replaces with U+FFFD`);
  },
};
