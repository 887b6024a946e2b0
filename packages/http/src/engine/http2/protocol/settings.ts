// The settings that the server sends.

import { HEAD_SIZE_MAX_BYTES } from "../../limits.ts";
import { Setting, SETTING_BYTES } from "./frames.ts";

/** How much a client may send without a WINDOW_UPDATE. */
export interface Windows {
  readonly streamBytes: number;
  /** Replaces `streamBytes` while the session is narrow. */
  readonly narrowBytes: number;
  readonly connectionBytes: number;
  /**
   * Added to `connectionBytes` before the first large response. A proxy may read neither the rest of that response nor
   * any later WINDOW_UPDATE until it has sent its pending requests.
   */
  readonly duplexBytes: number;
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
