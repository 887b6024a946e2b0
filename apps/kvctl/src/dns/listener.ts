// Serves a zone over UDP and TCP on one address.

import { createSocket } from "node:dgram";
import { once } from "node:events";
import { createServer, isIPv6 } from "node:net";
import type { Socket } from "node:net";
import { pipeline } from "node:stream";
import { setImmediate as nextIteration } from "node:timers/promises";
import { PAYLOAD_MAX_BYTES } from "./records.ts";
import { respond } from "./respond.ts";
import type { Zone } from "./zone.ts";

export interface ListenOptions {
  readonly ip: string;
  readonly port: number;
  /** Called if a listening socket reports an error. It continues to serve. */
  readonly onError: (error: Error) => void;
}

/** Leaves most of the usual 1,024 descriptors free. A further connection replaces the least recently used one. */
export const CONNECTIONS_MAX = 256;
/** A connection closes after this long without a complete query (RFC 7766, section 6.2.3). */
export const IDLE_TIMEOUT_MS = 10_000;
/** Bounds the UDP responses that wait for a congested interface. Clients repeat a dropped query. */
const SEND_QUEUE_MAX = 1_024;
const LENGTH_BYTES = 2;

/** Resolves when both sockets are listening. */
export async function listen(zone: Zone, { ip, port, onError }: ListenOptions): Promise<Disposable> {
  const family = isIPv6(ip) ? 6 : 4;
  // All addresses are numeric. The default lookup would parse each one again, and defer each send.
  const udp = createSocket({
    type: `udp${family}`,
    lookup: (address, _, done) => done(null, address, family),
  });
  udp.on("message", (packet, from) => {
    if (from.port === 0 || packet.length > PAYLOAD_MAX_BYTES || udp.getSendQueueCount() > SEND_QUEUE_MAX)
      return;
    const response = respond(zone, packet, "udp");
    if (response !== null) udp.send(response, from.port, from.address);
  });

  const connections = new Set<Socket>();
  const tcp = createServer({ noDelay: true, allowHalfOpen: true }, (socket) => {
    const [oldest] = connections;
    if (oldest !== undefined && connections.size >= CONNECTIONS_MAX) connections.delete(oldest.destroy());
    connections.add(socket);
    const timer = setTimeout(() => socket.destroy(), IDLE_TIMEOUT_MS);
    socket.on("close", () => {
      clearTimeout(timer);
      connections.delete(socket);
    });
    const onQuery = (): void => {
      timer.refresh();
      if (connections.delete(socket)) connections.add(socket);
    };
    // A reset or a malformed query closes only this connection.
    pipeline(responses(zone, socket, onQuery), socket, () => socket.destroy());
  });

  const close = (): void => {
    udp.close();
    tcp.close();
    for (const socket of connections) socket.destroy();
  };
  try {
    await once(tcp.listen(port, ip), "listening");
    const bound = once(udp, "listening");
    udp.bind(port, ip);
    await bound;
  } catch (error) {
    close();
    throw error;
  }
  udp.on("error", onError);
  tcp.on("error", onError);
  return { [Symbol.dispose]: close };
}

/** Yields the response to each length-prefixed query, up to the first malformed one. */
async function* responses(
  zone: Zone,
  socket: Socket,
  onQuery: () => void,
): AsyncGenerator<Buffer, void, void> {
  let input = Buffer.alloc(0);
  for await (const chunk of socket.iterator({ destroyOnReturn: false })) {
    input = Buffer.concat([input, chunk]);
    while (input.length >= LENGTH_BYTES) {
      const end = LENGTH_BYTES + input.readUInt16BE();
      if (end > PAYLOAD_MAX_BYTES) return;
      if (input.length < end) break;
      const response = respond(zone, input.subarray(LENGTH_BYTES, end), "tcp");
      if (response === null) return;
      input = input.subarray(end);
      onQuery();
      yield Buffer.concat([Buffer.of(response.length >> 8, response.length & 0xff), response]);
      if (input.length > 0) await nextIteration(); // pipelined queries must not delay other clients
    }
  }
}
