// The Basic challenge of a 401 under /kv/. Clients such as wget and urllib send a password only after a challenge.

import type { HttpHeaders, HttpRequest } from "@kv/rafthttp/http";
import { ACCEPT_EXPOSED } from "../encoding/responses.ts";

const CHALLENGE: HttpHeaders = [["WWW-Authenticate", 'Basic realm="kv", charset="UTF-8"']];

/** Returns no header to a page's script, because the browser would cover the page with its own password prompt. */
export function challengeFor(request: HttpRequest): HttpHeaders {
  // Browsers omit Sec-Fetch-Dest on plain HTTP, so the console and kv's client identify themselves.
  const isScript =
    (request.header("sec-fetch-dest") ?? "document") !== "document" ||
    request.header("x-requested-with") !== undefined ||
    request.header("accept")?.startsWith(ACCEPT_EXPOSED) === true;
  return isScript || !request.path.startsWith("/kv/") ? [] : CHALLENGE;
}
