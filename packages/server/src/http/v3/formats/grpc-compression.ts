// Decompresses the gRPC messages of a request. Responses are never compressed, which every client accepts.

import { gunzipSync } from "node:zlib";
import { isGrpcCall } from "@kv/http/internal";
import type { HttpRequest } from "@kv/rafthttp/http";
import { GrpcStatus, V3Error } from "../../../errors/v3-error.ts";

/**
 * Returns the content of a message whose flag is not 0. The errors are those of etcd 3.5. A few kilobytes can expand to
 * milliseconds of work, so each message waits for the scheduler, and the caller must decode it without another wait.
 *
 * @throws {V3Error} If the message is invalid, or its content exceeds `limitBytes`.
 */
export async function decompress(
  request: HttpRequest,
  flag: number,
  message: Buffer,
  limitBytes: number,
): Promise<Buffer> {
  const encoding = request.header("grpc-encoding") ?? "identity";
  if (flag !== 1) throw new V3Error(GrpcStatus.Internal, `grpc: received unexpected payload format ${flag}`);
  if (encoding === "identity")
    throw new V3Error(GrpcStatus.Internal, "grpc: compressed flag set with identity or empty encoding");
  if (encoding !== "gzip") {
    const name = JSON.stringify(encoding.slice(0, 100));
    throw new V3Error(
      GrpcStatus.Unimplemented,
      `grpc: Decompressor is not installed for grpc-encoding ${name}`,
    );
  }
  if (isGrpcCall(request)) await request.output.scheduled();
  try {
    return gunzipSync(message, { maxOutputLength: limitBytes });
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    throw "code" in error && error.code === "ERR_BUFFER_TOO_LARGE"
      ? new V3Error(
          GrpcStatus.ResourceExhausted,
          `grpc: received message after decompression larger than max (${limitBytes})`,
        )
      : new V3Error(GrpcStatus.Internal, `grpc: failed to decompress the received message: ${error.message}`);
  }
}
