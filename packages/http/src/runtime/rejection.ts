// How the engines report a request that they reject before it has had any effect.

/** The response header that says why a request was rejected. */
export const REJECTION_HEADER = "X-Kv-Rejected";

/** Reading a request body failed, because other uploads have used up the memory. The client may retry. */
export class OverloadedError extends Error {
  override readonly name = "OverloadedError";
}
