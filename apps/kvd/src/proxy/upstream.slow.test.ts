import { once } from "node:events";
import { createServer } from "node:net";
import type { AddressInfo } from "node:net";
import type { HttpRequest } from "@kv/rafthttp/http";
import { expect, test } from "vitest";
import { Upstream } from "./upstream.ts";

function requestOf(method: string): HttpRequest {
  const { signal } = new AbortController();
  const remote = { address: "127.0.0.1" };
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- partial fake
  return { method, rawPath: "/", query: "", headers: [], remote, signal } as unknown as HttpRequest;
}

test("reports a write to a gRPC-only port as not sent", async () => {
  const settings = Buffer.from("000006040000000000000500004000", "hex");
  const server = createServer((socket) => void socket.end(settings)).listen(0, "127.0.0.1");
  await once(server, "listening");
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- it listens on a port
  const { port } = server.address() as AddressInfo;
  const upstream = new Upstream({ dialMs: 1_000, writeMs: 1_000, readMs: 1_000 }, null);

  const sent = upstream.send(`http://127.0.0.1:${port}`, requestOf("PUT"), Buffer.from("value=1"));

  await expect(sent).rejects.toMatchObject({ mayHaveBeenSent: false, fields: { code: "etcd-grpc-only" } });
  await upstream.close();
  server.close();
});

test("allows a TLS handshake to take longer than the dial timeout", async () => {
  // The kernel accepts the connection immediately. A plaintext reply avoids the need for a certificate.
  const server = createServer((socket) => void setTimeout(() => socket.end("at last\r\n"), 2_000));
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- it listens on a port
  const { port } = server.address() as AddressInfo;
  const upstream = new Upstream({ dialMs: 100, writeMs: 1_000, readMs: 1_000 }, null);

  const sent = upstream.send(`https://127.0.0.1:${port}`, requestOf("GET"), Buffer.alloc(0));

  await expect(sent).rejects.toThrow("does not speak TLS");
  await upstream.close();
  server.close();
});
