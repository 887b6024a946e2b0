// Tests IPv6 SANs on Node.js versions that verify an IPv6 address as a host name, such as 22.23.1 and
// 24.18.0.

import { once } from "node:events";
import { existsSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import { connect } from "node:net";
import { join } from "node:path";
import process from "node:process";
import { pipeline } from "node:stream";
import { expect, onTestFinished, test } from "vitest";
import { freePorts, nextHost } from "../../../../testing/harness/addresses.ts";
import { makeCa, makeCertificate } from "../../../../testing/harness/certificates.ts";
import { TestGateway } from "../../../../testing/harness/gateway.ts";
import { put } from "../../../../testing/harness/keys.ts";
import { TIMEOUT_FLAGS } from "../../../../testing/harness/kvctl.ts";
import { IS_PUBLISHED, initialCluster, newMember } from "../../../../testing/harness/member.ts";
import type { Member } from "../../../../testing/harness/member.ts";
import { hasEtcd, KVCTL, autoDispose } from "../../../../testing/harness/migration.ts";
import { isInstalled, outputOf } from "../../../../testing/harness/programs.ts";

const SIMULATE_NODE_BUG = `
const tls = require("node:tls");
const check = tls.checkServerIdentity;
tls.checkServerIdentity = (host, certificate) => check(host.includes(":") ? "a.name" : host, certificate);
require("node:module").syncBuiltinESMExports();
`;

const CLIENT = `
import { readFileSync } from "node:fs";
import { Client } from ${JSON.stringify(join(import.meta.dirname, "../../../../packages/client/dist/index.js"))};
const [url, ca] = process.argv.slice(1);
const client = new Client({ endpoints: [url], tls: { ca: readFileSync(ca) }, timeoutMs: 60_000 });
console.log((await client.keys.get("/a", { quorum: true })).node.value);
await client.close();
`;

const canRun = isInstalled("openssl", ["version"]) && existsSync("/proc/net/if_inet6");

/** Converts a URL to https with an IPv4-mapped IPv6 host, because concurrent tests cannot share `::1`. */
function secure(url: string): string {
  const { hostname, port } = new URL(url);
  return new URL(`https://[::ffff:${hostname}]:${port}`).origin;
}

async function prepare({ dir }: Member) {
  const ca = makeCa(dir, "ca");
  const preload = join(dir, "preload.cjs");
  await writeFile(preload, SIMULATE_NODE_BUG);
  const filesOf = ({ name, clientUrl }: Member) =>
    makeCertificate(dir, name, { ca, host: `::ffff:${new URL(clientUrl).hostname}` });
  return { ca: ca.cert, env: { NODE_OPTIONS: `--require ${preload}` }, filesOf };
}

test.runIf(canRun)(
  "members, kvctl and the client accept a matching IPv6 SAN and reject others",
  { timeout: 120_000 },
  async () => {
    const [a, b, other] = [
      autoDispose(await newMember("a")),
      autoDispose(await newMember("b")),
      autoDispose(await newMember("other")),
    ];
    const { ca, env, filesOf } = await prepare(a);
    const start = async (member: Member, peers: readonly Member[], { cert, key } = filesOf(member)) => {
      const flags = {
        "--listen-client-urls": secure(member.clientUrl),
        "--advertise-client-urls": secure(member.clientUrl),
        "--listen-peer-urls": secure(member.peerUrl),
        "--initial-advertise-peer-urls": secure(member.peerUrl),
        "--initial-cluster": peers.map(({ name, peerUrl }) => `${name}=${secure(peerUrl)}`).join(","),
        "--cert-file": cert,
        "--key-file": key,
        "--peer-cert-file": cert,
        "--peer-key-file": key,
        "--peer-trusted-ca-file": ca,
      };
      member.env = env;
      await member
        .spawn([...Object.entries(flags).flat(), "--peer-client-cert-auth=false"])
        .logged(IS_PUBLISHED);
    };
    const ofA = filesOf(a);
    await Promise.all([start(a, [a, b], ofA), start(b, [a, b]), start(other, [other], ofA)]);
    const kvctl = ({ clientUrl }: Member) =>
      outputOf(
        process.execPath,
        [KVCTL, ...TIMEOUT_FLAGS, "--ca-file", ca, "--endpoints", secure(clientUrl), "set", "/a", "1"],
        env,
      );
    const client = ({ clientUrl }: Member) =>
      outputOf(process.execPath, ["--input-type=module", "-e", CLIENT, secure(clientUrl), ca], env);

    expect([await kvctl(a), await client(b)]).toStrictEqual(["1\n", "1\n"]);
    await expect(kvctl(other)).rejects.toThrow("is not cert's CN");
    await expect(client(other)).rejects.toThrow("is not cert's CN");
  },
);

test.runIf(canRun && hasEtcd)("a gateway accepts a matching IPv6 SAN", { timeout: 120_000 }, async () => {
  const etcd = autoDispose(await newMember("etcd", ["etcd"]));
  const { ca, env, filesOf } = await prepare(etcd);
  const { cert, key } = filesOf(etcd);
  const url = etcd.clientUrl.replace("http:", "https:");
  const urls = ["--listen-client-urls", url, "--advertise-client-urls", url];
  await etcd.start([...initialCluster([etcd]), ...urls, "--cert-file", cert, "--key-file", key]);
  const gateway = autoDispose(await TestGateway.at([secure(url)], ["--gateway-trusted-ca-file", ca]));

  await gateway.spawn(env).logged(/serving the v3 keys of etcd/);

  expect((await put(gateway.clientUrl, "/a", "1")).value).toBe("1");
});

/** Starts an HTTP proxy that tunnels every CONNECT to the member, and returns its URL. */
async function proxyTo({ clientUrl }: Member): Promise<string> {
  const { hostname, port } = new URL(clientUrl);
  const host = nextHost();
  const [own] = await freePorts(host, 1);
  const proxy = createServer().on("connect", (_, socket) => {
    const onward = connect(Number(port), hostname);
    socket.write("HTTP/1.1 200 OK\r\n\r\n");
    pipeline(socket, onward, socket, () => onward.destroy());
  });
  onTestFinished(() => void proxy.close());
  await once(proxy.listen(own, host), "listening");
  return `http://${host}:${own}`;
}

test.runIf(canRun)(
  "discovery through an HTTP proxy accepts a matching IPv6 SAN",
  { timeout: 120_000 },
  async () => {
    const [service, member] = [
      autoDispose(await newMember("service")),
      autoDispose(await newMember("member")),
    ];
    const { ca, env, filesOf } = await prepare(service);
    const { cert, key } = filesOf(service);
    await service.start(initialCluster([service]));
    await put(service.clientUrl, "/token/_config/size", "1");
    await service.process.kill("SIGTERM");
    const url = secure(service.clientUrl);
    await service.start([
      "--listen-client-urls",
      url,
      "--advertise-client-urls",
      url,
      "--cert-file",
      cert,
      "--key-file",
      key,
    ]);
    member.env = { ...env, NODE_EXTRA_CA_CERTS: ca };

    await member.start(["--discovery", `${url}/v2/keys/token`, "--discovery-proxy", await proxyTo(service)]);

    expect((await put(member.clientUrl, "/a", "1")).value).toBe("1");
  },
);
