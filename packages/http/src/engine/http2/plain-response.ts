// The header blocks of responses to plain requests, which are those that are not gRPC calls.

import type { HttpResponse } from "@kv/rafthttp/http";
import { httpDate } from "../http-date.ts";
import { isStream, sizeOf } from "../response-body.ts";
import { CONNECTION_FIELDS } from "./protocol/header-list.ts";
import { encodeHeaders } from "./protocol/hpack.ts";

/** Reports whether a response must have neither a body nor a length (RFC 9110, section 6.4.1). */
export function isBodiless({ status }: HttpResponse): boolean {
  return status === 204 || status === 304;
}

/** Encodes the status and the headers, which must have passed `areSafe`. Adds the date and a whole body's length. */
export function plainBlockOf(response: HttpResponse): Uint8Array {
  const { status, headers, body } = response;
  const fields = headers.filter(([name]) => !CONNECTION_FIELDS.has(name.toLowerCase()));
  fields.unshift([":status", String(status)]);
  fields.push(["date", httpDate()]);
  if (!isStream(body) && !isBodiless(response))
    fields.push(["content-length", String(sizeOf([body ?? ""].flat()))]);
  return encodeHeaders(fields);
}
