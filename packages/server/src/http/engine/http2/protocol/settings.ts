// The settings that the server sends, and the flow-control windows that it chooses for a client.

import { HEAD_SIZE_MAX_BYTES } from "../../limits.ts";
import { DEFAULT_WINDOW_BYTES, Setting, SETTING_BYTES } from "./frames.ts";

/** A setting that only gRPC's C core sends. */
const GRPC_TRUE_BINARY_METADATA = 0xfe03;

/** The default stream window of Go's net/http. */
const GO_WINDOW_BYTES = 2 ** 22;

/** How much a client may send without a WINDOW_UPDATE. */
export interface Windows {
  readonly streamBytes: number;
  readonly connectionBytes: number;
}

/** The small window of a stream makes its client wait while the upload budget is full. */
const USUAL_WINDOWS: Windows = { streamBytes: DEFAULT_WINDOW_BYTES, connectionBytes: 2 ** 22 };

/**
 * HAProxy 2.6 stops reading a connection while one of its streams waits. If a request then waits for our WINDOW_UPDATE,
 * and a response for the client's, both of its connections deadlock. With these windows, no request ever waits.
 */
const PROXY_WINDOWS: Windows = { streamBytes: 2 ** 22, connectionBytes: 2 ** 30 };

/**
 * Chooses by the client's first SETTINGS frame. HAProxy announces a limit on streams and keeps the default window. gRPC
 * libraries announce no such limit, or 0.
 */
export function windowsFor(settings: Buffer): Windows {
  const values = valuesOf(settings);
  const hasSmallWindow = (values.get(Setting.InitialWindowSize) ?? 0) <= DEFAULT_WINDOW_BYTES + 1;
  return hasSmallWindow && (values.get(Setting.MaxConcurrentStreams) ?? 0) > 0
    ? PROXY_WINDOWS
    : USUAL_WINDOWS;
}

/**
 * Whether a client queues its calls at the server's limit on streams, and starts them if that limit rises. These do not:
 *
 * - gRPC's C core, as in grpcio 1.51, starts a queued call only when another call starts or ends.
 * - Go's net/http, as in Traefik 3.7, opens more connections, and fails some requests that it moves to them.
 * - Other proxies open more connections too. Unlike gRPC libraries, they announce a limit on streams.
 */
export function queuesCalls(settings: Buffer): boolean {
  const values = valuesOf(settings);
  const isGoHttp =
    values.get(Setting.EnablePush) === 0 && values.get(Setting.InitialWindowSize) === GO_WINDOW_BYTES;
  return !values.has(GRPC_TRUE_BINARY_METADATA) && !isGoHttp && !values.get(Setting.MaxConcurrentStreams);
}

/** Returns the payload of the server's first SETTINGS frame. */
export function ownSettings({ streamBytes }: Windows, streamLimit: number): Buffer {
  return encodeSettings([
    [Setting.MaxConcurrentStreams, streamLimit],
    [Setting.InitialWindowSize, streamBytes],
    [Setting.MaxHeaderListSize, HEAD_SIZE_MAX_BYTES],
  ]);
}

export function encodeSettings(settings: readonly (readonly [key: number, value: number])[]): Buffer {
  const payload = Buffer.alloc(settings.length * SETTING_BYTES);
  let at = 0;
  for (const [key, value] of settings) at = payload.writeUInt32BE(value, payload.writeUInt16BE(key, at));
  return payload;
}

function valuesOf(settings: Buffer): Map<number, number> {
  const values = new Map<number, number>();
  for (let at = 0; at + SETTING_BYTES <= settings.length; at += SETTING_BYTES)
    values.set(settings.readUInt16BE(at), settings.readUInt32BE(at + 2));
  return values;
}
