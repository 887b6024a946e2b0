// Converts between bytes and strings with one character per byte. It uses `Buffer`, which is many times faster, if the
// runtime has it.

/** The number of characters converted per call. They are passed as arguments, so they must fit on the stack. */
const CHUNK_BYTES = 4_096;

interface Latin1Buffer {
  toString(encoding: "latin1"): string;
  write(text: string, encoding: "latin1"): number;
}

const { Buffer: native }: { Object: unknown; Buffer?: { from(...view: ViewArguments): Latin1Buffer } } =
  globalThis;

type ViewArguments = [buffer: ArrayBufferLike, byteOffset: number, length: number];

/** Returns one character per byte. The result does not retain `bytes`. */
export function latin1Of(bytes: Uint8Array): string {
  if (native !== undefined)
    return native.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("latin1");
  const parts: string[] = [];
  for (let at = 0; at < bytes.length; at += CHUNK_BYTES)
    parts.push(Reflect.apply(String.fromCharCode, null, bytes.subarray(at, at + CHUNK_BYTES)));
  return parts.join("");
}

/** Writes one byte per character. `out` must have the capacity. */
export function writeLatin1(out: Uint8Array, start: number, latin1: string): void {
  if (native !== undefined)
    native.from(out.buffer, out.byteOffset + start, latin1.length).write(latin1, "latin1");
  else for (let at = 0; at < latin1.length; at++) out[start + at] = latin1.charCodeAt(at);
}
