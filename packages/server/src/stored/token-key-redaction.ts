// Overwrites the key that signs tokens in a copy of a data directory. The copy's entries must still take the same
// indexes, so the key becomes a random one of the same length, which `--force-new-cluster` deletes.

import { randomBytes } from "node:crypto";
import { EntryType, type Entry } from "@kv/raft";
import { TOKEN_KEY_PATH } from "../entries/auth-paths.ts";
import { decodeEntry } from "../entries/kinds.ts";

/** These start the key's node and its events. A user's text cannot match, because its quotes are escaped. */
const NODE_STARTS = [`{"Path":"${TOKEN_KEY_PATH}"`, `{"key":"${TOKEN_KEY_PATH}"`];
const NODE_VALUE = /^([^}]*?"[Vv]alue":")([^"]*)/;
const NODE_MAX_BYTES = 1_024;

/** Changes a snapshot and the entries after it in place. */
export function redactTokenKey(snapshot: Uint8Array | null, entries: readonly Entry[]): void {
  const json = bufferOf(snapshot);
  for (const start of NODE_STARTS) {
    for (let at = json.indexOf(start); at !== -1; at = json.indexOf(start, at + 1)) {
      const [, before = "", secret = ""] =
        NODE_VALUE.exec(json.toString("latin1", at, at + NODE_MAX_BYTES)) ?? [];
      overwrite(json, at + before.length, secret);
    }
  }
  for (const entry of entries) {
    const data = bufferOf(entry.data);
    const request =
      entry.type === EntryType.Normal && data.includes(TOKEN_KEY_PATH) ? decodeEntry(data) : null;
    if (request?.method === "PUT" && request.path === TOKEN_KEY_PATH)
      overwrite(data, data.indexOf(request.val), request.val);
  }
}

function overwrite(bytes: Buffer, offset: number, { length }: string): void {
  bytes.write(randomBytes(length).toString("base64url"), offset, length, "latin1");
}

function bufferOf(bytes: Uint8Array | null): Buffer {
  return bytes === null ? Buffer.alloc(0) : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}
