// The numbers of HTTP/2's framing layer (RFC 9113, sections 6 and 7).

export const FrameType = {
  Data: 0,
  Headers: 1,
  Priority: 2,
  RstStream: 3,
  Settings: 4,
  PushPromise: 5,
  Ping: 6,
  GoAway: 7,
  WindowUpdate: 8,
  Continuation: 9,
} as const;

/** The meaning of a flag depends on the frame's type. */
export const Flag = { EndStream: 0x1, Ack: 0x1, EndHeaders: 0x4, Padded: 0x8, Priority: 0x20 } as const;

export const Setting = {
  HeaderTableSize: 1,
  EnablePush: 2,
  MaxConcurrentStreams: 3,
  InitialWindowSize: 4,
  MaxFrameSize: 5,
  MaxHeaderListSize: 6,
} as const;

/** The error codes of RST_STREAM and GOAWAY. */
export const Http2Code = {
  NoError: 0,
  Protocol: 1,
  Internal: 2,
  FlowControl: 3,
  StreamClosed: 5,
  FrameSize: 6,
  RefusedStream: 7,
  Cancel: 8,
  Compression: 9,
  EnhanceYourCalm: 11,
} as const;

export type Http2Code = (typeof Http2Code)[keyof typeof Http2Code];

/** The size of a frame's header. */
export const HEAD_BYTES = 9;

/** The default SETTINGS_MAX_FRAME_SIZE, which a client must not exceed. */
export const PAYLOAD_MAX_BYTES = 16_384;

/** The size of one entry in a SETTINGS frame. */
export const SETTING_BYTES = 6;

/** The size of every flow-control window at the start. */
export const DEFAULT_WINDOW_BYTES = 65_535;

/** The largest window and stream ID. It is also the mask that drops their reserved bit. */
export const INT31_MAX = 0x7fff_ffff;

export const NO_BYTES: Buffer = Buffer.alloc(0);

/** Input that closes the connection. GOAWAY reports the code and the message to the client. */
export class ConnectionError extends Error {
  override readonly name = "ConnectionError";
  readonly code: Http2Code;

  constructor(code: Http2Code, message: string) {
    super(message);
    this.code = code;
  }
}

/** @throws {ConnectionError} Unless `isValid`. */
export function check(isValid: boolean, code: Http2Code, message: string): asserts isValid {
  if (!isValid) throw new ConnectionError(code, message);
}
