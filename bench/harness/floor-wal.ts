// The floor's write path: appends raw requests to a file with group commit, which any durable server must do.

import { fdatasync, mkdtempSync, openSync, rmSync, writevSync } from "node:fs";
import type { Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";

const directory = mkdtempSync(join(tmpdir(), "kv-floor-"));
const file = openSync(join(directory, "wal"), "a");
rmSync(directory, { recursive: true }); // the kernel frees the open file when the process exits

let chunks: Buffer[] = [];
let acknowledgements: (() => void)[] = [];
let isCommitting = false;

/**
 * Returns a `data` listener that sends `response` once a request is durable. The client must not pipeline, and each
 * request must have a body of `bodyBytes` and a head that arrives in one chunk.
 */
export function durableResponder(
  socket: Socket,
  bodyBytes: number,
  response: Buffer,
): (chunk: Buffer) => void {
  const acknowledge = (): void => void socket.write(response);
  let missingBytes = 0;
  return (chunk) => {
    if (missingBytes === 0) missingBytes = chunk.indexOf("\r\n\r\n") + 4 + bodyBytes;
    missingBytes -= chunk.length;
    chunks.push(chunk);
    if (missingBytes > 0) return;
    acknowledgements.push(acknowledge);
    if (!isCommitting) setImmediate(commit);
    isCommitting = true;
  };
}

function commit(): void {
  const batch = acknowledgements;
  isCommitting = batch.length > 0;
  if (!isCommitting) return;
  writevSync(file, chunks);
  chunks = [];
  acknowledgements = [];
  fdatasync(file, (error) => {
    if (error !== null) throw error;
    commit();
    for (const acknowledge of batch) acknowledge();
  });
}
