// Splits a streamed response into lines.

/** The server reports progress every 5 s. */
const SILENT_MS = 40_000;

/**
 * Yields batches of non-blank lines. Drops an unterminated last line.
 *
 * @throws if the stream stalls, because a host that loses power never closes the connection.
 */
export async function* linesOf(body: ReadableStream<Uint8Array>): AsyncGenerator<readonly string[]> {
  const reader = body.getReader();
  const decoder = new TextDecoder();
  let partial = "";
  try {
    for (;;) {
      const { done, value } = await withinTime(reader.read());
      if (done) return;
      // Split only the new text, since a long line spans many chunks.
      const lines = decoder.decode(value, { stream: true }).split("\n");
      lines[0] = partial + lines[0];
      partial = lines.pop() ?? "";
      const filled = lines.filter((line) => line !== "");
      if (filled.length > 0) yield filled;
    }
  } finally {
    await reader.cancel().catch(() => undefined); // the stream has already failed
  }
}

async function withinTime<T>(reading: Promise<T>): Promise<T> {
  let timer: ReturnType<typeof setTimeout> | undefined;
  const silence = new Promise<never>((_, reject) => {
    timer = setTimeout(() => reject(new Error("watch stream timed out")), SILENT_MS);
  });
  try {
    return await Promise.race([reading, silence]);
  } finally {
    clearTimeout(timer);
  }
}
