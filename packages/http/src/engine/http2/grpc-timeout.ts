// Parses the `grpc-timeout` header.

const TIMEOUT = /^\d+[HMSmun]$/;

const UNIT_MS: Readonly<Record<string, number>> = {
  H: 3_600_000,
  M: 60_000,
  S: 1_000,
  m: 1,
  u: 1e-3,
  n: 1e-6,
};

/** Returns the timeout in milliseconds, or null if it is malformed. */
export function parseTimeout(text: string): number | null {
  return TIMEOUT.test(text) ? Number.parseInt(text, 10) * UNIT_MS[text.at(-1)!]! : null;
}
