// Lets an HTTP/1.1 client test the HTTP/2 transport. Like a load balancer, the bridge sends the requests of all its
// clients over one HTTP/2 connection.

import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { connect, constants, type ClientHttp2Session } from "node:http2";
import type { Engine } from "@kv/http";
import { grpcTransport } from "@kv/http/internal";
import { HEAD_SIZE_MAX_BYTES } from "../../../../http/src/engine/limits.ts";
import { listenKv } from "../../../../http/src/engine/kv/kv.ts";

/** The kv engine behind a bridge. The listener's `url` is the bridge's. */
export const listenThroughHttp2: Engine = async (handler, options) => {
  const listener = await listenKv(handler, { ...options, http2: grpcTransport(() => true) });
  const session = connect(listener.url, { maxSendHeaderBlockLength: 2 * HEAD_SIZE_MAX_BYTES });
  const relay = forward.bind(null, session);
  const bridge = createServer({ maxHeaderSize: HEAD_SIZE_MAX_BYTES }, relay).on("checkContinue", relay);
  await once(bridge.listen(0, options.host), "listening");
  const address = bridge.address();
  const close = async (): Promise<void> => {
    bridge.close().closeAllConnections();
    session.destroy();
    await listener.close();
  };
  return {
    ...listener,
    url: `http://${options.host}:${typeof address === "object" ? address?.port : address}`,
    close,
    [Symbol.asyncDispose]: close,
  };
};

function forward(session: ClientHttp2Session, incoming: IncomingMessage, outgoing: ServerResponse): void {
  const { host, connection: _, "transfer-encoding": coding, ...headers } = incoming.headers;
  const endStream = coding === undefined && headers["content-length"] === undefined;
  const stream = session.request(
    { ":method": incoming.method, ":path": incoming.url, ":authority": host, ...headers },
    { endStream },
  );
  if (!endStream) incoming.pipe(stream);
  stream.on("continue", () => outgoing.writeContinue());
  stream.on("response", ({ ":status": status = 0, ...fields }) => {
    outgoing.writeHead(status, fields).flushHeaders();
    stream.pipe(outgoing);
  });
  stream.on("error", () => outgoing.destroy());
  outgoing.on("close", () => stream.close(constants.NGHTTP2_CANCEL));
}
