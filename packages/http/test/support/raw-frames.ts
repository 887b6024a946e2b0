// HTTP/2 frames for tests that write to a socket directly.

export const [DATA, HEADERS, RST_STREAM, SETTINGS, PING, WINDOW_UPDATE] = [0, 1, 3, 4, 6, 8];
export const [END_STREAM, END_HEADERS] = [1, 4];

/** Returns an HTTP/2 frame as Latin-1 text. */
export function frame(type: number, flags: number, stream: number, payload = ""): string {
  const head = Buffer.from([0, 0, 0, type, flags, 0, 0, 0, 0]);
  head.writeUIntBE(payload.length, 0, 3);
  head.writeUInt32BE(stream, 5);
  return head.toString("latin1") + payload;
}

export const PREFACE = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
export const START = PREFACE + frame(SETTINGS, 0, 0);
/** POST http://h/ with gRPC's content type. */
export const CALL = "\x83\x86\x84\x01\x01h\x0f\x10\x10application/grpc";
