import { Readable } from "node:stream";
import { expect, test } from "vitest";
import { Client } from "./client.ts";
import { register } from "./recipes/register.ts";
import { instantClock } from "../test/support/scripted-server.ts";
import type { Transport, TransportRequest } from "./transport/transport.ts";

const expired = Object.assign(new Error("certificate has expired"), { code: "CERT_HAS_EXPIRED" });

/** Returns a transport that serves any key, but fails with a TLS error for the selected request numbers. */
function serverWith(
  isRefused: (request: number) => boolean,
  rejection: Error = expired,
): Transport & { readonly sent: TransportRequest[] } {
  const sent: TransportRequest[] = [];
  return {
    sent,
    async send(request) {
      sent.push(request);
      if (isRefused(sent.length)) throw rejection;
      const node = { key: "/a", value: "1", modifiedIndex: sent.length, createdIndex: 1 };
      const body = Buffer.from(JSON.stringify({ action: "set", node }));
      const header = (name: string): string | null => (name === "x-etcd-index" ? String(sent.length) : null);
      return {
        status: 200,
        header,
        body: (async function* () {
          yield body;
        })(),
      };
    },
    close: async () => {},
  };
}

function clientOf(transport: Transport): Client {
  return new Client({
    endpoints: ["https://a:1"],
    transport,
    clock: instantClock(60_000),
    timeoutMs: 60_000,
  });
}

test("fails immediately if the server certificate is invalid on first contact", async () => {
  const transport = serverWith(() => true);
  await using client = clientOf(transport);

  await expect(client.watch("/a", { from: 1 }).next()).rejects.toMatchObject({ code: "E_TLS" });
  await expect(register(client, "/a", "1", { ttl: 60 })).rejects.toMatchObject({ code: "E_TLS" });

  expect(transport.sent).toHaveLength(2);
});

const replaced = Object.assign(new Error("SSL routines:ssl3_read_bytes:tlsv1 alert internal error:"), {
  code: "ERR_SSL_TLSV1_ALERT_INTERNAL_ERROR",
});

test.each([
  ["expires and is renewed", expired],
  ["cannot be read while it is replaced", replaced],
  ["is a proxy's fallback", Object.assign(new Error("refused"), { code: "DEPTH_ZERO_SELF_SIGNED_CERT" })],
  ["changes its client CA", Object.assign(new Error("refused"), { code: "ERR_SSL_TLSV1_ALERT_UNKNOWN_CA" })],
])("keeps a watch running while the server certificate %s", async (_what, rejection) => {
  await using client = clientOf(serverWith((request) => request > 1 && request < 20, rejection));
  const events = client.watch("/a");

  const indexes = [await events.next(), await events.next()].map(({ value }) => value?.type);

  expect(indexes).toEqual(["event", "event"]);
});

test("fails a running watch if the client certificate has expired", async () => {
  const rejection = Object.assign(new Error("refused"), { code: "ERR_SSL_SSLV3_ALERT_CERTIFICATE_EXPIRED" });
  await using client = clientOf(serverWith((request) => request > 1, rejection));
  const events = client.watch("/a", { from: 1 });
  await events.next();

  await expect(events.next()).rejects.toMatchObject({ code: "E_TLS" });
});

test("fails immediately if an advertised URL is not in the certificate's SANs", async () => {
  const wrongName = Object.assign(new Error("altnames"), { code: "ERR_TLS_CERT_ALTNAME_INVALID" });
  const advertised = "https://10.0.0.1:2379";
  const member = { id: "1", name: "a", peerURLs: [], clientURLs: [advertised] };
  await using client = clientOf({
    async send({ endpoint }) {
      if (endpoint === advertised) throw wrongName;
      const body = Buffer.from(JSON.stringify({ members: [member] }));
      return { status: 200, header: () => null, body: Readable.from([body]) };
    },
    close: async () => {},
  });
  await client.sync();

  await expect(client.watch("/a", { from: 1 }).next()).rejects.toMatchObject({ code: "E_TLS" });
});

test.each([
  ["alongside https", ["http://a:1", "https://a:2"], ["https://a:2"]],
  ["alone, behind a proxy that speaks TLS", ["http://a:1"], ["https://given:1"]],
])("does not send credentials to an http URL that is advertised %s", async (_what, clientURLs, endpoints) => {
  const member = { id: "1", name: "a", peerURLs: [], clientURLs };
  await using client = new Client({
    endpoints: ["https://given:1"],
    credentials: { username: "ann", password: "battery-staple" },
    transport: {
      async send() {
        const body = Buffer.from(JSON.stringify({ members: [member] }));
        return { status: 200, header: () => null, body: Readable.from([body]) };
      },
      close: async () => {},
    },
  });

  expect(await client.sync()).toEqual(endpoints);
});

test("keeps a watch running while the http endpoint is down and the https endpoint has an unknown CA", async () => {
  const unknown = Object.assign(new Error("refused"), { code: "SELF_SIGNED_CERT_IN_CHAIN" });
  const away = Object.assign(new Error("refused"), { code: "ECONNREFUSED", syscall: "connect" });
  const http = serverWith((request) => request > 1 && request < 5, away);
  await using client = new Client({
    endpoints: ["http://a:1", "https://a:2"],
    endpointOrder: "given",
    transport: {
      async send(request) {
        if (request.endpoint === "https://a:2") throw unknown;
        return http.send(request);
      },
      close: async () => {},
    },
    clock: instantClock(60_000),
    timeoutMs: 60_000,
  });
  const events = client.watch("/a");

  const types = [await events.next(), await events.next()].map(({ value }) => value?.type);

  expect(types).toEqual(["event", "event"]);
});

test("keeps a registration while the server certificate is briefly expired", async () => {
  await using client = clientOf(serverWith((request) => request > 2 && request < 20));

  await using registration = await register(client, "/a", "1", { ttl: 60 });
  await client.watch("/a").next();

  expect(registration.signal.aborted).toBe(false);
});
