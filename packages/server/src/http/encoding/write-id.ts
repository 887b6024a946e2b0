// Parses a request's write ID. The format is in docs/reference/write-ids.md. Hot path.

import type { HttpRequest } from "@kv/rafthttp/http";
import { ErrorCode, EtcdError } from "@kv/store";
import type { SentId } from "../../propose/pending-write.ts";
import { ACCEPT_EXPOSED } from "./responses.ts";

export const WRITE_ID_HEADER = "x-kv-write-id";

/** The response header with the position of the session table, and what has become of the write. */
export const WRITE_HEADER = "X-Kv-Write";

/** In place of an ID, this only asks for the position. A transaction without writes needs it, because an ID is recorded. */
export const QUESTION = "*";

/** A page sends the ID in Accept, because another header would fail the CORS preflight of etcd or of a proxy. */
const ACCEPT_WITH_ID = `${ACCEPT_EXPOSED}; write-id=`;

const WRITE_ID = /^([\w.:-]{1,64})(?: (\d{1,15}) (\d{1,15}) (\d{1,16}))?$/;

/** Returns the text of a request's write ID, or undefined if it has none. */
export function writeIdIn(request: HttpRequest): string | undefined {
  const text = request.header(WRITE_ID_HEADER);
  if (text !== undefined) return text;
  const accept = request.header("accept");
  return accept?.startsWith(ACCEPT_WITH_ID)
    ? accept.slice(ACCEPT_WITH_ID.length).replaceAll("+", " ")
    : undefined;
}

/** Returns error 209 if the text is malformed. */
export function parseWriteId(text: string): SentId | EtcdError {
  const match = WRITE_ID.exec(text);
  if (match === null)
    return invalid("expected 1 to 64 letters, digits or any of _.:-, alone or with three numbers");
  const session = match[1] ?? "";
  if (match[2] === undefined) return { session, number: 1, firstPending: 1, since: null };
  const number = Number(match[2]);
  const firstPending = Number(match[3]);
  const since = Number(match[4]);
  if (firstPending > number) return invalid("the lowest pending number is above the write's own");
  if (!Number.isSafeInteger(since)) return invalid("the position is too large");
  return { session, number, firstPending, since };
}

function invalid(reason: string): EtcdError {
  return new EtcdError(ErrorCode.InvalidField, `X-Kv-Write-Id: ${reason}`, 0);
}
