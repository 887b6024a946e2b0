// Joins the chunks of a request body without allocating a buffer for it.

/** Maximum size of the scratch buffer. Larger bodies are too rare to keep memory for. */
const SCRATCH_MAX_BYTES = 1024 * 1024;

// Reused scratch buffer. Allocation dominates the cost of joining 64 KB, through page faults and garbage
// collection. V8 also starts a full GC after 64 MiB of new buffers.
let scratch = Buffer.allocUnsafeSlow(128 * 1024);

/** Joins the chunks into a string with one character per byte. */
export function joinLatin1(chunks: readonly Uint8Array[]): string {
  return joinTemporarily(chunks).toString("latin1");
}

/** Joins the chunks into a buffer that the next call may overwrite. The caller must not keep it while it waits. */
export function joinTemporarily(chunks: readonly Uint8Array[]): Buffer {
  const first = chunks[0];
  if (chunks.length === 1 && Buffer.isBuffer(first)) return first;
  let size = 0;
  for (const chunk of chunks) size += chunk.length;
  if (size > SCRATCH_MAX_BYTES) return Buffer.concat(chunks, size);
  if (size > scratch.length) scratch = Buffer.allocUnsafeSlow(Math.min(2 * size, SCRATCH_MAX_BYTES));
  let end = 0;
  for (const chunk of chunks) {
    scratch.set(chunk, end);
    end += chunk.length;
  }
  return scratch.subarray(0, size);
}
