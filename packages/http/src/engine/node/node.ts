// The node:http engine, which is the reference for other engines. It is tuned with a cached Date header, one
// write per response and no timeouts.
//
// Node's parser causes these differences from etcd: unknown methods such as `get` return 400 instead of 405,
// CONNECT closes the connection, repeated list headers are joined, and the response to a missing Host has no
// body.

import {
  createServer as createHttpServer,
  type IncomingMessage,
  type ServerOptions,
  type ServerResponse,
} from "node:http";
import { createServer as createHttpsServer } from "node:https";
import type { Socket } from "node:net";
import { systemClock } from "@kv/rafthttp";
import { WarningLimiter } from "@kv/rafthttp/internal";
import type { HttpHandler, HttpResponse } from "@kv/rafthttp/http";
import { HttpBodyError } from "@kv/rafthttp/http";
import { RequestScheduler } from "../request-scheduler.ts";
import { bind } from "../bind.ts";
import { Connections } from "./connections.ts";
import type { Engine, Listener, ListenOptions } from "../engine.ts";
import { errorPage, INTERNAL_ERROR, OVERLOADED, SERVER_OPTIONS } from "../error-pages.ts";
import { HeadReservation } from "../head-reservation.ts";
import { withLoopbackHosts } from "../host-check.ts";
import { FREE_HEAD_BYTES, HEAD_SIZE_MAX_BYTES, LINGER_MS } from "../limits.ts";
import { NodeRequest } from "./node-request.ts";
import { writeStream, writeWhole } from "./node-response.ts";
import { PendingRequests } from "./pending-requests.ts";
import { discard, isStream, stopSource } from "../response-body.ts";
import { parseTarget } from "../target.ts";
import { withTlsDefaults } from "../tls-options.ts";

const HTTP_OPTIONS: ServerOptions = {
  maxHeaderSize: HEAD_SIZE_MAX_BYTES,
  noDelay: true,
  keepAliveTimeout: 0,
  requestTimeout: 0,
  headersTimeout: 0,
};

/** Opens a listener on node:http, or on node:https if `options.tls` is set. */
export const listenNode: Engine<Required<Listener>> = async (handler, options) => {
  const server =
    options.tls === null
      ? createHttpServer(HTTP_OPTIONS)
      : createHttpsServer({ ...withTlsDefaults(options.tls), ...HTTP_OPTIONS });
  const requestScheduler = new RequestScheduler();
  requestScheduler.attach(server);
  const connections = new Connections();
  const front = new NodeFront(withLoopbackHosts(handler, server, options), connections, options.logger);
  const pendingBySocket = new WeakMap<Socket, PendingRequests>();
  server.on(options.tls === null ? "connection" : "secureConnection", (socket: Socket) => {
    const state = connections.add(socket);
    options.limit?.attach(socket, state);
    pendingBySocket.set(socket, new PendingRequests(socket, requestScheduler));
  });
  const serve = (incoming: IncomingMessage, outgoing: ServerResponse, expectsContinue: boolean): void => {
    const pending = pendingBySocket.get(incoming.socket);
    if (pending === undefined || pending.schedule()) return front.serve(incoming, outgoing, expectsContinue);
    // The response counts as pending while the request is queued, so that the connection is not evicted as idle.
    connections.beginRequest(incoming, true);
    connections.beginResponse(incoming.socket);
    pending.add(() => {
      connections.endResponse(incoming.socket);
      front.serve(incoming, outgoing, expectsContinue);
    }, bodyBytesOf(incoming));
  };
  server.on("request", (incoming, outgoing) => serve(incoming, outgoing, false));
  server.on("checkContinue", (incoming, outgoing) => serve(incoming, outgoing, true));
  const warnings = new WarningLimiter(options.logger, systemClock);
  server.on("clientError", (error: NodeJS.ErrnoException, socket: Socket) => {
    pendingBySocket.get(socket)?.flush(); // the error page must follow the responses to earlier requests
    if (options.http2 !== undefined && error.code === "HPE_PAUSED_H2_UPGRADE")
      warnings.warn("the v3 API needs --http-engine=kv", {
        code: "v3-api-unsupported",
        from: socket.remoteAddress ?? "",
      });
    front.reject(error, socket);
  });
  return bind(server, options, {
    drain: (limitMs) => connections.drain(limitMs),
    close(graceMs) {
      connections.endStreams();
      requestScheduler.close();
      return connections.close(graceMs);
    },
  });
};

function bodyBytesOf({ headers }: IncomingMessage): number {
  return headers["transfer-encoding"] === undefined ? Number(headers["content-length"] ?? 0) : Infinity;
}

/** Adapts node:http requests and responses to an HttpHandler. */
export class NodeFront {
  readonly #handler: HttpHandler;
  readonly #connections: Connections;
  readonly #logger: ListenOptions["logger"];
  /** Rate-limits warnings that many clients can trigger at the same time. */
  readonly #warnings: WarningLimiter;

  constructor(handler: HttpHandler, connections: Connections, logger: ListenOptions["logger"]) {
    this.#handler = handler;
    this.#connections = connections;
    this.#logger = logger;
    this.#warnings = new WarningLimiter(logger, systemClock);
  }

