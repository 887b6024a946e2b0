// Messages as length-prefixed protobuf, with the status in the trailers. Hot path.

import { GRPC_TYPE, grpcFailure, statusFields, isGrpcCall, joinTemporarily } from "@kv/http/internal";
import { HttpBodyError, type HttpHeaders, type HttpRequest } from "@kv/rafthttp/http";
import { assert } from "@kv/shared/assert";
import { decodeMessage, encodeFrame, frameChunks } from "../../../entries/v3/protobuf.ts";
import type { Schema } from "../../../entries/v3/schema.ts";
import { DEFAULT_LIMITS, type V3Limits } from "../../../entries/v3/v3-limits.ts";
import { declaredLength, FRAME_HEADER_BYTES, FrameReader, WireError } from "../../../entries/v3/wire.ts";
import { GrpcStatus, V3Error } from "../../../errors/v3-error.ts";
import { nextIteration } from "../../../scheduling/time-slicing.ts";
import type { Format } from "./format.ts";
import { decompress } from "./grpc-compression.ts";

const HEADERS: HttpHeaders = [["content-type", GRPC_TYPE]];
const OK: HttpHeaders = [["grpc-status", "0"]];

/** The input of a stream that is decoded at a time. It holds at most 512 renewals. */
const BATCH_BYTES = 3_584;

export const GRPC_FORMAT: Format = {
  async readOne(request, schema, limits) {
    const limitBytes = limits.messageBytes;
    assert(isGrpcCall(request), "only a gRPC call has this format");
    try {
      const reading = request.read(FRAME_HEADER_BYTES + limitBytes, (chunks) =>
        decodeOne(request, joinTemporarily(chunks), schema, limits),
      );
      return reading instanceof Promise ? await reading : reading;
    } catch (error) {
      const isTooLarge = error instanceof HttpBodyError && error.code === "too_large";
      throw isTooLarge ? tooLarge(request.output.input.declaredBytes, limitBytes) : error;
    }
  },
  readAll: (request, schema, schedule) => Promise.resolve(batchesOf(request, schema, schedule)),
  // python3-etcd3 sends its token twice, and etcd takes the first. A proxy may have joined them.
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

/** Decodes the only message of a call. It does not use `frame` after it has returned. */
function decodeOne<T extends object>(
  request: HttpRequest,
  frame: Buffer,
  schema: Schema<T>,
  limits: V3Limits,
): T | Promise<T> {
  checkFrameLength(declaredLength(frame), limits.messageBytes);
  if (declaredLength(frame) !== frame.length) throw new WireError("expected exactly one message");
  // Decompression is asynchronous, so it needs a copy.
  const content = contentOf(request, frame[0] === 0 ? frame : Buffer.from(frame), limits.messageBytes);
  return content instanceof Promise
    ? content.then((message) => decodeMessage(schema, message, limits))
    : decodeMessage(schema, content, limits);
}

async function* batchesOf<T extends object>(
  request: HttpRequest,
  schema: Schema<T>,
  schedule: (batch: T[]) => readonly T[],
): AsyncGenerator<readonly T[], void, void> {
  const limitBytes = DEFAULT_LIMITS.messageBytes;
  const reader = new FrameReader();
  const decode = (message: Buffer): T => decodeMessage(schema, message, DEFAULT_LIMITS);
  for await (const chunk of request.chunks) {
    const bytes = Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length);
    for (let at = 0; at < bytes.length;) {
      const frames = reader.pushFrames(bytes.subarray(at, (at += BATCH_BYTES)));
      checkFrameLength(reader.wantedBytes, limitBytes);
      if (frames.length === 0) continue;
      if (frames.every((frame) => frame[0] === 0))
        yield schedule(frames.map((frame) => decode(frame.subarray(FRAME_HEADER_BYTES))));
      else for (const frame of frames) yield schedule([decode(await contentOf(request, frame, limitBytes))]);
      if (at < bytes.length) await nextIteration();
    }
  }
}

function contentOf(request: HttpRequest, frame: Buffer, limitBytes: number): Buffer | Promise<Buffer> {
  const message = frame.subarray(FRAME_HEADER_BYTES);
  return frame[0] === 0 ? message : decompress(request, frame[0]!, message, limitBytes);
}

function checkFrameLength(frameBytes: number, limitBytes: number): void {
  if (frameBytes > FRAME_HEADER_BYTES + limitBytes)
    throw tooLarge(frameBytes - FRAME_HEADER_BYTES, limitBytes);
}

function tooLarge(sizeBytes: number, limitBytes: number): V3Error {
  return new V3Error(
    GrpcStatus.ResourceExhausted,
    `grpc: received message larger than max (${sizeBytes} vs. ${limitBytes})`,
  );
}
