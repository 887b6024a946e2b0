// A bare node:net server that sends one constant etcd-style response. It measures the floor: the cost of
// Node, the kernel and wrk alone, and for a PUT also of an fsync.
//
//   node bench/harness/floor.ts PORT HOST [TLS_PORT TLS_HOST CERT_FILE KEY_FILE]
//
// It inspects only a connection's first request, and the request after the start barrier in ../load/gate.ts.

import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:net";
import type { Socket } from "node:net";
import process from "node:process";
import { createServer as createTlsServer } from "node:tls";
import { durableResponder } from "./floor-wal.ts";

const EVENT = `{"action":"get","node":${nodeJson(64)}}\n`;
const RESPONSE = Buffer.from(response(EVENT, "keep-alive"), "latin1");
const LAST_RESPONSE = Buffer.from(response(EVENT, "close"), "latin1");
/** The kernel lowers this to its own limit. Node's default of 511 would drop connections in a storm. */
const BACKLOG = 65_535;

let waiting: Socket[] = [];

const [port, host, tlsPort, tlsHost, certFile, keyFile] = process.argv.slice(2);
await once(createServer({ noDelay: true }, accept).listen(Number(port), host, BACKLOG), "listening");
if (certFile !== undefined && keyFile !== undefined) {
  const options = { noDelay: true, cert: readFileSync(certFile), key: readFileSync(keyFile) };
  await once(createTlsServer(options, accept).listen(Number(tlsPort), tlsHost, BACKLOG), "listening");
}
console.error("floor is ready");

function accept(socket: Socket): void {
  socket.on("error", () => socket.destroy()); // wrk resets its connections at the end of a run.
  socket.once("data", (request) => handleFirstRequest(socket, request.toString("latin1")));
}

function handleFirstRequest(socket: Socket, request: string): void {
  if (request.startsWith("GET /v2/stats/store")) {
    socket.end(response(`{"watchers":${waiting.length}}`, "close"));
    return;
  }
  if (request.startsWith("PUT ") && waiting.length > 0) {
    for (const waiter of waiting) waiter.write(RESPONSE);
    waiting = [];
    socket.end(LAST_RESPONSE);
    return;
  }
  if (request.includes("?wait=true")) {
    waiting.push(socket);
    socket.once("data", (next) => handleFirstRequest(socket, next.toString("latin1")));
  } else if (request.includes("Connection: close")) {
    socket.write(LAST_RESPONSE, () => socket.destroy());
  } else if (request.startsWith("PUT ")) {
    serveWrites(socket, request);
  } else {
    socket.on("data", () => socket.write(RESPONSE)).write(RESPONSE);
  }
}

/** Responds like etcd, with the new value and, unless the key is new, the previous one. */
function serveWrites(socket: Socket, request: string): void {
  const bodyBytes = Number(/^content-length: (\d+)/im.exec(request)?.[1]);
  const node = nodeJson(bodyBytes - "value=".length);
  const prevNode = request.includes("?prevExist=false") ? "" : `,"prevNode":${node}`;
  const text = response(`{"action":"set","node":${node}${prevNode}}\n`, "keep-alive");
  const onData = durableResponder(socket, bodyBytes, Buffer.from(text, "latin1"));
  socket.on("data", onData);
  onData(Buffer.from(request, "latin1"));
}

function nodeJson(valueBytes: number): string {
  return `{"key":"/bench/0","value":"${"v".repeat(valueBytes)}","modifiedIndex":4,"createdIndex":4}`;
}

function response(body: string, connection: string): string {
  return [
    "HTTP/1.1 200 OK",
    "Content-Type: application/json",
    "X-Etcd-Cluster-Id: 7e27652122e8b2ae",
    "X-Etcd-Index: 1003",
    "X-Raft-Index: 1007",
    "X-Raft-Term: 2",
    "Date: Thu, 01 Jan 2026 00:00:00 GMT",
    `Connection: ${connection}`,
    `Content-Length: ${Buffer.byteLength(body)}`,
    "",
    body,
  ].join("\r\n");
}
