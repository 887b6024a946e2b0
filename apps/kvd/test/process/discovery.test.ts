// Tests discovery and proxy mode, both with --proxy and as the fallback for a full cluster.

import { once } from "node:events";
import { mkdtempSync } from "node:fs";
import { mkdir, mkdtemp, readFile, rm } from "node:fs/promises";
import { get as httpGet, type IncomingMessage } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { memberId } from "@kv/server/internal/member";
import { NameServer } from "../support/name-server.ts";
import { freePorts, nextHost } from "../../../../testing/harness/addresses.ts";
import { makeCa, makeCertificate } from "../../../../testing/harness/certificates.ts";
import { get, getJson, keys, put, request } from "../../../../testing/harness/keys.ts";
import { initialCluster, Member, newMember, startSingle } from "../../../../testing/harness/member.ts";
import { addMember } from "../../../../testing/harness/members.ts";
import { isInstalled, outputOf } from "../../../../testing/harness/programs.ts";
import { ServerProcess } from "../../../../testing/harness/server-process.ts";
import { until } from "../../../../testing/harness/until.ts";

const FIXTURE = join(
  process.env["KV_FIXTURES"] ?? join(import.meta.dirname, "../../../../conformance/fixtures"),
  "disk/v238-proxy-dir/data.tar.gz",
);
const PROXY_SERVES = /etcdmain: proxy: listening for client requests on /;

let service: Member;
beforeAll(async () => {
  service = await startSingle();
});
afterAll(() => service[Symbol.asyncDispose]());

/** Creates a discovery token for `size` members and returns its URL. */
async function newToken(name: string, size: string, at: Member = service): Promise<string> {
  await put(at.clientUrl, `/discovery/${name}/_config/size`, size);
  return `${at.clientUrl}/v2/keys/discovery/${name}`;
}

/** Returns the status of a GET with the given Host header. */
async function statusFor(host: string, url: string): Promise<number | undefined> {
  const [response] = (await once(httpGet(url, { headers: { host } }), "response")) as [IncomingMessage];
  response.resume();
  return response.statusCode;
}

interface Members {
  readonly members: readonly { readonly id: string; readonly name: string }[];
}

test("three members bootstrap through discovery, and a fourth becomes a proxy that survives a member's crash", async () => {
  const token = await newToken("three", "3");
  await using stack = new AsyncDisposableStack();
  const members: Member[] = [];
  for (const name of ["a", "b", "c"]) members.push(stack.use(await newMember(name)));
  await Promise.all(members.map((member) => member.start(["--discovery", token])));
  const [first] = members;
  if (first === undefined) throw new Error("no members");

  const known = await getJson<Members>(`${first.clientUrl}/v2/members`);
  expect(new Set(known.members.map(({ id }) => id))).toStrictEqual(
    new Set(members.map(({ peerUrl }) => memberId([peerUrl], token, null))),
  );

  const proxy = stack.use(await newMember("late"));
  const running = proxy.spawn(["--discovery", token, "--proxy-refresh-interval", "1000"]);
  await running.logged(PROXY_SERVES);
  expect(running.log).toContain("N | etcdmain: discovery cluster full, falling back to proxy");
  expect(running.log).toMatch(/ I \| proxy: endpoints found \["http:.*" "http:.*" "http:.*"\]\n/);
  expect(JSON.parse(await readFile(join(proxy.dataDir, "proxy", "cluster"), "utf8"))).toStrictEqual({
    PeerURLs: members.map(({ peerUrl }) => peerUrl).toSorted(),
  });

  const { modifiedIndex } = await put(proxy.clientUrl, "/through", "proxy");
  const watched = keys("GET", proxy.clientUrl, `/through?wait=true&waitIndex=${modifiedIndex + 1}`);
  await put(first.clientUrl, "/through", "member");
  expect((await watched).body.node?.value).toBe("member");

  await first.crash();
  for (const n of [1, 2, 3, 4, 5, 6]) {
    // The proxy does not retry a write that it may have sent to the dead member, so the test retries.
    await until("a write after the loss", () => put(proxy.clientUrl, "/after", String(n)));
    expect((await get(proxy.clientUrl, "/after?quorum=true")).value).toBe(String(n));
  }

  expect(await running.kill("SIGTERM")).toStrictEqual({ code: null, signal: "SIGTERM" });
  const again = proxy.spawn(["--discovery", token]);
  await again.logged(PROXY_SERVES);
  expect(again.log).toContain("the server is already initialized as proxy before, starting as etcd proxy...");
  expect(again.log).toMatch(/ W \| etcdmain: discovery token ignored since the proxy has already been init/);
});

