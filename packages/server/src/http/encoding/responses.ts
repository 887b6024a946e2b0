// Builds error responses: the JSON format of the keys API, the message format of other resources, and plain
// text. Unexpected errors are logged and returned as a generic 500.

import type { EtcdError } from "@kv/store";
import { quoteJson } from "@kv/store/internal";
import type { HttpHeaders, HttpResponse } from "@kv/rafthttp/http";
import { KEYS_NAMESPACE } from "../../entries/v2/request.ts";
import { quotedText } from "./quoted-text.ts";
import { SLICE_UNITS } from "../../scheduling/time-slicing.ts";
import type { KvError } from "../../errors/kv-error.ts";
import { errorStatus, withRejection } from "../../errors/rejection.ts";

/** The JSON Content-Type header. */
export const JSON_TYPE: readonly [string, string] = ["Content-Type", "application/json"];

/** The plain text Content-Type header. */
export const TEXT_TYPE: readonly [string, string] = ["Content-Type", "text/plain; charset=utf-8"];

/**
 * The Accept value with which kv's client opts in to reading the index headers from another origin. etcd does
 * not expose them, and other requests get exactly etcd's response.
 */
export const ACCEPT_EXPOSED = "*/*; expose=etcd-headers";

const DENIAL = "Insufficient credentials";

const NO_SNIFF: readonly [string, string] = ["X-Content-Type-Options", "nosniff"];

/** Returns the cluster ID header. */
export function clusterIdHeader(clusterId: string): readonly [string, string] {
  return ["X-Etcd-Cluster-Id", clusterId];
}

/** Adds the recovery epoch, unless the cluster has none. */
export function withRecoveryEpoch(headers: HttpHeaders, epoch: number): HttpHeaders {
  return epoch === 0 ? headers : [...headers, ["X-Kv-Recovery-Epoch", String(epoch)]];
}

/** Returns a plain text response. */
export function textResponse(status: number, text: string): HttpResponse {
  return { status, headers: [TEXT_TYPE, NO_SNIFF], body: `${text}\n` };
}

const NOT_FOUND = textResponse(404, "404 page not found");

/** Returns the 404 for an unknown path. */
export function notFound(): HttpResponse {
  return NOT_FOUND;
}

/** Returns a 405. `allow` lists the supported methods in etcd's order. */
export function methodNotAllowed(allow: string): HttpResponse {
  return { status: 405, headers: [["Allow", allow], TEXT_TYPE, NO_SNIFF], body: "Method Not Allowed\n" };
}

/** Returns a 405 without an Allow header, for a method that the resource supports only at other paths. */
export function methodNotAllowedHere(headers: HttpHeaders): HttpResponse {
  return { status: 405, headers: [TEXT_TYPE, NO_SNIFF, ...headers], body: "Method Not Allowed\n" };
}

/** Returns `{"message":"…"}`, the error format outside the keys API. */
export function messageResponse(status: number, message: string, headers: HttpHeaders = []): HttpResponse {
  return { status, headers: [JSON_TYPE, ...headers], body: `{"message":${quoteJson(message)}}` };
}

/** Returns the 401 for a request that requires root. */
export function noRootResponse(): HttpResponse {
  return messageResponse(401, DENIAL);
}

/** Adds a hint to the text of a 401, in either error format. */
export function withDenialHint(response: HttpResponse, hint: string): HttpResponse {
  const { body } = response;
  return typeof body === "string"
    ? { ...response, body: body.replace(DENIAL, `${DENIAL}: ${hint}`) }
    : response;
}

/** Returns a 500 without details. */
export function internalError(headers: HttpHeaders = []): HttpResponse {
  return messageResponse(500, "Internal Server Error", headers);
}

/**
 * Returns the response for a failed key request. It is asynchronous only for a very long cause, such as two
 * 10 MB values in a failed compare.
 */
export function keyErrorResponse(
  error: EtcdError | KvError,
  clusterId: string,
): HttpResponse | Promise<HttpResponse> {
  const status = errorStatus(error);
  const headers = withRejection(
    [JSON_TYPE, clusterIdHeader(clusterId), ["X-Etcd-Index", String(error.index)]],
    error,
  );
  if (error.etcdCause.length <= SLICE_UNITS) return { status, headers, body: keyErrorJson(error) };
  return keyErrorChunks(error).then((body) => ({ status, headers, body }));
}

/** Serializes a key error as one line, without the store namespace in its cause. */
export function keyErrorJson(error: EtcdError | KvError): string {
  const cause = causeOf(error);
  const causeMember = cause === "" ? "" : `,"cause":${quoteJson(cause)}`;
  return `${beforeCause(error)}${causeMember}${afterCause(error)}`;
}

async function keyErrorChunks(error: EtcdError | KvError): Promise<readonly (string | Uint8Array)[]> {
  return [`${beforeCause(error)},"cause":`, ...(await quotedText(causeOf(error))), afterCause(error)];
}

function causeOf({ etcdCause }: EtcdError | KvError): string {
  return etcdCause.startsWith(KEYS_NAMESPACE) ? etcdCause.slice(KEYS_NAMESPACE.length) : etcdCause;
}

function beforeCause(error: EtcdError | KvError): string {
  return `{"errorCode":${error.errorCode},"message":${quoteJson(error.message)}`;
}

function afterCause(error: EtcdError | KvError): string {
  return `,"index":${error.index}}\n`;
}