  serve(incoming: IncomingMessage, outgoing: ServerResponse, expectsContinue: boolean): void {
    this.#connections.beginRequest(incoming);
    if (!this.#reserveHead(incoming, outgoing)) {
      outgoing.shouldKeepAlive = false;
      this.#write(outgoing, OVERLOADED);
      return;
    }
    const target = parseTarget(incoming.url ?? "");
    if (target === null) {
      if (incoming.method === "OPTIONS" && incoming.url === "*") this.#write(outgoing, SERVER_OPTIONS);
      else rejectRequest(outgoing);
      return;
    }
    const request = new NodeRequest(incoming, outgoing, target, {
      connections: this.#connections,
      expectsContinue,
    });
    let response: HttpResponse | Promise<HttpResponse>;
    try {
      response = this.#handler(request);
    } catch (error) {
      this.#fail(request, outgoing, error);
      return;
    }
    if (response instanceof Promise) this.#writeLater(request, outgoing, response);
    else this.#respond(request, outgoing, response);
  }

  /** Handles a parse error or a broken connection. */
  reject(error: NodeJS.ErrnoException, socket: Socket): void {
    if (socket.writableEnded) return; // already rejected; further input is discarded
    if (!socket.writable || error.code === "ECONNRESET" || this.#connections.isBusy(socket)) {
      socket.destroy();
      return;
    }
    socket.end(errorPage(error.code === "HPE_HEADER_OVERFLOW" ? 431 : 400));
    setTimeout(() => socket.destroy(), LINGER_MS).unref();
  }

  /** Counts a large head until its response ends. node:http does not expose a head that is still incomplete. */
  #reserveHead({ url = "", rawHeaders, socket }: IncomingMessage, outgoing: ServerResponse): boolean {
    let sizeBytes = url.length;
    // A host application may pass a synthetic request without raw headers.
    for (const text of (rawHeaders as string[] | undefined) ?? []) sizeBytes += text.length;
    if (sizeBytes <= FREE_HEAD_BYTES) return true;
    const reservation = new HeadReservation(socket.remoteAddress);
    if (!reservation.growTo(sizeBytes)) return false;
    const release = (): void => {
      reservation.release();
      this.#connections.offGone(socket, release);
    };
    this.#connections.onGone(socket, release);
    outgoing.once("finish", release);
    return true;
  }

  #writeLater(request: NodeRequest, outgoing: ServerResponse, promise: Promise<HttpResponse>): void {
    const socket = outgoing.req.socket;
    this.#connections.beginResponse(socket);
    // Neither callback throws.
    void promise.then(
      (response) => {
        this.#connections.endResponse(socket);
        this.#respond(request, outgoing, response);
      },
      (error: unknown) => {
        this.#connections.endResponse(socket);
        this.#fail(request, outgoing, error);
      },
    );
  }

  #respond(request: NodeRequest, outgoing: ServerResponse, response: HttpResponse): void {
    request.isHandled = true;
    // If 100 Continue was never sent, the body may or may not follow, so the connection cannot be reused.
    if (request.isContinueDue) outgoing.shouldKeepAlive = false;
    this.#write(outgoing, response);
  }

  /**
   * Writes the response. Never throws: a host application may have responded already, for example on a
   * timeout, and its hooks may fail.
   */
  #write(outgoing: ServerResponse, response: HttpResponse): void {
    const body = response.body;
    if (outgoing.headersSent) {
      discard(response);
      return;
    }
    if (this.#connections.isLeaving) outgoing.shouldKeepAlive = false;
    if (isStream(body)) {
      void this.#stream(outgoing, response, body[Symbol.asyncIterator]());
      return;
    }
    const socket = outgoing.req.socket;
    try {
      const written = writeWhole(outgoing, response, body);
      if (written === null) return;
      this.#connections.beginResponse(socket);
      void written
        .catch((error: unknown) => this.#cut(socket, error))
        .finally(() => this.#connections.endResponse(socket));
    } catch (error) {
      this.#cut(socket, error);
    }
  }

  #cut(socket: Socket, error: unknown): void {
    // A source is expected to fail after its client has disconnected.
    if (!socket.destroyed)
      this.#warnings.warn("streaming response aborted", { code: "stream-aborted", error: String(error) });
    socket.destroy();
  }

  /**
   * Streams a response. Never rejects. If the source fails, destroys the socket so that the body does not
   * look complete.
   */
  async #stream(
    outgoing: ServerResponse,
    response: HttpResponse,
    iterator: AsyncIterator<Uint8Array | string>,
  ): Promise<void> {
    const socket = outgoing.req.socket;
    const stop = (): void => stopSource(iterator);
    this.#connections.onGone(socket, stop);
    outgoing.once("finish", stop); // a host application may end a watch but keep the connection open
    this.#connections.beginStream(socket);
    try {
      if (outgoing.req.method === "HEAD") stop();
      await writeStream(outgoing, response, iterator);
    } catch (error) {
      this.#cut(socket, error);
    } finally {
      outgoing.off("finish", stop);
      this.#connections.offGone(socket, stop);
      this.#connections.endStream(socket);
    }
  }

  #fail(request: NodeRequest, outgoing: ServerResponse, error: unknown): void {
    request.isHandled = true;
    const isClientGone = error instanceof HttpBodyError && error.code === "aborted";
    if (outgoing.destroyed || isClientGone) {
      if (!outgoing.headersSent) outgoing.destroy();
      return;
    }
    this.#logger.error("request handler failed", { code: "request-failed", error: String(error) });
    this.#write(outgoing, INTERNAL_ERROR);
  }
}

/** Rejects an invalid target and closes the connection, whose remaining input cannot be trusted. */
function rejectRequest(outgoing: ServerResponse): void {
  outgoing.shouldKeepAlive = false;
  outgoing.sendDate = false;
  outgoing.writeHead(400, { "Content-Type": "text/plain; charset=utf-8" });
  outgoing.end("400 Bad Request");
}
