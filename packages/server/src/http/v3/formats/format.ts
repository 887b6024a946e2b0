// How the messages and errors of a v3 call are encoded: as gRPC, or as the JSON of etcd's gateway.

import type { HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import type { Schema } from "../../../entries/v3/schema.ts";
import type { V3Limits } from "../../../entries/v3/v3-limits.ts";
import type { V3Error } from "../../../errors/v3-error.ts";

/** Decoding throws a `V3Error` or a `WireError` for a bad message. */
export interface Format {
  /** Reads the only message of a request. */
  readOne<T extends object>(request: HttpRequest, schema: Schema<T>, limits: V3Limits): Promise<T>;
  /**
   * Reads a stream of messages. Await it before the response starts. Each batch passes through `schedule` as soon as it
   * is decoded, so that the caller can count its memory.
   */
  readAll<T extends object>(
    request: HttpRequest,
    schema: Schema<T>,
    schedule: (batch: T[]) => readonly T[],
  ): Promise<AsyncIterable<readonly T[]>>;
  /** Returns the value of a gRPC metadata key. */
  metadata(request: HttpRequest, name: string): string | undefined;
  /** Encodes a message for which `isLarge` is false. */
  encode<T extends object>(schema: Schema<T>, message: Partial<T>): Uint8Array | string;
  /** Encodes a message of any size in chunks. Null marks a slice of work without output. */
  chunks<T extends object>(
    schema: Schema<T>,
    message: Partial<T>,
  ): Generator<Uint8Array | string | null, void, void>;
  /** Returns the last chunk of a body that fails after it has started, or null if the error goes into the trailers. */
  lastChunk(error: V3Error): string | null;
  /** `errorOf` returns the error that has ended the body, if any. */
  respond(body: HttpResponse["body"], errorOf: () => V3Error | null): HttpResponse;
  /** The status is that of HTTP for both formats, because the metrics and the audit log read it. */
  fail(error: V3Error, status: number): HttpResponse;
}
