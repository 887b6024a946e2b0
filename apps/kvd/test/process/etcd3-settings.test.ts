// Starts kvd with --replace-etcd3 and the kinds of settings that common installers of etcd 3 write.

import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { connect } from "node:http2";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createServer, type ConnectionOptions, type TLSSocket } from "node:tls";
import { Agent, request } from "undici";
import { describe, expect, onTestFinished, test } from "vitest";
import { freePorts, nextHost } from "../../../../testing/harness/addresses.ts";
import { makeCa, makeCertificate } from "../../../../testing/harness/certificates.ts";
import { isInstalled } from "../../../../testing/harness/programs.ts";
import { ServerProcess } from "../../../../testing/harness/server-process.ts";

const HEALTHY = '200 {"health":"true","reason":""}';
const POLL = { timeout: 30_000 };
const MTLS = "client-cert-auth=true peer-client-cert-auth=true";
const SUITES = "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384";

type Source = "flags" | "variables" | "file";

/** The name, the source of the settings, the scheme, and the settings other than addresses and paths. */
const SETUPS: readonly (readonly [string, Source, string, string])[] = [
  [
    "kubeadm",
    "flags",
    "https",
    `${MTLS} feature-gates=InitialCorruptCheck=true watch-progress-notify-interval=5s`,
  ],
  [
    "kubespray",
    "variables",
    "https",
    `${MTLS} metrics=basic proxy=off log-level=info max-wals=5 cipher-suites=${SUITES}
    experimental-initial-corrupt-check=True experimental-enable-distributed-tracing=true`,
  ],
  [
    "autobase",
    "variables",
    "https",
    `client-cert-auth=false peer-client-cert-auth=false tls-min-version=TLS1.2
    initial-election-tick-advance=false auto-compaction-retention=1`,
  ],
  [
    "Pigsty",
    "file",
    "https",
    `quota-backend-bytes=17179869184 auto-compaction-retention=24h logger=zap log-format=json
    log-outputs=[etcd.log] enable-log-rotation=true log-rotation-config-json='{"maxage":7}'`,
  ],
  ["Bitnami", "variables", "http", "auth-token=jwt,priv-key=jwt.pem,ttl=10m auto-tls=false root-password=x"],
  ["APISIX", "variables", "http", "enable-v2=true"],
  [
    "Milvus",
    "variables",
    "http",
    "auto-compaction-mode=revision quota-backend-bytes=4294967296 snapshot-count=50000",
  ],
  ["Debian", "variables", "http", ""],
  [
    "etcd's sample",
    "file",
    "http",
    `wal-dir= discovery= initial-cluster= enable-pprof=true strict-reconfig-check=false proxy='off'
    self-signed-cert-validity=1 log-level=debug cipher-suites=[${SUITES}] tls-max-version=TLS1.3`,
  ],
];

