// Tests which TLS clients get HTTP/2, and that load balancers and kv's own clients work with a member that prefers it.

import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { connect } from "node:http2";
import { join } from "node:path";
import process from "node:process";
import { text } from "node:stream/consumers";
import { connect as connectTls } from "node:tls";
import { Client } from "@kv/client";
import { expect, onTestFinished, test } from "vitest";
import { freePorts, nextHost } from "../../../../testing/harness/addresses.ts";
import { makeCa, makeCertificate } from "../../../../testing/harness/certificates.ts";
import { kvctl } from "../../../../testing/harness/kvctl.ts";
import { initialCluster, newMember } from "../../../../testing/harness/member.ts";
import { isInstalled } from "../../../../testing/harness/programs.ts";
import { ServerProcess } from "../../../../testing/harness/server-process.ts";
import { startWithTls } from "../../../../testing/harness/tls-member.ts";
import { until } from "../../../../testing/harness/until.ts";

process.env["PATH"] += ":/usr/sbin";

const hasOpenssl = isInstalled("openssl", ["version"]);
const SLOW = { timeoutMs: 60_000 };
const FORM = { "content-type": "application/x-www-form-urlencoded" };

/** A PutRequest for the key `/a` and the value `b`, with gRPC's prefix. */
const PUT = "\0\0\0\0\x07\x0a\x02/a\x12\x01b";

/** Returns the protocol that a client gets if it offers both. */
async function negotiate(url: string, ca: string): Promise<unknown> {
  const { hostname: host, port } = new URL(url);
  const socket = connectTls({
    host,
    port: Number(port),
    ca: readFileSync(ca),
    ALPNProtocols: ["h2", "http/1.1"],
  });
  await once(socket, "secureConnect");
  const protocol = socket.alpnProtocol;
  socket.destroy();
  return protocol;
}

/** Sends a request on a new HTTP/2 connection. Resolves at the response's headers; trailers are added to them. */
async function send(url: string, line: string, headers: object = {}, body?: string) {
  const [method, path] = line.split(" ");
  const session = connect(url, { rejectUnauthorized: false }).on("error", () => undefined);
  onTestFinished(() => session.destroy());
  const stream = session.request({ ":method": method, ":path": path, ...headers });
  // An unread response keeps its stream open, and stopping the server can reset it. `once` and `text` still reject.
  stream.on("error", () => undefined);
  if (body !== undefined) stream.end(body);
  const fields: Record<string, unknown> = {};
  stream.on("trailers", (trailers) => Object.assign(fields, trailers));
  Object.assign(fields, (await once(stream, "response"))[0]);
  return { fields, text: () => text(stream) };
}

async function expectPlainRoutes(url: string): Promise<void> {
  const value = "x".repeat(1_000_000);
  const read = async (...request: [string, object?, string?]) => (await send(url, ...request)).text();
  expect(await read("GET /health")).toContain('"health":"true"');
  expect(await read("POST /v3/kv/put", {}, '{"key":"L2M=","value":"ZA=="}')).toContain("revision");
  expect(await read("GET /kv/raw/c")).toBe("d");
  const watch = await send(url, "GET /v2/keys/large?wait=true");
  await read("PUT /v2/keys/large", FORM, `value=${value}`);
  expect(JSON.parse(await watch.text()).node.value).toHaveLength(value.length);
  expect((await send(url, `GET /v2/keys/c?unused=${"x".repeat(10_000)}`)).fields[":status"]).toBe(200);
}

test.runIf(hasOpenssl)(
  "a member without --replace-etcd3 prefers HTTP/1.1, and also serves HTTP/2",
  async () => {
    await using member = await newMember("a");
    const { url, ca } = await startWithTls(member, ["--feature-level=3"]);

    await until(
      "the v3 API",
      async () =>
        (await send(url, "POST /v3/kv/range", {}, '{"key":"eA=="}')).fields[":status"] === 200 || null,
      SLOW,
    );

    expect(await negotiate(url, ca)).toBe("http/1.1");
    expect(await (await send(url, "GET /metrics")).text()).toContain("etcd_server_has_leader 1");
  },
);

test.runIf(hasOpenssl)("a member with --replace-etcd3 prefers HTTP/1.1 until it is ready", async () => {
  await using member = await newMember("a");
  await using absent = await newMember("b");
  const url = member.clientUrl.replace("http:", "https:");
  const ca = makeCa(member.dir, "ca");
  const { cert, key } = makeCertificate(member.dir, "a", { ca, host: new URL(url).hostname });
  const flags = [...initialCluster([member, absent]), "--replace-etcd3"];

  await member
    .spawn([...flags, `--listen-client-urls=${url}`, `--cert-file=${cert}`, `--key-file=${key}`])
    .logged(/listening for client requests/);

  expect(await negotiate(url, ca.cert)).toBe("http/1.1");
  absent.spawn(flags);
  await until("HTTP/2", async () => (await negotiate(url, ca.cert)) === "h2" || null, SLOW);
});

