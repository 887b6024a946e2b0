/**
 * `@kv/server/internal/v3`: protobuf and gRPC framing for the gateway, and the redaction of backups for kvctl.
 *
 * @internal
 * @module
 */

export { FRAME_HEADER_BYTES, frameLength, FrameReader, Reader, Writer } from "../../entries/v3/wire.ts";
export { redactTokenKey } from "../../stored/token-key-redaction.ts";
