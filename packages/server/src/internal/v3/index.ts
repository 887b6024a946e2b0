/**
 * `@kv/server/internal/v3`: protobuf and gRPC framing, for the gateway.
 *
 * @internal
 * @module
 */

export { FRAME_HEADER_BYTES, frameLength, FrameReader, Reader, Writer } from "../../entries/v3/wire.ts";