/** Starts a member that prefers HTTP/2, and waits for its v3 API. */
async function startPreferring() {
  const member = await newMember("a");
  onTestFinished(() => member[Symbol.asyncDispose]());
  const { url, ca } = await startWithTls(member, ["--replace-etcd3"]);
  await until("HTTP/2", async () => (await negotiate(url, ca)) === "h2" || null, SLOW);
  await until(
    "the v3 API",
    async () =>
      (await send(url, "POST /v3/kv/range", {}, '{"key":"eA=="}')).fields[":status"] === 200 || null,
    SLOW,
  );
  return { member, url, ca };
}

test.runIf(hasOpenssl)("kvctl, @kv/client and a proxy work with a member that prefers HTTP/2", async () => {
  const { member, url, ca } = await startPreferring();
  await using client = new Client({ endpoints: [url], tls: { ca: readFileSync(ca, "utf8") } });
  await using proxy = await newMember("proxy");
  proxy.spawn([...initialCluster([member]), "--proxy=on", `--peer-trusted-ca-file=${ca}`]);

  await kvctl([{ clientUrl: url }], "--ca-file", ca, "set", "/a", "b");

  expect((await client.keys.get("/a")).node.value).toBe("b");
  await until("the proxy", async () => (await fetch(`${proxy.clientUrl}/v2/keys/a`)).ok || null, SLOW);
  await expectPlainRoutes(proxy.clientUrl);
});

/** Where a load balancer listens and keeps its files, and the member that it forwards to. */
interface Setup {
  readonly address: string;
  readonly dir: string;
  readonly url: string;
  readonly ca: string;
}

function startHaproxy({ address, dir, url, ca }: Setup): ServerProcess {
  const pem = ["server.crt", "server.key"].map((name) => readFileSync(join(dir, name), "utf8"));
  writeFileSync(join(dir, "front.pem"), pem.join(""));
  const lines = [
    "global",
    "maxconn 50",
    "listen kv",
    "mode http",
    `bind ${address} ssl crt ${join(dir, "front.pem")} alpn h2,http/1.1`,
    `server a ${new URL(url).host} ssl ca-file ${ca} alpn h2,http/1.1`,
  ];
  writeFileSync(join(dir, "haproxy.cfg"), `${lines.join("\n")}\n`);
  return new ServerProcess(["-db", "-f", join(dir, "haproxy.cfg")], { command: ["haproxy"] });
}

function startTraefik({ address, dir, url, ca }: Setup): ServerProcess {
  const http = {
    routers: { kv: { rule: "PathPrefix(`/`)", service: "kv", tls: {} } },
    services: { kv: { loadBalancer: { servers: [{ url }] } } },
  };
  writeFileSync(join(dir, "routes.yml"), JSON.stringify({ http }));
  const flags = [
    `--entrypoints.kv.address=${address}`,
    `--providers.file.filename=${join(dir, "routes.yml")}`,
    `--serverstransport.rootcas=${ca}`,
    "--global.checknewversion=false",
  ];
  return new ServerProcess(flags, { command: ["traefik"] });
}

test.runIf(hasOpenssl && isInstalled("haproxy", ["-v"]))(
  "large requests and responses on one connection of HAProxy do not deadlock",
  async () => {
    const { member, url, ca } = await startPreferring();
    const host = nextHost();
    const address = `${host}:${(await freePorts(host, 1))[0]}`;
    const front = `https://${address}`;
    await using _ = startHaproxy({ address, dir: member.dir, url, ca });
    await until(
      "HAProxy",
      async () => (await send(front, "GET /version")).fields[":status"] === 200 || null,
      SLOW,
    );
    const session = connect(front, { rejectUnauthorized: false, maxSessionMemory: 100 }).on(
      "error",
      () => undefined,
    );
    onTestFinished(() => session.destroy());
    const form = `value=${"x".repeat(1_000_000)}`;
    const put = async () => {
      const stream = session.request({ ":method": "PUT", ":path": "/v2/keys/large", ...FORM });
      return JSON.parse(await text(stream.end(form))).node.value.length;
    };
    await put();

    // Each response contains the value, and arrives while other requests are being sent.
    const lengths = await Promise.all(Array.from({ length: 8 }, async () => [await put(), await put()]));

    expect(new Set(lengths.flat())).toEqual(new Set([1_000_000]));
  },
);

for (const [name, start, isPresent] of [
  ["HAProxy", startHaproxy, isInstalled("haproxy", ["-v"])],
  ["Traefik", startTraefik, isInstalled("traefik", ["version"])],
] as const)
  test.runIf(hasOpenssl && isPresent)(
    `one TLS backend of ${name} carries gRPC, /health and JSON`,
    async () => {
      const { member, url, ca } = await startPreferring();
      const host = nextHost();
      const address = `${host}:${(await freePorts(host, 1))[0]}`;
      const front = `https://${address}`;
      await using _ = start({ address, dir: member.dir, url, ca });
      await until(
        name,
        async () => (await send(front, "GET /version")).fields[":status"] === 200 || null,
        SLOW,
      );

      const put = await send(
        front,
        "POST /etcdserverpb.KV/Put",
        { "content-type": "application/grpc", te: "trailers" },
        PUT,
      );
      await put.text();

      expect(put.fields["grpc-status"]).toBe("0");
      await expectPlainRoutes(front);
    },
  );
