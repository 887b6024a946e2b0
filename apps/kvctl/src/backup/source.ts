// Reads a backup from a file, a pipe or stdin.

import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import { formatSize } from "@kv/shared/size";
import { KvctlError } from "../errors/kvctl-error.ts";
import { type Progress } from "../io/progress.ts";
import { standardInput } from "../io/stdin.ts";
import { isTerminal } from "../io/terminal.ts";

const STDIN = 0;
const READ_CHUNK_BYTES = 1024 * 1024;

/** Yields the chunks of `file`, or of stdin for `-`. */
export async function* readBackup(file: string, progress: Progress): AsyncGenerator<Uint8Array> {
  if (file === "-" && isTerminal(STDIN))
    throw new KvctlError("E_ARGUMENT", "reading a backup from - requires a pipe or a redirection");
  const sizeBytes = file === "-" ? 0 : (await stat(file)).size;
  const total = sizeBytes === 0 ? "" : ` of ${formatSize(sizeBytes)}`; // a pipe has no size
  const chunks: AsyncIterable<Buffer> =
    file === "-" ? standardInput.rest() : createReadStream(file, { highWaterMark: READ_CHUNK_BYTES });
  let readBytes = 0;
  for await (const chunk of chunks) {
    readBytes += chunk.length;
    progress.show(`read ${formatSize(readBytes)}${total}`);
    yield chunk;
  }
  progress.end();
}

/** Returns the name of `file` for messages. */
export function sourceName(file: string): string {
  return file === "-" ? "standard input" : file;
}
