// CRC-32 as in zlib. Checksums are stored and compared between members, so every platform must compute the same.

/** Computes CRC-32 in a browser, which has no synchronous hash function. */
export function portableCrc32(data: Uint8Array, seed = 0): number {
  let crc = ~seed;
  for (const byte of data) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0xed_b8_83_20 : 0);
  }
  return ~crc >>> 0;
}

/** Returns the CRC-32 of `data`, continuing from `seed`. */
export const crc32: (data: Uint8Array, seed?: number) => number =
  globalThis.process?.getBuiltinModule?.("node:zlib").crc32 ?? portableCrc32;
