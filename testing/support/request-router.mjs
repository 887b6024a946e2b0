// An HTTP proxy that asks the test where to send each request.

import { once } from "node:events";
import { createServer, request as send } from "node:http";
import { pipeline } from "node:stream";
import { buffer } from "node:stream/consumers";

export async function startRouter(route) {
  const failures = [];
  const forward = async (request, response) => {
    const { method, headers } = request;
    const body = await buffer(request).catch(() => null);
    if (body === null) return; // the client has disconnected
    const url = new URL(request.url, "http://router");
    const target = await route({ method, url, body: body.toString() });
    if (target === null) {
      response.writeHead(404).end("404 page not found\n");
      return;
    }
    const upstream = send(target, { method, headers, path: request.url, agent: false }, (reply) => {
      response.writeHead(reply.statusCode, reply.headers).flushHeaders();
      // A failure destroys both streams, which the client sees as a reset.
      pipeline(reply, response, () => {});
    });
    upstream.on("error", () => response.destroy()).end(body);
    response.on("close", () => upstream.destroy());
  };
  const server = createServer((request, response) => {
    forward(request, response).catch((error) => {
      failures.push(error);
      response.destroy();
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    url: `http://127.0.0.1:${server.address().port}`,
    async [Symbol.asyncDispose]() {
      server.closeAllConnections();
      await server[Symbol.asyncDispose]();
      if (failures.length > 0) throw failures[0];
    },
  };
}
