// `txn` sends a transaction in the JSON format of POST /kv/txn and prints the response.

import { messageOf } from "@kv/shared/error-message";
import { argumentError, failure } from "../errors/kvctl-error.ts";
import type { Call, Command } from "../cli/command.ts";
import { checkSubtreeArgument, readInput } from "../cli/arguments.ts";

const CHECK_FAILED_STATUS = 412;

export const txn: Command = {
  name: "txn",
  usage: "",
  summary: "apply a JSON transaction from standard input, all or nothing",
  example: "kvctl txn --file transfer.json",
  hasJson: true,
  flags: [
    { name: "file", kind: "text", help: "read from this file (default: -, standard input)" },
    { name: "yes", kind: "boolean", help: "allow a trailing slash in a recursive delete" },
  ],
  run: async (call) => {
    if (call.words.length > 0) throw argumentError("txn takes no arguments; use --file to read from a file");
    call.printer.keepPromptsOffStdout();
    const json = parse(await readInput(call.flags.text("file") ?? "-", call, "a JSON transaction"));
    checkRecursiveDeletes(call, json);
    await using session = await call.connect({ writes: true });
    const options = { json, accept: [CHECK_FAILED_STATUS], signal: session.signal };
    const response = await session.client.request("POST", "/kv/txn", options);
    // Print the response of a failed check too, because its reads show why the check failed.
    call.printer.line(JSON.stringify(response));
    const { errorCode, message, cause, index }: Readonly<Record<string, unknown>> = Object(response);
    if (typeof errorCode !== "number") return;
    throw failure(`${errorCode}: ${String(message)} (${String(cause)}) [${String(index)}]`);
  },
};

/** The server validates the rest of the transaction. */
function checkRecursiveDeletes(call: Call, json: unknown): void {
  const { writes }: Readonly<Record<string, unknown>> = Object(json);
  for (const write of Array.isArray(writes) ? writes : []) {
    const { key, recursive }: Readonly<Record<string, unknown>> = Object(write);
    if (recursive === true && typeof key === "string") checkSubtreeArgument(call, key);
  }
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    throw argumentError(`the transaction is not valid JSON: ${messageOf(error)}`);
  }
}
