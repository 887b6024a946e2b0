// A bare node:net server that sends one constant etcd-style response. It measures the floor: the cost of
// Node, the kernel and wrk alone.
//
//   node bench/floor.ts PORT HOST
//
// Only a connection's first request is inspected, to implement the start barrier in gate.ts.

import { createServer } from "node:net";
import type { Socket } from "node:net";
import process from "node:process";

const EVENT = `{"action":"get","node":{"key":"/bench/0","value":"${"v".repeat(64)}","modifiedIndex":4,"createdIndex":4}}\n`;
const RESPONSE = Buffer.from(response(EVENT, "keep-alive"), "latin1");

let waiting: Socket[] = [];

const server = createServer({ noDelay: true }, (socket) => {
  socket.on("error", () => socket.destroy()); // wrk resets its connections at the end of a run.
  socket.once("data", (request) => handleFirstRequest(socket, request.toString("latin1")));
});

server.listen(Number(process.argv[2]), process.argv[3], () => console.error("floor is ready"));

function handleFirstRequest(socket: Socket, request: string): void {
  if (request.startsWith("GET /v2/stats/store")) {
    socket.end(response(`{"watchers":${waiting.length}}`, "close"));
    return;
  }
  if (request.startsWith("PUT ")) {
    for (const waiter of waiting) waiter.write(RESPONSE);
    waiting = [];
    socket.end(response(EVENT, "close"));
    return;
  }
  socket.on("data", () => socket.write(RESPONSE));
  if (request.includes("?wait=true")) waiting.push(socket);
  else socket.write(RESPONSE);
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
