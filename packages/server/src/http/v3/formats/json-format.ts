// Messages as JSON, as etcd's gRPC gateway serves them under /v3/. Each response of a stream is one line.

import { STATUS_CODES } from "node:http";
import { isBudgeted, Upload } from "@kv/http/internal";
import { HttpBodyError, type HttpRequest } from "@kv/rafthttp/http";
import { jsonChunks, jsonOf, parseMessages } from "../../../entries/v3/json-codec.ts";
import type { Schema } from "../../../entries/v3/schema.ts";
import { DEFAULT_LIMITS, type V3Limits } from "../../../entries/v3/v3-limits.ts";
import { etcdV3Error, type V3Error } from "../../../errors/v3-error.ts";
import { JSON_TYPE } from "../../encoding/responses.ts";
import { httpStatusOf } from "../errors.ts";
import type { Format } from "./format.ts";

const HEADERS = [JSON_TYPE];

export const UNARY_JSON_FORMAT: Format = jsonFormat("", "", errorJson);
export const STREAM_JSON_FORMAT: Format = jsonFormat('{"result":', "}\n", streamFailureJson);

function jsonFormat(before: string, after: string, failureJson: (error: V3Error) => string): Format {
  return {
    readOne: async (request, schema, limits) =>
      (await readMessages(request, schema, limits))[0] ?? schema.empty(),
    readAll: async (request, schema, schedule) =>
      oneBatch(schedule(await readMessages(request, schema, DEFAULT_LIMITS))),
    metadata: (request, name) => request.header(`grpc-metadata-${name}`),
    encode: (schema, message) => before + jsonOf(schema, message) + after,
    chunks: (schema, message) => jsonChunks(schema, message, before, after),
    lastChunk: (error) => `${JSON.stringify({ error: streamErrorOf(error) })}\n`,
    respond: (body) => ({ status: 200, headers: HEADERS, body }),
    fail: (error, status) => ({ status, headers: HEADERS, body: failureJson(error) }),
  };
}

/** Builds of etcd 3.5 differ in whether they repeat the message as `error`, which some clients read. */
function errorJson({ status, message }: V3Error): string {
  const text = message.toWellFormed();
  return JSON.stringify({ error: text, code: status, message: text });
}

/** Builds of etcd 3.5 also differ in the fields of a stream's error. Patroni reads `grpc_code`. */
function streamErrorOf(error: V3Error): object {
  const [code, httpCode] = [error.status, httpStatusOf(error)];
  const message = error.message.toWellFormed();
  return { code, grpc_code: code, http_code: httpCode, message, http_status: STATUS_CODES[httpCode] };
}

/** The error of a stream that has not started. It also has the code and the message of a unary error. */
function streamFailureJson(error: V3Error): string {
  return JSON.stringify({
    error: streamErrorOf(error),
    code: error.status,
    message: error.message.toWellFormed(),
  });
}

async function readMessages<T extends object>(
  request: HttpRequest,
  schema: Schema<T>,
  limits: V3Limits,
): Promise<T[]> {
  const upload = isBudgeted(request) ? new Upload(request, limits.jsonBytes) : null;
  try {
    const body = await (upload?.bytes() ?? request.body(limits.jsonBytes));
    const text = Buffer.from(body.buffer, body.byteOffset, body.length).toString();
    return parseMessages(schema, text, limits);
  } catch (error) {
    throw error instanceof HttpBodyError && error.code === "too_large" ? etcdV3Error("too-large") : error;
  } finally {
    upload?.release();
  }
}

async function* oneBatch<T>(messages: readonly T[]): AsyncGenerator<readonly T[], void, void> {
  yield messages;
}
