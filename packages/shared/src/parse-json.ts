// Parses JSON whose shape the caller then validates.

/** Returns undefined for invalid JSON, which the caller's schema reports like any other mismatch. */
export function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}
