// Recognizes transactions without writes, which are reads although their method is POST.

import type { HttpRequest } from "@kv/rafthttp/http";
import { z } from "zod";

/** Members reject a longer transaction, and parsing it would block the event loop. */
const TXN_MAX_BYTES = 1024 * 1024;

/** Strict, because a field that only a newer member knows might write. */
const readOnlyTxn = z
  .strictObject({ checks: z.unknown(), reads: z.unknown(), writes: z.tuple([]) })
  .partial();

/** Reports whether the request is a transaction. */
export function isTxn({ method, path }: Pick<HttpRequest, "method" | "path">): boolean {
  return method === "POST" && path === "/kv/txn";
}

/** Reports whether a transaction's body is certain to have no writes. */
export function isReadOnlyTxn(body: Uint8Array): boolean {
  if (body.length > TXN_MAX_BYTES) return false;
  try {
    return readOnlyTxn.safeParse(JSON.parse(new TextDecoder().decode(body) || "{}")).success;
  } catch {
    return false; // not JSON
  }
}
