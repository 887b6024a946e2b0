// Converts a lease's ID for the v3 API.

/** Returns the signed decimal form of a hexadecimal lease ID. */
export function v3LeaseId(id: string): string {
  return String(BigInt.asIntN(64, BigInt(`0x${id}`)));
}