async function newSetup(scheme: string) {
  const cwd = mkdtempSync(join(tmpdir(), "kvd-etcd3-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const host = nextHost();
  const [client = "", peer = "", spare = "", metrics = ""] = (await freePorts(host, 4)).map(
    (port, at) => `${at === 3 ? "http" : scheme}://${host}:${port}`,
  );
  const tls = scheme === "https" ? issue(cwd, host) : null;
  const start = (source: Source, settings: string, args = ["--replace-etcd3"]): ServerProcess => {
    const pairs =
      `name=a listen-client-urls=${client} advertise-client-urls=${client} listen-peer-urls=${peer}
      initial-advertise-peer-urls=${peer} listen-metrics-urls=${metrics} ${settings}`
        .trim()
        .split(/\s+/)
        .map((pair) => pair.split(/=(.*)/, 2));
    if (source === "file") {
      for (const kind of ["client", "peer"])
        pairs.push([`${kind}-transport-security`, JSON.stringify(tls?.files ?? {})]);
      writeFileSync(join(cwd, "etcd.yml"), pairs.map((pair) => pair.join(": ")).join("\n"));
      return new ServerProcess([...args, "--config-file=etcd.yml"], { cwd });
    }
    for (const [name, path] of Object.entries(tls?.files ?? {}))
      pairs.push([name, path], [`peer-${name}`, path]);
    if (source === "flags")
      return new ServerProcess([...args, ...pairs.map((pair) => `--${pair.join("=")}`)], { cwd });
    const env = Object.fromEntries(
      pairs.map(([name = "", value = ""]) => [`ETCD_${name.toUpperCase().replaceAll("-", "_")}`, value]),
    );
    return new ServerProcess(args, { cwd, env });
  };
  return { tls, client, peer, spare, metrics, start, root: tls?.root ?? {}, anonymous: { ca: tls?.root.ca } };
}

function issue(dir: string, host: string) {
  const ca = makeCa(dir, "ca");
  const own = makeCertificate(dir, "a", { ca, host });
  const root = makeCertificate(dir, "root", {
    ca,
    host,
    subject: "root",
    extensions: ["extendedKeyUsage=clientAuth"],
  });
  return {
    files: { "cert-file": own.cert, "key-file": own.key, "trusted-ca-file": ca.cert },
    server: { cert: readFileSync(own.cert), key: readFileSync(own.key) },
    rootFiles: root,
    root: { ca: readFileSync(ca.cert), cert: readFileSync(root.cert), key: readFileSync(root.key) },
  };
}

/** Returns the status and the body, or `failed` if there is no response. */
async function call(url: string, tls: ConnectionOptions = {}, json?: object): Promise<string> {
  const dispatcher = new Agent({ connect: tls as object });
  onTestFinished(() => dispatcher.destroy());
  return request(url, { dispatcher, ...(json && { method: "POST", body: JSON.stringify(json) }) }).then(
    async ({ statusCode, body }) => `${statusCode} ${await body.text()}`,
    () => "failed",
  );
}

describe.runIf(isInstalled("openssl", ["version"]))("--replace-etcd3", { timeout: 120_000 }, () => {
  test.each(SETUPS)("serves v3 with the settings of %s", async (_, source, scheme, settings) => {
    const { client, peer, metrics, start, root, anonymous } = await newSetup(scheme);
    await using server = start(source, settings);

    await expect.poll(() => call(`${client}/v3/kv/put`, root, { key: "YQ==" }), POLL).toMatch(/^200/);
    await expect.poll(() => call(`${client}/health`, root), POLL).toBe(HEALTHY);
    await expect.poll(() => call(`${metrics}/readyz`), POLL).toBe("200 ok\n");
    for (const url of [client, peer])
      expect((await call(`${url}/version`, anonymous)) === "failed").toBe(scheme === "https");
    expect(server.log.match(/flag-ignored/g)?.length ?? 0).toBeLessThan(2);
    expect(server.log).not.toContain("add --replace-etcd3");
  });

  test.each<Source>(["flags", "variables", "file"])(
    "reports one version, if set through %s",
    async (source) => {
      const { client, metrics, start } = await newSetup("http");
      await using printer = start(source, "replace-etcd3=true", ["--version"]);
      await using server = start(source, "replace-etcd3=true", []);
      await server.logged(/ready to serve client requests/);

      expect(await call(`${client}/version`)).toBe('200 {"etcdserver":"3.5.27","etcdcluster":"3.5.0"}');
      expect(await call(`${client}/v3/kv/put`, {}, { key: "YQ==" })).toMatch(/^200/);
      expect((await call(`${metrics}/metrics`)).match(/^etcd_(server|cluster)_version.*/gm)).toStrictEqual([
        'etcd_server_version{server_version="3.5.27"} 1',
        'etcd_cluster_version{cluster_version="3.5"} 1',
      ]);
      expect(server.log).toContain("etcd Version: 3.5.27");
      expect(server.log).not.toMatch(/(?<!kvd )version(:| to) 2\./i);
      await expect.poll(() => printer.output, POLL).toMatch(/^etcd Version: 3\.5\.27\n/);
    },
  );

  test.each([
    ["replace-etcd3=true heartbeat-interval=x", [], "3.5.27"],
    ["replace-etcd3=true config-file=missing.yml", [], "3.5.27"],
    ["replace-etcd3=true", ["--replace-etcd3=false"], "2.3.8"],
    ["config-file=missing.yml", [], "2.3.8"],
  ])("--version with the variables %s and the flags %j prints %s", async (settings, args, version) => {
    const { start } = await newSetup("http");
    await using printer = start("variables", settings, [...args, "--version"]);

    await expect.poll(() => printer.output, POLL).toContain(`etcd Version: ${version}\n`);
    expect(printer.log).toBe("");
  });

  test("--check-config warns if the retention limits of etcd's sample file shorten the history", async () => {
    const { start } = await newSetup("http");
    await using check = start("file", "max-snapshots=5 max-wals=5", ["--replace-etcd3", "--check-config"]);

    await expect.poll(() => check.log, POLL).toMatch(/history-shortened.*max-snapshots=5,max-wals=5/);
  });

  test("notifies a quiet watch at the configured interval", async () => {
    const { client, start } = await newSetup("http");
    await using _ = start("flags", "watch-progress-notify-interval=100ms");
    await expect.poll(() => call(`${client}/v3/kv/put`, {}, { key: "YQ==" }), POLL).toMatch(/^200/);

    const { body } = await request(`${client}/v3/watch`, {
      method: "POST",
      body: JSON.stringify({ create_request: { key: "YQ==", progress_notify: true } }),
    });
    let text = "";
    body.on("data", (chunk) => (text += String(chunk))).on("error", () => {});

    // The default interval would yield at most three responses.
    await expect.poll(() => text.match(/"result"/g)?.length ?? 0, { timeout: 10_000 }).toBeGreaterThan(5);
    body.destroy();
  });

  test("stays in effect without the flag", async () => {
    const { client, spare, start, root, anonymous } = await newSetup("https");
    await using first = start("flags", "");
    await expect.poll(() => call(`${client}/health`, root), POLL).toBe(HEALTHY);
    await first.kill("SIGKILL");

    const settings = `listen-client-http-urls=${spare} cipher-suites=${SUITES} tls-max-version=TLS1.2`;
    expect(await start("file", settings, ["--check-config"]).exit()).toMatchObject({ code: 0 });
    await using second = start("variables", settings, []);
    await expect.poll(() => call(`${spare}/health`, root), POLL).toBe(HEALTHY);
    await second.logged(/replace-etcd3-unset/);
    for (const tls of [
      anonymous,
      { ...root, ciphers: "AES128" },
      { ...root, minVersion: "TLSv1.3" as const },
    ])
      expect(await call(`${client}/health`, tls)).toBe("failed");
  });

  test("makes a certificate name the user over gRPC, but not over HTTP/1.1", async () => {
    const { client, start, root } = await newSetup("https");
    await using server = start("flags", MTLS);
    await expect.poll(() => call(`${client}/v3/kv/put`, root, { key: "YQ==" }), POLL).toMatch(/^200/);
    await call(`${client}/v3/auth/user/add`, root, { name: "root", password: "secret" });
    await call(`${client}/v3/auth/user/grant`, root, { user: "root", role: "root" });
    expect(await call(`${client}/v3/auth/enable`, root, {})).toMatch(/^200/);

    expect(await call(`${client}/v3/auth/user/list`, root, {})).toMatch(/^400/);
    const session = connect(client, root);
    const headers = {
      ":method": "POST",
      ":path": "/etcdserverpb.Auth/UserList",
      "content-type": "application/grpc",
    };
    const chunks = await session.request(headers).end(Buffer.alloc(5)).toArray();
    session.destroy();
    await once(session, "close");
    expect(chunks.join("")).toContain("root");
    await server.logged(/only with --client-cert-user.*code=client-cert-user-ignored/);
    expect(await call(`${client}/v2/auth/users`, root)).toMatch(/^401/);
  });

  test("dials peers with the peer client certificate", async () => {
    const { peer, spare, start, tls, anonymous } = await newSetup("https");
    const { hostname, port } = new URL(spare);
    const name = Promise.withResolvers<unknown>();
    await using other = createServer(
      { ...anonymous, ...tls?.server, requestCert: true },
      (socket: TLSSocket) => {
        name.resolve(socket.getPeerCertificate().subject.CN);
        socket.destroy();
      },
    );
    await once(other.listen(Number(port), hostname), "listening");
    const pair = `peer-client-cert-file=${tls?.rootFiles.cert} peer-client-key-file=${tls?.rootFiles.key}`;
    await using _ = start("flags", `initial-cluster=a=${peer},b=${spare} ${pair}`);

    expect(await name.promise).toBe("root");
  });

  test.each(["new", "auto"])("reports etcd 3's health without a quorum in the state %s", async (state) => {
    const { peer, spare, metrics, start } = await newSetup("http");
    await using _ = start(
      "flags",
      `initial-cluster=a=${peer},b=${spare} initial-cluster-state=${state} feature-level=3`,
    );

    await expect.poll(() => call(`${metrics}/health?serializable=true`), POLL).toBe(HEALTHY);
    await call(`${metrics}/metrics`); // held until the member has started or waits
    expect(await call(`${metrics}/health`)).toBe('503 {"health":"false","reason":"RAFT NO LEADER"}\n');
  });
});
