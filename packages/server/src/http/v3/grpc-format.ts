// Messages as length-prefixed protobuf, with the status in the trailers. Hot path.

import { HttpBodyError, type HttpHeaders, type HttpRequest } from "@kv/rafthttp/http";
import { decodeMessage, encodeFrame, frameChunks } from "../../entries/v3/protobuf.ts";
import type { Schema } from "../../entries/v3/schema.ts";
import { MESSAGE_MAX_BYTES, REQUEST_LIMITS } from "../../entries/v3/v3-limits.ts";
import { FRAME_HEADER_BYTES, frameLength, FrameReader, WireError } from "../../entries/v3/wire.ts";
import { GrpcStatus, V3Error } from "../../errors/v3-error.ts";
import { nextIteration } from "../../scheduling/time-slicing.ts";
import { GRPC_TYPE, grpcFailure, statusFields } from "../engine/http2/grpc-status.ts";
import { isGrpcCall } from "../engine/http2/stream-request.ts";
import type { Format } from "./format.ts";

const HEADERS: HttpHeaders = [["content-type", GRPC_TYPE]];
const OK: HttpHeaders = [["grpc-status", "0"]];

/** The input of a stream that is decoded at a time. It holds at most 512 renewals. */
const BATCH_BYTES = 3_584;

export const GRPC_FORMAT: Format = {
  async readOne(request, schema, limitBytes = MESSAGE_MAX_BYTES) {
    let body: Uint8Array;
    try {
      body = await request.body(FRAME_HEADER_BYTES + limitBytes);
    } catch (error) {
      const isTooLarge = error instanceof HttpBodyError && error.code === "too_large";
      throw isTooLarge && isGrpcCall(request)
        ? tooLarge(request.output.input.declaredBytes, limitBytes)
        : error;
    }
    const frame = Buffer.from(body.buffer, body.byteOffset, body.length);
    checkFrameLength(frameLength(frame));
    if (frameLength(frame) !== frame.length) throw new WireError("expected exactly one message");
    return decodeMessage(schema, frame.subarray(FRAME_HEADER_BYTES), REQUEST_LIMITS);
  },
  readAll: (request, schema, admit) => Promise.resolve(batchesOf(request, schema, admit)),
  // Node joins repeated fields. python3-etcd3 sends its token twice, and etcd takes the first.
  metadata: (request, name) => request.header(name)?.split(",", 1)[0],
  encode: encodeFrame,
  chunks: frameChunks,
  lastChunk: () => null,
  respond(body, errorOf) {
    const trailers = (): HttpHeaders => {
      const error = errorOf();
      return error === null ? OK : statusFields(error.status, error.message);
    };
    return { status: 200, headers: HEADERS, body, trailers };
  },
  fail: (error, status) => ({ ...grpcFailure(error.status, error.message), status }),
};

async function* batchesOf<T extends object>(
  request: HttpRequest,
  schema: Schema<T>,
  admit: (batch: T[]) => readonly T[],
): AsyncGenerator<readonly T[], void, void> {
  const frames = new FrameReader();
  for await (const chunk of request.chunks) {
    const bytes = Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length);
    for (let at = 0; at < bytes.length;) {
      const messages = frames.push(bytes.subarray(at, (at += BATCH_BYTES)));
      checkFrameLength(frames.wantedBytes);
      if (messages.length === 0) continue;
      yield admit(messages.map((message) => decodeMessage(schema, message, REQUEST_LIMITS)));
      if (at < bytes.length) await nextIteration();
    }
  }
}

function checkFrameLength(frameBytes: number): void {
  if (frameBytes > FRAME_HEADER_BYTES + MESSAGE_MAX_BYTES) throw tooLarge(frameBytes - FRAME_HEADER_BYTES);
}

function tooLarge(sizeBytes: number, limitBytes: number = MESSAGE_MAX_BYTES): V3Error {
  return new V3Error(
    GrpcStatus.ResourceExhausted,
    `grpc: received message larger than max (${sizeBytes} vs. ${limitBytes})`,
  );
}
