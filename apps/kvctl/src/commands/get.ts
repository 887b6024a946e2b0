// `get` prints the value of a key.

import { EtcdErrorCode } from "@kv/client";
import type { Client, ReadOptions } from "@kv/client";
import { isCode } from "@kv/client/internal";
import { textToBytes } from "@kv/shared/byte-strings";
import { canMove, isValuePath } from "@kv/store/internal";
import { KvctlError, argumentError, failure } from "../errors/kvctl-error.ts";
import { rootOf } from "../tree/key-path.ts";
import { hasMoves, locate } from "../tree/moved-key.ts";
import { REPLACEMENT_CHARACTER } from "../tree/read-tree.ts";
import { explainMissing } from "../tree/v3-path.ts";
import { keyArgument } from "../cli/arguments.ts";
import type { Command } from "../cli/command.ts";

export const get: Command = {
  name: "get",
  usage: "KEY",
  summary: "print the value of a key",
  example: "kvctl get /config/color",
  hasJson: true,
  flags: [
    { name: "sort", kind: "boolean", help: "ignored; accepted for compatibility with etcdctl" },
    { name: "quorum", short: "q", kind: "boolean", help: "use a linearizable (quorum) read" },
    { name: "raw", kind: "boolean", help: "print the value's exact bytes, without a newline" },
  ],
  run: async (call) => {
    const key = keyArgument(call);
    const isRaw = call.flags.has("raw");
    if (isRaw && call.globals.output !== "simple")
      throw argumentError("--raw cannot be combined with --output");
    if (isRaw) call.printer.keepPromptsOffStdout();
    await using session = await call.connect();
    let result = await session.client.keys
      .get(key, {
        recursive: false,
        sorted: call.flags.has("sort"),
        quorum: call.flags.has("quorum"),
        signal: session.signal,
      })
      .catch((error: unknown) => explainMissing(session, key, error));
    const options = { stale: !call.flags.has("quorum"), signal: session.signal };
    if (result.node.dir) {
      const home = result.node.key;
      const hasValue = result.node.nodes?.some((child) => isValuePath(child.key)) === true;
      const isMoved = hasValue && canMove(home) && (await hasMoves(session));
      const file = isMoved ? (await locate(session, rootOf(key), options.stale))?.file : null;
      if (!file) throw new KvctlError("E_ARGUMENT", `${home}: is a directory`);
      if (isRaw) return call.printer.bytes(textToBytes(file.value ?? ""));
      result = { ...result, node: { ...file, key: home, value: file.value?.toWellFormed() ?? "" } };
    }
    const value = result.node.value ?? "";
    // The v2 API, which every server has, alters only bytes that are not UTF-8.
    const isExact = !value.includes(REPLACEMENT_CHARACTER);
    if (isRaw)
      return call.printer.bytes(isExact ? Buffer.from(value) : await readBytes(session.client, key, options));
    call.printer.result(result, call.globals.output);
    // Saving this output would produce a corrupt copy, as it does with etcdctl.
    if (!isExact) {
      call.printer.hint(
        "Warning:  the value may contain non-UTF-8 bytes, which the server replaces with U+FFFD; use --raw for the exact bytes",
      );
    }
  },
};

/** Reads a value's exact bytes with a read-only transaction, which works at every feature level. */
async function readBytes(client: Client, key: string, options: ReadOptions): Promise<Uint8Array> {
  const txn = client.txn().get(key);
  const { reads } = await txn.commit(options).catch((error: unknown) => {
    if (!isCode(error, EtcdErrorCode.NotImplemented)) throw error;
    throw failure(`${key} may contain non-UTF-8 bytes, which this server cannot return`, error);
  });
  const value = reads[0]?.value ?? null;
  if (value === null) throw failure(`${key} was deleted while it was read`);
  return textToBytes(value);
}
