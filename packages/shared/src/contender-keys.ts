// Recognizes the keys of v3 locks and elections.

/** Reports whether a key is named after its lease in signed hexadecimal, as in a v3 lock or election. */
export function isV3Contender({ key, lease = "" }: { key: string; lease?: string | undefined }): boolean {
  return /^[\da-f]+$/.test(lease) && key.endsWith(`/${BigInt.asIntN(64, BigInt(`0x${lease}`)).toString(16)}`);
}

/** Reports whether a file is an empty contender, as the key of a v3 lock is. */
export function isV3LockKey(
  key: string,
  file: { value: string | null; lease?: string | undefined },
): boolean {
  return isV3Contender({ key, lease: file.lease }) && file.value === "";
}
