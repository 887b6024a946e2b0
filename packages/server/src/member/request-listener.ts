// Mounts the client API in an existing HTTP server, such as node:http or Express.

import type { IncomingMessage, ServerResponse } from "node:http";
import { Server, type Socket } from "node:net";
import { warningsOnly } from "@kv/http";
import {
  probeWhenIdle,
  Connections,
  hasHost,
  hostCheck,
  listensOnLoopback,
  mayHaveBody,
  NodeFront,
  UNKNOWN_HOST,
} from "@kv/http/internal";
import type { HttpHandler } from "@kv/rafthttp/http";
import type { EtcdServer } from "./etcd-server.ts";
import { clientHandler, type ClientHandlerDeps } from "../http/client-handler.ts";

/** The API paths. Process endpoints such as /metrics are left to the host application. */
const API_PATH = /^\/(?:v2(?:\/|$)|version$|health$)/;
const KV_PATH = /^\/kv(?:\/|$)/;

const PLAIN_TEXT = { "Content-Type": "text/plain; charset=utf-8" };

const CONSUMED = "the request body was already read; mount requestListener before any body parser\n";

/**
 * Handles a node:http request. Non-API requests go to `next`, as in Express, or get a 404 if there is no
 * `next`.
 */
export type RequestListener = (
  incoming: IncomingMessage,
  outgoing: ServerResponse,
  next?: () => void,
) => void;

/**
 * Returns a member's API for mounting in your own server: `createServer(requestListener(member))` or
 * `app.use(requestListener(member))`. It reads request bodies itself, so mount it before any body parser.
 *
 * Watches end when the member stops.
 */
export function requestListener(
  server: EtcdServer,
  deps: Partial<ClientHandlerDeps> & {
    /** Also serves `/kv/`. Default: false, because existing middleware may protect only `/v2`. */
    readonly kvApi?: boolean;
    /** As in `ListenOptions`. The member's advertised client names are always allowed. */
    readonly acceptsHost?: (name: string) => boolean;
  } = {},
): RequestListener {
  const logger = deps.logger ?? warningsOnly;
  const connections = new Connections();
  const handler = clientHandler(server, deps);
  const isKnownHost = hostCheck(
    (name) =>
      deps.acceptsHost?.(name) === true ||
      server.members().some(({ clientUrls }) => hasHost(clientUrls, name)),
  );
  const checked: HttpHandler = (request) => (isKnownHost(request) ? handler(request) : UNKNOWN_HOST);
  const loopbackFront = new NodeFront(checked, connections, logger);
  const otherFront = new NodeFront(handler, connections, logger);
  const fronts = new WeakMap<Socket, NodeFront>();
  const endStreams = (): void => connections.endStreams();
  server.stopped.then(endStreams, endStreams);
  return (incoming, outgoing, next) => {
    const [path = ""] = (incoming.url ?? "").split("?", 1);
    // Match the raw path, because that is what preceding middleware checks.
    if (!API_PATH.test(path) && !(deps.kvApi === true && KV_PATH.test(path))) {
      if (next !== undefined) next();
      else if (!outgoing.headersSent) outgoing.writeHead(404, PLAIN_TEXT).end("404 page not found\n");
      return;
    }
    if (outgoing.headersSent) return; // timeout middleware has already responded
    const { socket } = incoming;
    if (socket.destroyed) return; // the client has disconnected and may have retried elsewhere
    if (incoming.readableDidRead && mayHaveBody(incoming)) {
      logger.error("request body was already read", { code: "body-already-read", path });
      outgoing.writeHead(500, PLAIN_TEXT).end(CONSUMED);
      return;
    }
    let front = fronts.get(socket);
    if (front === undefined) {
      front = cameThroughLoopback(socket) ? loopbackFront : otherFront;
      fronts.set(socket, front);
      connections.add(socket);
      probeWhenIdle(socket);
    }
    front.serve(incoming, outgoing, false);
  };
}

/** Node sets `server` on each socket that a server accepts. A closing server has no address, so it may be loopback. */
function cameThroughLoopback(socket: Socket): boolean {
  const listener: unknown = Reflect.get(socket, "server");
  if (!(listener instanceof Server)) return false;
  return listener.listening ? listensOnLoopback(listener) : socket.localAddress !== undefined;
}
