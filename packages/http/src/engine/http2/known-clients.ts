// Recognizes HTTP/2 clients by their first SETTINGS frame or their pings. Each rule names the versions on which it was
// observed. `settings` is the payload of that frame.

import { Setting, SETTING_BYTES } from "./protocol/frames.ts";

/** No push, and a window of 8 MiB. */
const GATEWAY_SETTINGS = Buffer.from("000200000000000400800000", "hex");

/** The first four bytes of grpc-go's bandwidth ping. */
const BANDWIDTH_PING = 0x0204_1010;

/** Whether the client is a kv gateway. Every release from 1.0.0 to 1.3.0 sends the same settings. */
export function isGateway(settings: Buffer): boolean {
  return settings.equals(GATEWAY_SETTINGS);
}

/**
 * Whether a connection starts like an etcd v3 client, which omits ENABLE_PUSH, as etcdctl 3.4.23 (grpc-go 1.33.3) does.
 * Other clients send that setting, including a gateway that probes for etcd 3. The gateway would mistake our
 * UNIMPLEMENTED response for etcd's and not try its next endpoint.
 */
export function isV3Client(settings: Buffer): boolean {
  for (let at = 0; at + SETTING_BYTES <= settings.length; at += SETTING_BYTES)
    if (settings.readUInt16BE(at) === Setting.EnablePush) return false;
  return true;
}

/**
 * Whether grpc-go measures the bandwidth with this PING, as in etcdctl 3.4.23 (grpc-go 1.33.3). It sends one after each
 * response, unless one is outstanding.
 */
export function isBandwidthPing(payload: Buffer): boolean {
  return payload.readUInt32BE(0) === BANDWIDTH_PING;
}
