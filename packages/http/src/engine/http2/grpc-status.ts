// The header blocks of gRPC responses, and the errors that are sent without a method's handler.

import type { HttpHeaders, HttpResponse } from "@kv/rafthttp/http";
import { GrpcStatus } from "../../runtime/grpc-codes.ts";
import { encodeHeaders } from "./protocol/hpack.ts";

/** The content type of gRPC, which may have a suffix such as `+proto`. */
export const GRPC_TYPE = "application/grpc";

/** The status codes that a `V3Error` must not have. */
const TRANSPORT_CODES = { Ok: 0, Canceled: 1 } as const;

/** The status codes with which a call can end. */
export const GrpcCode: typeof GrpcStatus & typeof TRANSPORT_CODES = { ...GrpcStatus, ...TRANSPORT_CODES };

/** Any other HTTP status is UNKNOWN, which clients do not retry. */
const CODE_OF_STATUS: ReadonlyMap<number, number> = new Map([
  [403, GrpcCode.PermissionDenied],
  [404, GrpcCode.Unimplemented],
  [421, GrpcCode.PermissionDenied],
  [503, GrpcCode.Unavailable],
]);

const MESSAGE_MAX_UNITS = 512;

/** Successful calls share their lists of headers and trailers, so the latest of each is kept with its encoding. */
let lastHeaders = { fields: [] as HttpHeaders, block: encodeHeaders([[":status", "200"]]) };
let lastTrailers = { fields: [] as HttpHeaders, block: encodeHeaders([]) };

/** Encodes the headers of a response, whose status is always 200 in gRPC. */
export function headerBlockOf(fields: HttpHeaders): Uint8Array {
  if (fields !== lastHeaders.fields)
    lastHeaders = { fields, block: encodeHeaders([[":status", "200"], ...fields]) };
  return lastHeaders.block;
}

/** Encodes the trailers of a response. */
export function trailerBlockOf(fields: HttpHeaders): Uint8Array {
  if (fields !== lastTrailers.fields) lastTrailers = { fields, block: encodeHeaders(fields) };
  return lastTrailers.block;
}

/** Returns the trailers of a failed call. */
export function statusFields(code: number, message: string): HttpHeaders {
  const escaped = message.toWellFormed().replace(/[^ -$&-~]+/g, encodeURIComponent);
  return [
    ["grpc-status", String(code)],
    ["grpc-message", escaped],
  ];
}

/** Returns the status code in a response's last fields. */
export function codeIn(fields: HttpHeaders): number {
  for (const field of fields) if (field[0] === "grpc-status") return Number(field[1]);
  return GrpcCode.Unknown;
}

/** Returns a trailers-only response. */
export function grpcFailure(code: number, message: string): HttpResponse {
  return { status: 200, headers: [["content-type", GRPC_TYPE], ...statusFields(code, message)], body: null };
}

/** Converts a middleware's HTTP error into a gRPC status, because gRPC clients do not show the body of an HTTP error. */
export function fromHttpError({ status, headers, body }: HttpResponse): HttpResponse {
  if (headers.some(([name]) => name === "grpc-status")) return { status: 200, headers, body: null };
  const text = typeof body === "string" ? body.slice(0, MESSAGE_MAX_UNITS).trim() : `HTTP status ${status}`;
  return grpcFailure(CODE_OF_STATUS.get(status) ?? GrpcCode.Unknown, text);
}
