// Encodes a watch response in parts, so that all watches share the bytes of an event.

import { startChunk } from "@kv/http/internal/runtime";
import { jsonOf } from "../../entries/v3/json-codec.ts";
import { encodeFrame } from "../../entries/v3/protobuf.ts";
import {
  WATCH_EVENT,
  WATCH_HEAD,
  WATCH_RESPONSE,
  type WatchEvent,
  type WatchHead,
} from "../../entries/v3/watch-messages.ts";
import { FRAME_HEADER_BYTES } from "../../entries/v3/wire.ts";

/** A response is a head, the events and a tail. Each event starts with a separator, which the first one omits. */
export interface WatchCodec {
  readonly separatorBytes: number;
  /** Whether each response must be one HTTP chunk, because clients parse chunks. A head then has the size of its chunk. */
  readonly isChunked: boolean;
  /** `eventBytes` is the size of the events that follow. With 0, the result is a whole response. */
  head(response: Partial<WatchHead>, eventBytes: number): Uint8Array;
  event(event: WatchEvent): Uint8Array;
  readonly tail: Uint8Array;
}

export const GRPC_WATCH_CODEC: WatchCodec = {
  separatorBytes: 0,
  isChunked: false,
  head(response, eventBytes) {
    const frame = encodeFrame(WATCH_HEAD, response);
    frame.writeUInt32BE(frame.length - FRAME_HEADER_BYTES + eventBytes, 1);
    return frame;
  },
  event: (event) => encodeFrame(WATCH_RESPONSE, { events: [event] }).subarray(FRAME_HEADER_BYTES),
  tail: new Uint8Array(0),
};

export const JSON_WATCH_CODEC: WatchCodec = {
  separatorBytes: 1,
  isChunked: true,
  head(response, eventBytes) {
    const text = `{"result":${jsonOf(WATCH_HEAD, response)}`;
    if (eventBytes === 0) return Buffer.from(`${text}}\n`);
    const head = Buffer.from(`${text.slice(0, -1)},"events":[`);
    return startChunk(head, head.length + eventBytes - this.separatorBytes + this.tail.length);
  },
  event: (event) => Buffer.from(`,${jsonOf(WATCH_EVENT, event)}`),
  tail: Buffer.from("]}}\n"),
};
