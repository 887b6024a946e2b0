// Reads a value for a route that serves it as bytes.

import type { HttpHeaders } from "@kv/rafthttp/http";
import { ErrorCode, EtcdError, Listing, type StoreEvent } from "@kv/store";
import type { LocalState } from "../../api/local-state.ts";

/** The media type of a value. */
export const BINARY = "application/octet-stream";

/** Values share the console's origin, so a browser must never render one. */
export const VALUE_HEADERS: HttpHeaders = [
  ["Content-Type", BINARY],
  ["X-Content-Type-Options", "nosniff"],
  ["Content-Security-Policy", "sandbox"],
  ["Cache-Control", "private, no-cache"],
];

/** Copies nothing of a directory. */
const NO_CHILDREN = { after: null, count: 0, lazy: true };

/** Reads a file from the local store. @throws {EtcdError} 100, 102 or 104. */
export function readFile(store: LocalState["store"], path: string): StoreEvent {
  const read = store.read(path, { recursive: false, sorted: false }, NO_CHILDREN);
  if (!(read instanceof Listing)) return read;
  read.close();
  throw new EtcdError(ErrorCode.NotAFile, path, store.index);
}