test("two members bootstrap from SRV records", async () => {
  using names = await NameServer.start();
  await using stack = new AsyncDisposableStack();
  const ports = await freePorts("localhost", 4);
  const members = ["s1", "s2"].map((name, n) => {
    const dir = mkdtempSync(join(tmpdir(), "kvd-srv-"));
    // Use localhost, because the members dial each other through the system resolver.
    const [client, peer] = [ports[2 * n], ports[2 * n + 1]];
    const member = stack.use(
      new Member({ name, dir, clientUrl: `http://localhost:${client}`, peerUrl: `http://localhost:${peer}` }),
    );
    member.env = {
      NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(resolverPreload(names.address))}`,
    };
    return member;
  });
  names.zone = {
    "_etcd-server._tcp.example.test": {
      srv: members.map(({ peerUrl }) => `${new URL(peerUrl).port} localhost`),
    },
    localhost: { a: ["127.0.0.1"] },
  };

  await Promise.all(members.map((member) => member.start(["--discovery-srv=example.test"])));

  const [one, two] = members;
  if (one === undefined || two === undefined) throw new Error("no members");
  await put(one.clientUrl, "/srv", "x");
  await until("the key at the other", () => get(two.clientUrl, "/srv"));
  const { members: known } = await getJson<Members>(`${two.clientUrl}/v2/members`);
  expect(known.map(({ id, name }) => `${id} ${name}`).toSorted()).toStrictEqual(
    members.map(({ peerUrl, name }) => `${memberId([peerUrl], "etcd-cluster", null)} ${name}`).toSorted(),
  );
  expect(one.process.log).toContain("got bootstrap from DNS for _etcd-server at http://localhost:");
});

test("reports the peer URL for which no SRV record exists", async () => {
  using names = await NameServer.start();
  names.zone = {
    "_etcd-server._tcp.example.test": { srv: ["2380 localhost"] },
    localhost: { a: ["127.0.0.1"] },
  };
  await using member = await newMember("forgotten");
  member.env = {
    NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(resolverPreload(names.address))}`,
  };

  const rejected = member.spawn(["--discovery-srv=example.test"]);

  expect(await rejected.exit()).toStrictEqual({ code: 1, signal: null });
  expect(rejected.log).toContain(`in SRV records [code=srv-member-missing peerUrls=${member.peerUrl}]`);
});

/** Returns the source of a preload module that directs DNS queries to `nameServer`. */
function resolverPreload(nameServer: string): string {
  return `
    import { Resolver } from "node:dns/promises";
    for (const name of ["resolveSrv", "resolve4", "resolve6"]) {
      const resolve = Resolver.prototype[name];
      Resolver.prototype[name] = function (host) {
        this.setServers(["${nameServer}"]);
        return resolve.call(this, host);
      };
    }`;
}

test("a member restarts without the discovery service", async () => {
  const token = await newToken("restart", "1");
  await using member = await newMember("only");
  await member.start(["--discovery", token]);
  await put(member.clientUrl, "/kept", "x");
  await member.crash();
  await service.process.kill("SIGKILL");

  await member.start(["--discovery", token]);

  expect((await get(member.clientUrl, "/kept")).value).toBe("x");
  expect(member.process.log).toContain(
    `W | etcdserver: discovery token ignored since a cluster has already been initialized. Valid log found at "${join(member.dataDir, "member", "wal")}"`,
  );
  await service.start(initialCluster([service]));
});

test("an unusable token logs the reason and etcd's advice, and exits with status 1", async () => {
  const full = await newToken("full", "1");
  await put(service.clientUrl, "/discovery/full/1", "other=http://127.0.0.1:1");
  const bad = await newToken("bad", "many");
  for (const [token, reason, flags] of [
    [full, "discovery: cluster is full", ["--discovery-fallback", "exit"]],
    [bad, "discovery: size key is bad", []],
    [`${service.clientUrl}/version`, "discovery: bad discovery endpoint", []],
    [`${service.clientUrl}/v2/keys/none`, "100: Key not found (/none) [", []],
  ] as const) {
    await using member = await newMember("m");
    const process = member.spawn(["--discovery", token, ...flags]);

    expect(await process.exit()).toStrictEqual({ code: 1, signal: null });
    expect(process.log).toContain(` E | etcdmain: failed to join discovery cluster (${reason}`);
    expect(process.log).toContain(
      ` I | etcdmain: discovery token ${token} was used, but failed to bootstrap the cluster.\n`,
    );
    expect(process.log).toContain(
      " I | etcdmain: please generate a new discovery token and try to bootstrap again.\n",
    );
  }
});

test("a member without data reports that it is already registered", async () => {
  const token = await newToken("lost", "2");
  await using member = await newMember("m1");
  await member.spawn(["--discovery", token]).logged(/waiting for 1 more/);
  expect(await member.process.kill("SIGTERM")).toStrictEqual({ code: null, signal: "SIGTERM" });

  const again = member.spawn(["--discovery", token]);

  expect(await again.exit()).toStrictEqual({ code: 1, signal: null });
  expect(again.log).toContain(
    ` E | etcdmain: member "m1" has previously registered with discovery service token (${token}). [code=discovery-duplicate-id]\n`,
  );
  // The test's peer URLs are loopback addresses, which would be the same on every machine.
  expect(again.log).toMatch(/ W \| etcdmain: .*code=discovery-local-peer-urls/);
});

test.skipIf(!isInstalled("etcd", ["--version"]))("uses etcd as the discovery service", async () => {
  await using etcd = await newMember("service", ["etcd", "--enable-v2=true"]);
  await etcd.spawn(initialCluster([etcd])).logged(/ready to serve client requests/);
  const token = await newToken("foreign", "2", etcd);
  await using a = await newMember("a");
  await using b = await newMember("b");

  await Promise.all([a, b].map((member) => member.start(["--discovery", token])));

  const { members } = await getJson<Members>(`${a.clientUrl}/v2/members`);
  expect(new Set(members.map(({ name }) => name))).toStrictEqual(new Set(["a", "b"]));
});

test("a proxy discovers an added member and fails over to it", async () => {
  await using first = await startSingle();
  await using second = await newMember("second");
  await using proxy = await newMember("p");
  const flags = ["--proxy=on", "--proxy-refresh-interval=300", "--proxy-failure-wait=60000"];
  await proxy.spawn([...initialCluster([first]), ...flags]).logged(PROXY_SERVES);
  const endpoints = async (): Promise<readonly string[]> =>
    (await getJson<{ endpoints: readonly string[] }>(`${proxy.clientUrl}/v2/config/local/proxy`)).endpoints;
  expect(await endpoints()).toStrictEqual([first.clientUrl]);

  await addMember(proxy.clientUrl, second.peerUrl);
  await second.start([...initialCluster([first, second]), "--initial-cluster-state=existing"]);
  await until("both endpoints", async () => ((await endpoints()).length === 2 ? true : null));
  await put(proxy.clientUrl, "/kept", "x");
  await until("the key at the second", () => get(second.clientUrl, "/kept"));
  await first.crash();

  for (let n = 0; n < 4; n++) expect((await get(proxy.clientUrl, "/kept")).value).toBe("x");
});

test("a proxy excludes a member that restarts as a separate cluster", async () => {
  await using a = await newMember("a");
  await using b = await newMember("b");
  await using c = await newMember("c");
  await using proxy = await newMember("p");
  const all = initialCluster([a, b, c]);
  await Promise.all([a, b, c].map((member) => member.start(all)));
  const running = proxy.spawn([...all, "--proxy=on", "--proxy-refresh-interval=300"]);
  await running.logged(PROXY_SERVES);
  await until("a write", () => put(proxy.clientUrl, "/kept", "x"));
  const [first = a] = [a, b, c].toSorted((x, y) => (x.peerUrl < y.peerUrl ? -1 : 1));

  await first.crash();
  await rm(first.dataDir, { recursive: true });
  await first.start(initialCluster([first]));
  await running.logged(/code=proxy-foreign-member/);

  const { endpoints } = await getJson<{ endpoints: string[] }>(`${proxy.clientUrl}/v2/config/local/proxy`);
  const others = [a, b, c].filter((member) => member !== first).map(({ clientUrl }) => clientUrl);
  expect(endpoints.toSorted()).toStrictEqual(others.toSorted());
  expect((await until("a leader", () => get(proxy.clientUrl, "/kept?quorum=true"))).value).toBe("x");
});

test("a proxy warns if --initial-cluster differs from its saved cluster, and keeps the saved one", async () => {
  await using member = await startSingle();
  await using proxy = await newMember("p");
  await proxy.spawn([...initialCluster([member]), "--proxy=on"]).logged(PROXY_SERVES);
  await proxy.process.kill("SIGTERM");

  const same = proxy.spawn([...initialCluster([member]), "--proxy=on"]);
  await same.logged(PROXY_SERVES);
  await same.kill("SIGTERM");
  const changed = proxy.spawn([`--initial-cluster=x=http://${nextHost()}:2380`, "--proxy=on"]);
  await changed.logged(PROXY_SERVES);

  const line = / W \| etcdmain: .*code=proxy-initial-cluster-differs/;
  expect(same.log).not.toMatch(line);
  expect(changed.log).toMatch(line);
  expect((await put(proxy.clientUrl, "/a", "b")).value).toBe("b");
});

test("a proxy with a saved cluster starts despite an invalid --initial-cluster and unreachable members", async () => {
  await using member = await startSingle();
  await using proxy = await newMember("p");
  await proxy.spawn([...initialCluster([member]), "--proxy=on"]).logged(PROXY_SERVES);
  await proxy.process.kill("SIGTERM");
  await member.process.kill("SIGTERM");

  const again = proxy.spawn([`--initial-cluster=${member.peerUrl}`, "--proxy=on"]);

  await again.logged(PROXY_SERVES);
  expect(again.log).toMatch(/ W \| proxy: .*code=proxy-peer-flags-unusable .*is not of the form name=URL/);
});

test("a read-only proxy forwards only reads", async () => {
  await using proxy = await newMember("p");
  await put(service.clientUrl, "/read", "me");

  await proxy.spawn([...initialCluster([service]), "--proxy", "readonly"]).logged(PROXY_SERVES);

  expect((await get(proxy.clientUrl, "/read")).value).toBe("me");
  expect((await request("PUT", `${proxy.clientUrl}/v2/keys/read`, { form: { value: "x" } })).status).toBe(
    501,
  );
  expect(await getJson(`${proxy.clientUrl}/v2/config/local/proxy`)).toStrictEqual({
    endpoints: [service.clientUrl],
  });
});

test.skipIf(!isInstalled("openssl", ["version"]))(
  "a proxy forwards plain http requests to a cluster that requires mTLS",
  async () => {
    const dir = await mkdtemp(join(tmpdir(), "kvd-proxy-tls-"));
    const host = nextHost();
    const [client, peer] = await freePorts(host, 2);
    const ca = makeCa(dir, "ca");
    const { cert, key } = makeCertificate(dir, "both", { ca, host });
    await using member = new Member({
      name: "secure",
      dir,
      clientUrl: `https://${host}:${client}`,
      peerUrl: `https://${host}:${peer}`,
    });
    const mtlsFlags = (kind: string) => [
      `--${kind}cert-file=${cert}`,
      `--${kind}key-file=${key}`,
      `--${kind}client-cert-auth`,
      `--${kind}trusted-ca-file=${ca.cert}`,
    ];
    await member.start([...initialCluster([member]), ...mtlsFlags(""), ...mtlsFlags("peer-")]);
    await using proxy = await newMember("p");

    await proxy
      .spawn([...initialCluster([member]), "--proxy", "on", ...mtlsFlags("peer-")])
      .logged(PROXY_SERVES);

    await put(proxy.clientUrl, "/secure", "x");
    expect((await get(proxy.clientUrl, "/secure")).value).toBe("x");
    // Local clients use a Host name that is not in the certificate.
    expect(await statusFor("localhost", `${proxy.clientUrl}/v2/keys/secure`)).toBe(200);
    expect((await get(proxy.clientUrl, "/secure")).value).toBe("x");
  },
);

test("v238-proxy-dir: starts as a proxy on the directory of an etcd proxy", async () => {
  const dir = await mkdtemp(join(tmpdir(), "kvd-proxy-"));
  await outputOf("tar", ["-xzf", FIXTURE, "-C", dir]);
  await mkdir(join(dir, "data"), { recursive: true });
  const host = nextHost();
  const [port] = await freePorts(host, 1);
  const url = `http://${host}:${port}`;
  await using proxy = new ServerProcess([
    "--data-dir",
    join(dir, "data"),
    "--listen-client-urls",
    url,
    "--advertise-client-urls",
    url,
  ]);

  await proxy.logged(PROXY_SERVES);

  expect(proxy.log).toContain(
    " N | etcdmain: the server is already initialized as proxy before, starting as etcd proxy...\n",
  );
  expect(proxy.log).toContain(
    ` I | etcdmain: proxy: using peer urls [http://127.0.0.1:22711 http://127.0.0.1:22721] from cluster file "${join(dir, "data", "proxy", "cluster")}"\n`,
  );
  const response = await request("GET", `${url}/v2/keys/a`);
  expect(response.status).toBe(503);
  expect(await response.text()).toBe('{"message":"proxy: zero endpoints currently available"}');
  expect(await proxy.kill("SIGINT")).toStrictEqual({ code: null, signal: "SIGINT" });
  await rm(dir, { recursive: true, force: true });
});
