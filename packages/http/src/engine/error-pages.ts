// Responses that an engine generates without calling a handler. After a malformed request the remaining
// input cannot be trusted, so the connection is closed.

import { STATUS_CODES } from "node:http";
import type { HttpResponse } from "@kv/rafthttp/http";
import { REJECTION_HEADER } from "../runtime/rejection.ts";

/** Status codes with which the engine rejects a request and closes the connection. */
export type ErrorStatus = 400 | 408 | 431 | 501 | 503 | 505;

/** Returns the complete error response. Like Go's server, it omits the Date header. */
export function errorPage(status: ErrorStatus): string {
  const line = `${status} ${STATUS_CODES[status]}`;
  const reason = status === 503 ? `${REJECTION_HEADER}: overloaded\r\n` : "";
  return `HTTP/1.1 ${line}\r\n${reason}Content-Type: text/plain; charset=utf-8\r\nConnection: close\r\n\r\n${line}`;
}

/** The response when a handler fails. It reveals no details. */
export const INTERNAL_ERROR: HttpResponse = {
  status: 500,
  headers: [["Content-Type", "text/plain; charset=utf-8"]],
  body: "Internal Server Error\n",
};

/** The response to a complete head that does not fit into the backlog. */
export const OVERLOADED: HttpResponse = {
  status: 503,
  headers: [
    ["Content-Type", "text/plain; charset=utf-8"],
    [REJECTION_HEADER, "overloaded"],
  ],
  body: "503 Service Unavailable",
};

/** The response to `OPTIONS *`. */
export const SERVER_OPTIONS: HttpResponse = { status: 200, headers: [], body: null };

/** The response to an Expect header other than 100-continue. */
export const EXPECTATION_FAILED: HttpResponse = { status: 417, headers: [], body: null };
