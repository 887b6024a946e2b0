// Tests client and peer TLS with certificates that openssl generates for each run.

import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { copyFile, mkdir, mkdtemp, readFile, rename, rm, symlink, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import { createServer as createSecureServer, request } from "node:https";
import type { RequestOptions } from "node:https";
import { readFileSync } from "node:fs";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { connect } from "node:tls";
import { createPrivateKey, X509Certificate } from "node:crypto";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { Client } from "@kv/client";
import { freePorts, nextHost } from "../../../../testing/harness/addresses.ts";
import {
  makeCa,
  makeCertificate,
  makeIntermediate,
  makeSelfSigned,
  renewCa,
} from "../../../../testing/harness/certificates.ts";
import type { CertificateFiles } from "../../../../testing/harness/certificates.ts";
import { TIMEOUT_FLAGS } from "../../../../testing/harness/kvctl.ts";
import { initialCluster, Member, newMember, startSingle } from "../../../../testing/harness/member.ts";
import { isInstalled, outputOf } from "../../../../testing/harness/programs.ts";
import { serverCommand, ServerProcess } from "../../../../testing/harness/server-process.ts";
import { until } from "../../../../testing/harness/until.ts";

const KVCTL = join(import.meta.dirname, "../../../kvctl/dist/main.js");
const hasOpenssl = isInstalled("openssl", ["version"]);

let dir: string;
let ca: CertificateFiles;
let otherCa: CertificateFiles;
beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "kvd-tls-"));
  if (!hasOpenssl) return;
  ca = makeCa(dir, "ca");
  otherCa = makeCa(dir, "other-ca");
});
afterAll(() => rm(dir, { recursive: true, force: true }));

/** Creates a member with https URLs and one certificate for both client and peer traffic. */
async function secureMember(name: string): Promise<{ member: Member; files: CertificateFiles }> {
  const host = nextHost();
  const [client, peer] = await freePorts(host, 2);
  const files = makeCertificate(dir, name, { ca, host });
  const member = new Member({
    name,
    dir: await mkdtemp(join(tmpdir(), "kvd-test-")),
    clientUrl: `https://${host}:${client}`,
    peerUrl: `https://${host}:${peer}`,
  });
  return { member, files };
}

function peerFlags(files: CertificateFiles, trusted = ca.cert): readonly string[] {
  return [
    "--peer-cert-file",
    files.cert,
    "--peer-key-file",
    files.key,
    "--peer-client-cert-auth",
    "--peer-trusted-ca-file",
    trusted,
  ];
}

function clientFlags(files: CertificateFiles): readonly string[] {
  return ["--cert-file", files.cert, "--key-file", files.key];
}

/** Concatenates certificates as `cat` does when the files have no trailing newline. */
function concatCerts(...all: readonly CertificateFiles[]): string {
  return all.map(({ cert }) => readFileSync(cert, "utf8").trimEnd()).join("");
}

/** Returns the environment of a machine whose system trust store contains the CA. */
function systemTrustEnv({ cert }: CertificateFiles): Readonly<Record<string, string>> {
  // Older Node.js versions need --use-openssl-ca, as the manual says.
  const script = "typeof require('node:tls').setDefaultCACertificates";
  const isOlder = String(spawnSync(serverCommand()[0], ["-p", script]).stdout).startsWith("undefined");
  const older = isOlder ? { NODE_OPTIONS: "--use-openssl-ca" } : {};
  // Clear NODE_EXTRA_CA_CERTS, which may be set where the tests run.
  return { SSL_CERT_FILE: cert, SSL_CERT_DIR: "", NODE_EXTRA_CA_CERTS: "", ...older };
}

/** Sends a request that trusts the test CA and presents `own`, if given. Returns the response body. */
async function fetchText(
  method: string,
  url: string,
  own: CertificateFiles | null = null,
  tls: RequestOptions = {},
): Promise<string> {
  const pair = own === null ? {} : { cert: readFileSync(own.cert), key: readFileSync(own.key) };
  const options = { method, agent: false, ca: readFileSync(ca.cert), ...pair, ...tls };
  const result = Promise.withResolvers<string>();
  request(url, options, (response) => void text(response).then(result.resolve, result.reject))
    .on("error", result.reject)
    .end();
  return result.promise;
}

describe.runIf(hasOpenssl)("client and peer TLS", () => {
  test("a member with the state auto joins over mTLS", async () => {
    const pair = [await secureMember("listed"), await secureMember("joiner")] as const;
    await using listed = pair[0].member;
    await using joiner = pair[1].member;
    const flags = [...initialCluster([listed]), "--initial-cluster-state=auto", "--feature-level=3"];

    for (const { member, files } of pair)
      await member.start([...flags, ...peerFlags(files), ...clientFlags(files)]);

    expect(await fetchText("GET", `${joiner.clientUrl}/v2/members`)).toContain(listed.peerUrl);
  });

  test("kvd, kvctl and the client accept certificates concatenated without a newline", async () => {
    const { member, files } = await secureMember("joined");
    await using server = member;
    const bundle = concatCerts(otherCa, ca);
    await writeFile(files.cert, concatCerts(files, ca));
    await server.start([...initialCluster([server]), ...peerFlags(files), ...clientFlags(files)]);
    await writeFile(join(dir, "joined-ca.crt"), bundle);
    const args = ["--endpoints", server.clientUrl, "--ca-file", join(dir, "joined-ca.crt")];
    await using client = new Client({ endpoints: [server.clientUrl], tls: { ca: bundle } });

    expect(await outputOf(process.execPath, [KVCTL, ...TIMEOUT_FLAGS, ...args, "set", "/a", "1"])).toBe(
      "1\n",
    );
    expect((await client.keys.find("/a"))?.node.value).toBe("1");
  });

  test("a read of kvctl exits with 2 and names its certificate if the server rejects it", async () => {
    const { member, files } = await secureMember("rejecting");
    await using server = member;
    const mtls = [...clientFlags(files), "--client-cert-auth", "--trusted-ca-file", ca.cert];
    await server.start([...initialCluster([server]), ...peerFlags(files), ...mtls]);
    const untrusted = makeCertificate(dir, "untrusted", { ca: otherCa, host: nextHost() });
    const args = ["--endpoints", server.clientUrl, "--ca-file", ca.cert];

    const run = outputOf(process.execPath, [
      KVCTL,
      ...TIMEOUT_FLAGS,
      ...args,
      ...clientFlags(untrusted),
      "ls",
    ]);

    await expect(run).rejects.toMatchObject({ code: 2, stderr: expect.stringContaining("--cert-file") });
  });

  test("kvctl explains how to decrypt a passphrase-protected key", async () => {
    const locked = { type: "pkcs8", format: "pem", cipher: "aes-256-cbc", passphrase: "secret" } as const;
    await writeFile(join(dir, "locked.key"), createPrivateKey(readFileSync(ca.key)).export(locked));
    const files = ["--cert-file", ca.cert, "--key-file", join(dir, "locked.key")];

    const run = outputOf(process.execPath, [KVCTL, "--endpoints", `https://${nextHost()}:1`, ...files, "ls"]);

    await expect(run).rejects.toThrow("decrypt it with `openssl pkey");
  });

  test("verifies a discovery redirect from http to https with the system trust store", async () => {
    const { member, files } = await secureMember("discovery");
    await using service = member;
    await service.start([...initialCluster([service]), ...peerFlags(files), ...clientFlags(files)]);
    await fetchText("PUT", `${service.clientUrl}/v2/keys/token/_config/size?value=1`);
    await using plain = createServer(({ url }, response) =>
      response.writeHead(307, { location: service.clientUrl + url, connection: "close" }).end(),
    );
    await once(plain.listen(0, "127.0.0.1"), "listening");
    const { port } = plain.address() as AddressInfo;
    await using found = await newMember("found");
    found.env = systemTrustEnv(ca);

    await found.start(["--discovery", `http://127.0.0.1:${port}/v2/keys/token`]);

    expect(await fetchText("GET", `${service.clientUrl}/v2/keys/token`)).toContain(`found=${found.peerUrl}`);
  });

  test("members and kvctl use the system trust store if no CA flag is set", async () => {
    const all = await Promise.all(["known-1", "known-2"].map(secureMember));
    await using stack = new AsyncDisposableStack();
    for (const { member } of all) stack.use(member);
    const shared = initialCluster(all.map(({ member }) => member));
    const trustEnv = systemTrustEnv(ca);

    await Promise.all(
      all.map(({ member, files }) => {
        member.env = trustEnv;
        const peers = ["--peer-cert-file", files.cert, "--peer-key-file", files.key];
        return member.start([...shared, ...peers, ...clientFlags(files)]);
      }),
    );

    for (const { member, files } of all) {
      const args = ["--endpoints", member.clientUrl, "--cert-file", files.cert, "--key-file", files.key];
      expect(
        await outputOf(process.execPath, [KVCTL, ...TIMEOUT_FLAGS, ...args, "set", "/a", "1"], trustEnv),
      ).toBe("1\n");
    }
    // Simulate a local http listener of a member that advertises https. kvctl uses that URL because the port
    // is the same.
    const clientURLs = [all[0]?.member.clientUrl ?? ""];
    const members = { members: [{ id: "1", name: "known-1", peerURLs: [], clientURLs }] };
    const plain = createServer((_, response) => response.end(JSON.stringify(members)));
    const [host, port] = [nextHost(), Number(new URL(clientURLs[0] ?? "").port)];
    await once(plain.listen(port, host), "listening");
    stack.defer(() => void plain.close());
    const args = ["--endpoints", `http://${host}:${port}`, "get", "/a"];
    expect(await outputOf(process.execPath, [KVCTL, ...TIMEOUT_FLAGS, ...args], trustEnv)).toBe("1\n");
  });

  test.each(["proxy", "gateway"])(
    "a %s with mTLS accepts only certificates from its CA, not from the system trust store",
    async (kind) => {
      const host = nextHost();
      const [port, dead] = await freePorts(host, 2);
      const files = makeCertificate(dir, kind, { ca, host });
      const foreign = makeCertificate(dir, `${kind}-foreign`, { ca: otherCa, host });
      const url = `https://${host}:${port}`;
      await using backend = await startSingle();
      const role =
        kind === "proxy"
          ? ["--proxy=on", `--data-dir=${join(dir, kind)}`, `--initial-cluster=single=${backend.peerUrl}`]
          : ["--gateway", `http://${host}:${dead}`]; // serves /health without etcd
      const own = [`--listen-client-urls=${url}`, `--advertise-client-urls=${url}`, "--client-cert-auth"];
      await using server = new ServerProcess(
        [...role, ...own, `--trusted-ca-file=${ca.cert}`, ...clientFlags(files)],
        {
          env: systemTrustEnv(otherCa),
        },
      );
      await server.logged(/listening for client requests on/);

      expect(await fetchText("GET", `${url}/health`, files)).toContain("health");
      await expect(fetchText("GET", `${url}/health`, foreign)).rejects.toThrow();
      await expect(fetchText("GET", `${url}/health`)).rejects.toThrow();
    },
  );

  test("three members with mTLS form a cluster and replicate", async () => {
    const all = await Promise.all(["m1", "m2", "m3"].map(secureMember));
    await using stack = new AsyncDisposableStack();
    for (const { member } of all) stack.use(member);
    const shared = initialCluster(all.map(({ member }) => member));

    await Promise.all(
      all.map(({ member, files }) => member.start([...shared, ...peerFlags(files), ...clientFlags(files)])),
    );
    const urls = all.map(({ member }) => `${member.clientUrl}/v2/keys/a`);
    await fetchText("PUT", `${urls[0]}?value=1`);

    for (const url of urls) {
      await until(`the key at ${url}`, async () => {
        const result = JSON.parse(await fetchText("GET", url)) as { node?: { value: string } };
        return result.node?.value === "1" ? true : null;
      });
    }
    expect(all[0]?.member.process.log).toMatch(
      / I \| etcdmain: peerTLS: cert = \S+m1\.crt, key = \S+m1\.key, ca = , trusted-ca = \S+ca\.crt, client-cert-auth = true\n/,
    );
    expect(all[0]?.member.process.log).toMatch(
      / I \| etcdmain: clientTLS: cert = \S+m1\.crt, key = \S+m1\.key, ca = , trusted-ca = , client-cert-auth = false\n/,
    );
    // The cluster version rises above the minimum only if the members can query each other.
    const version = await until("the cluster version", async () => {
      const { etcdcluster } = JSON.parse(await fetchText("GET", `${all[0]?.member.clientUrl}/version`)) as {
        etcdcluster: string;
      };
      return etcdcluster === "2.3.0" ? etcdcluster : null;
    });
    expect(version).toBe("2.3.0");

    // A renewal that drops the member's SAN breaks nothing immediately, so kvd must warn.
    for (const { member } of all)
      expect(member.process.log).not.toMatch(/code=(peer|client)-cert-san-mismatch/);
    makeCertificate(dir, "m1", { ca, host: "192.0.2.1" });
    await all[0]?.member.process.logged(/code=peer-cert-san-mismatch/);
    await all[0]?.member.process.logged(/code=client-cert-san-mismatch/);
  });

  test.each([
    [
      "--client-cert-auth and --trusted-ca-file",
      (file: string) => ["--client-cert-auth", "--trusted-ca-file", file],
    ],
    ["--ca-file", (file: string) => ["--ca-file", file]],
  ])("%s requires a trusted client certificate", async (_, flagsFor) => {
    const { member: created, files } = await secureMember("mtls");
    await using member = created;
    await member.start([
      ...initialCluster([member]),
      ...peerFlags(files),
      ...clientFlags(files),
      ...flagsFor(ca.cert),
    ]);
    const host = new URL(member.clientUrl).hostname;
    const own = makeCertificate(dir, "client", { ca, host });
    const foreign = makeCertificate(dir, "foreign", { ca: otherCa, host });
    const url = `${member.clientUrl}/version`;

    expect(await fetchText("GET", url, own)).toContain("etcdserver");
    await expect(fetchText("GET", url)).rejects.toThrow();
    await expect(fetchText("GET", url, foreign)).rejects.toThrow();
  });

  test("rejects a SHA-1 certificate with a reason, and accepts it with SECLEVEL=0", async () => {
    const { member: created, files } = await secureMember("strict");
    await using member = created;
    const host = new URL(member.clientUrl).hostname;
    const old = makeCertificate(dir, "old-client", { ca, host, useSha1: true });
    const mtls = ["--client-cert-auth", "--trusted-ca-file", ca.cert];
    const flags = [...initialCluster([member]), ...peerFlags(files), ...clientFlags(files), ...mtls];
    const url = `${member.clientUrl}/version`;
    // The test client needs this to load the certificate.
    const lenient = { ciphers: "DEFAULT@SECLEVEL=0" };

    await member.start(flags);
    await expect(fetchText("GET", url, old, lenient)).rejects.toThrow();
    await member.process.logged(/client-cert-rejected.*UNSPECIFIED: usually a SHA-1 signature/);
    await member.crash();
    member.env = { NODE_OPTIONS: "--tls-cipher-list=DEFAULT@SECLEVEL=0" };
    await member.start(flags);

    expect(await fetchText("GET", url, old, lenient)).toContain("etcdserver");
  });

  const BOTH = "extendedKeyUsage=serverAuth,clientAuth";
  const BAD_CLIENT_USAGE = /code=tls-key-usage-missing kind=peer usage=clientAuth/;
  test.each([
    ["is for servers only", { extensions: ["extendedKeyUsage=serverAuth"] }, BAD_CLIENT_USAGE],
    [
      "relies on anyExtendedKeyUsage",
      { extensions: ["extendedKeyUsage=serverAuth,anyExtendedKeyUsage"] },
      BAD_CLIENT_USAGE,
    ],
    [
      "lacks digitalSignature",
      { extensions: [BOTH, "keyUsage=keyEncipherment,dataEncipherment"] },
      BAD_CLIENT_USAGE,
    ],
    ["has nsCertType=server", { extensions: [BOTH, "nsCertType=server"] }, BAD_CLIENT_USAGE],
    [
      "is for clients only",
      { extensions: ["extendedKeyUsage=clientAuth"] },
      /code=tls-key-usage-missing .*usage=serverAuth/,
    ],
    ["has a secp256k1 key", { curve: "secp256k1" }, /code=tls-curve-unsupported .*curve=secp256k1/],
    [
      "has the same subject as its CA",
      { subject: "ca", extensions: ["authorityKeyIdentifier=none", "subjectKeyIdentifier=none"] },
      /code=tls-cert-subject-is-issuer/,
    ],
    [
      "has an unknown critical extension",
      { extensions: ["1.2.3.4=critical,DER:0500"] },
      /code=tls-verify-failed .*usage=serverAuth/,
    ],
  ])("warns at startup about a certificate that %s", async (_name, kind, warning) => {
    const { member, files } = await secureMember("odd");
    await using _ = member;
    makeCertificate(dir, "odd", { ca, host: new URL(member.peerUrl).hostname, ...kind });

    await member.start([
      ...initialCluster([member]),
      ...peerFlags(files),
      "--cert-file",
      files.cert,
      "--key-file",
      files.key,
    ]);

    expect(member.process.log).toMatch(warning);
  });

  test.each(["a flag", "the system"])(
    "starts with a CA on an unusual curve that is configured by %s",
    async (source) => {
      const { member } = await secureMember("below-odd");
      await using _ = member;
      const odd = makeCa(dir, "odd-ca", "brainpoolP256r1");
      const files = makeCertificate(dir, "below-odd", {
        ca: odd,
        host: new URL(member.peerUrl).hostname,
      });
      const own = ["--cert-file", files.cert, "--key-file", files.key];
      const peerArgs =
        source === "a flag" ? peerFlags(files, odd.cert) : own.map((word) => word.replace(/^--/, "--peer-"));
      member.env = { NODE_EXTRA_CA_CERTS: odd.cert };

      await member.start([...initialCluster([member]), ...own, ...peerArgs]);

      expect(
        /code=tls-curve-unsupported .*subject=CN=odd-ca curve=brainpoolP256r1/.test(member.process.log),
      ).toBe(source === "a flag");
    },
  );

  test("warns when a valid certificate is replaced by one that peers will reject", async () => {
    const { member, files } = await secureMember("renewed");
    await using _ = member;
    await member.start([
      ...initialCluster([member]),
      ...peerFlags(files),
      "--cert-file",
      files.cert,
      "--key-file",
      files.key,
    ]);
    expect(member.process.log).not.toMatch(
      /code=tls-(key-usage-missing|verify-failed|cert-subject-is-issuer)/,
    );

    const host = new URL(member.peerUrl).hostname;
    makeCertificate(dir, "renewed", { ca, host, extensions: [BOTH, "keyUsage=keyEncipherment"] });

    await member.process.logged(BAD_CLIENT_USAGE);
  });

  test("does not require a client certificate with --client-cert-auth=false, and rejects TLS below 1.2", async () => {
    const { member: created, files } = await secureMember("open");
    await using member = created;
    await member.start([
      ...initialCluster([member]),
      ...peerFlags(files),
      ...clientFlags(files),
      `--trusted-ca-file=${ca.cert}`,
      "--client-cert-auth=false",
    ]);
    const url = `${member.clientUrl}/version`;

    expect(await fetchText("GET", url)).toContain("etcdserver");
    await expect(
      fetchText("GET", url, null, { maxVersion: "TLSv1.1", minVersion: "TLSv1", ciphers: "ALL:@SECLEVEL=0" }),
    ).rejects.toThrow(/protocol version|alert/);
  });

  test("warns about a CA that expires before the certificate it signed", async () => {
    const { member: created } = await secureMember("outliving");
    await using member = created;
    const host = new URL(member.clientUrl).hostname;
    const files = makeCertificate(dir, "outliving", { ca, host, days: 365 });

    await member.start([...initialCluster([member]), ...peerFlags(files), ...clientFlags(files)]);

    const log = /code=tls-cert-expiring kind=peer role=issuer .*subject=CN=ca days=1 .*outliving\.crt/;
    expect(member.process.log).toMatch(log);
    const end = Date.parse(new X509Certificate(readFileSync(ca.cert)).validTo) / 1_000;
    const page = await fetchText("GET", `${member.clientUrl}/metrics`);
    expect(page).toContain(`\nkv_certificate_expiry_timestamp_seconds{kind="peer"} ${end}\n`);
  });

  test("warns when the last trusted client CA is about to expire", async () => {
    const { member: created } = await secureMember("lasting");
    await using member = created;
    const host = new URL(member.clientUrl).hostname;
    const longLived = { cert: renewCa(dir, "lasting-ca", ca, 365), key: ca.key };
    const files = makeCertificate(dir, "lasting", { ca: longLived, host, days: 100 });
    const mtls = ["--client-cert-auth", "--trusted-ca-file", otherCa.cert];

    await member.start([
      ...initialCluster([member]),
      ...peerFlags(files, longLived.cert),
      ...clientFlags(files),
      ...mtls,
    ]);

    expect(member.process.log).toMatch(
      /code=tls-cert-expiring kind=client role=client-ca subject=CN=other-ca days=1 /,
    );
    expect(member.process.log).not.toContain("kind=peer role=client-ca");
  });

  test("an intermediate CA suffices for dialing, and a listener warns that its root is missing", async () => {
    const { member: created } = await secureMember("issued");
    await using member = created;
    const host = new URL(member.clientUrl).hostname;
    const issuing = makeIntermediate(dir, "issuing", ca);
    const files = makeCertificate(dir, "issued", { ca: issuing, host });
    const pairs = [...clientFlags(files), "--peer-cert-file", files.cert, "--peer-key-file", files.key];
    const mtls = ["--client-cert-auth", "--trusted-ca-file", issuing.cert];
    await member.start([...initialCluster([member]), ...pairs, ...mtls]);
    const [port] = await freePorts(host, 1);
    const url = `http://${host}:${port}`;

    await using proxy = new ServerProcess([
      "--proxy=on",
      `--data-dir=${join(dir, "issued")}`,
      `--initial-cluster=issued=${member.peerUrl}`,
      `--listen-client-urls=${url}`,
      `--advertise-client-urls=${url}`,
      `--peer-trusted-ca-file=${issuing.cert}`,
    ]);
    await proxy.logged(/proxy: listening for client requests on/);
    const { endpoints } = (await (await fetch(`${url}/v2/config/local/proxy`)).json()) as {
      endpoints: unknown;
    };

    expect(endpoints).toEqual([member.clientUrl]);
    expect(proxy.log).not.toContain("code=tls-root-ca-missing");
    expect(member.process.log).toContain(
      "code=tls-root-ca-missing kind=client subject=CN=issuing issuer=CN=ca ",
    );
  });

  test("accepts a trusted self-signed certificate without warning about a missing CA", async () => {
    const { member: created, files } = await secureMember("trusting");
    await using member = created;
    const own = makeSelfSigned(dir, "self-signed");
    const mtls = ["--client-cert-auth", "--trusted-ca-file", own.cert];

    await member.start([...initialCluster([member]), ...peerFlags(files), ...clientFlags(files), ...mtls]);

    expect(await fetchText("GET", `${member.clientUrl}/version`, own)).toContain("etcdserver");
    expect(member.process.log).not.toContain("code=tls-root-ca-missing");
  });

  test("kvctl and the client verify a server with an intermediate CA alone", async () => {
    const issuing = makeIntermediate(dir, "issuing-servers", ca);
    const files = makeCertificate(dir, "server", { ca: issuing, host: "127.0.0.1" });
    const pair = { cert: readFileSync(files.cert), key: readFileSync(files.key) };
    const node = '{"key":"/a","value":"1","modifiedIndex":1,"createdIndex":1}';
    const server = createSecureServer(pair, (_, response) => response.end(`{"action":"get","node":${node}}`));
    onTestFinished(() => void server.close());
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
    await using client = new Client({ endpoints: [url], tls: { ca: readFileSync(issuing.cert) } });

    expect((await client.keys.get("/a")).node.value).toBe("1");
    const args = ["--no-sync", "--endpoints", url, "--ca-file", issuing.cert, "get", "/a"];
    expect(await outputOf(process.execPath, [KVCTL, ...TIMEOUT_FLAGS, ...args])).toBe("1\n");
  });

  test("ignores the expiry of an old CA certificate after a renewal with the same key", async () => {
    const { member: created } = await secureMember("renewed");
    await using member = created;
    const host = new URL(member.clientUrl).hostname;
    const files = makeCertificate(dir, "renewed", { ca, host, days: 100 });
    const both = join(dir, "both.crt");
    const renewed = renewCa(dir, "ca", ca, 365);
    await writeFile(both, (await readFile(ca.cert, "utf8")) + (await readFile(renewed, "utf8")));

    await member.start([...initialCluster([member]), ...peerFlags(files, both), ...clientFlags(files)]);

    const end = Date.parse(new X509Certificate(readFileSync(files.cert)).validTo) / 1_000;
    const page = await fetchText("GET", `${member.clientUrl}/metrics`);
    expect(page).toContain(`\nkv_certificate_expiry_timestamp_seconds{kind="peer"} ${end}\n`);
    expect(member.process.log).not.toContain("role=issuer");
  });

  test.each(["presented", "trusted"])(
    "reports the expiry of an old CA certificate if the renewed one is only %s",
    async (where) => {
      const { member: created } = await secureMember("of-half");
      await using member = created;
      const host = new URL(member.clientUrl).hostname;
      const root = { ...ca, cert: renewCa(dir, "ca", ca, 365) };
      const previous = makeIntermediate(dir, "half", root);
      const renewed = { ...previous, cert: renewCa(dir, "half", previous, 200, root) };
      const files = makeCertificate(dir, "of-half", { ca: renewed, host, days: 100 });
      const trusted = join(dir, "half-trusted.crt");
      await writeFile(files.cert, concatCerts(files, where === "presented" ? renewed : previous));
      await writeFile(
        trusted,
        where === "presented" ? concatCerts(previous, root) : concatCerts(previous, renewed, root),
      );

      await member.start([...initialCluster([member]), ...peerFlags(files, trusted), ...clientFlags(files)]);

      const end = Date.parse(new X509Certificate(readFileSync(previous.cert)).validTo) / 1_000;
      const page = await fetchText("GET", `${member.clientUrl}/metrics`);
      expect(page).toContain(`\nkv_certificate_expiry_timestamp_seconds{kind="peer"} ${end}\n`);
      expect(member.process.log).toMatch(
        /code=tls-cert-expiring kind=peer role=issuer isPartlyRenewed=true subject=CN=half /,
      );
    },
  );

  test("warns if a reloaded certificate lacks its intermediate CA", async () => {
    const { member: created, files } = await secureMember("chainless");
    await using member = created;
    await member.start([...initialCluster([member]), ...peerFlags(files), ...clientFlags(files)]);
    const host = new URL(member.clientUrl).hostname;

    makeCertificate(dir, "chainless", { ca: makeIntermediate(dir, "between", ca), host });

    await member.process.logged(/code=tls-cert-untrusted kind=peer certFile=\S*chainless\.crt/);
  });
});

describe.runIf(hasOpenssl)("certificate reloading", () => {
  test.each(["kv", "node"])(
    "serves the new certificate and keeps existing connections (engine %s)",
    async (engine) => {
      const { member: created, files: first } = await secureMember(`rotating-${engine}`);
      await using member = created;
      const host = new URL(member.clientUrl).hostname;
      const [second, third] = ["second", "third"].map((name) => makeCertificate(dir, name, { ca, host }));
      if (second === undefined || third === undefined) throw new Error("unreachable");
      // Swap a symlink to the files, as certificate managers do.
      const store = join(member.dir, "store");
      const files = { cert: join(store, "current", "tls.crt"), key: join(store, "current", "tls.key") };
      await publish(store, "v1", first);
      await member.start([
        ...initialCluster([member]),
        ...peerFlags(first),
        ...clientFlags(files),
        `--http-engine=${engine}`,
      ]);
      const key = `${member.clientUrl}/v2/keys/a`;
      const poll = fetchText("GET", `${key}?wait=true`);
      expect(await serialAt(member.clientUrl)).toBe(serialOf(first));

      await publish(store, "v2", second);
      await until("the second certificate", async () => isServed(member.clientUrl, second));

      await writeFile(files.cert, "-----BEGIN CERT"); // a partial write
      await member.process.logged(/ W \| .*code=tls-reload-failed kind=client cause=tls-pem-missing/);
      expect(await serialAt(member.clientUrl)).toBe(serialOf(second));

      await copyFile(third.key, files.key); // does not match until the certificate is copied too
      await member.process.logged(/code=tls-reload-failed(?:.|\n)*code=tls-reload-failed/);
      expect(await serialAt(member.clientUrl)).toBe(serialOf(second));
      await copyFile(third.cert, files.cert);
      await until("the third certificate", async () => isServed(member.clientUrl, third));

      await fetchText("PUT", `${key}?value=1`);
      expect(await poll).toContain('"value":"1"'); // the watch kept its original connection
      expect(member.process.log.match(/code=tls-reload-failed/g)).toHaveLength(2); // once per invalid state
      expect(member.process.log).toContain(
        `code=tls-reloaded kind=client serial=${serialOf(third)} validTo=`,
      );
    },
  );
});

/** Atomically points the `current` symlink at a copy of a key pair. */
async function publish(store: string, version: string, pair: CertificateFiles): Promise<void> {
  await mkdir(join(store, version), { recursive: true });
  await copyFile(pair.cert, join(store, version, "tls.crt"));
  await copyFile(pair.key, join(store, version, "tls.key"));
  await symlink(version, join(store, "next"));
  await rename(join(store, "next"), join(store, "current"));
}

function serialOf(files: CertificateFiles): string {
  return new X509Certificate(readFileSync(files.cert)).serialNumber;
}

/** Returns the serial number of the certificate that the server presents to a new connection. */
async function serialAt(url: string): Promise<string> {
  const { hostname, port } = new URL(url);
  const { promise, resolve, reject } = Promise.withResolvers<string>();
  const socket = connect({ host: hostname, port: Number(port), ca: readFileSync(ca.cert) }, () =>
    resolve(socket.getPeerCertificate().serialNumber),
  ).on("error", reject);
  try {
    return await promise;
  } finally {
    socket.destroy();
  }
}

async function isServed(url: string, files: CertificateFiles): Promise<true | null> {
  return (await serialAt(url)) === serialOf(files) ? true : null;
}

describe.runIf(hasOpenssl)("unusable certificates log a critical error and exit with status 1", () => {
  const secure = ["--listen-client-urls=https://127.0.0.1:0", "--advertise-client-urls=https://127.0.0.1:0"];
  const plainPeer = ["--listen-peer-urls=http://127.0.0.1:0"];
  const cases: readonly (readonly [name: string, flags: () => readonly string[], reason: () => string])[] = [
    [
      "client URL without certificate",
      () => [],
      () =>
        "cannot listen on TLS for given listener: KeyFile and CertFile are not presented [code=tls-cert-required]",
    ],
    [
      "peer URL without certificate",
      () => ["--listen-peer-urls=https://127.0.0.1:0"],
      () =>
        "cannot listen on TLS for https://127.0.0.1:0: KeyFile and CertFile are not presented [code=tls-cert-required]",
    ],
    [
      "certificate without key",
      () => ["--cert-file", ca.cert],
      () =>
        `KeyFile and CertFile must both be present[key: , cert: ${ca.cert}] [code=tls-key-pair-incomplete]`,
    ],
    [
      "missing file",
      () => ["--cert-file", join(dir, "nope.crt"), "--key-file", ca.key],
      () => `open ${join(dir, "nope.crt")}: no such file or directory [code=tls-file-unreadable]`,
    ],
    [
      "no PEM",
      () => ["--cert-file", join(dir, "junk"), "--key-file", ca.key],
      () =>
        `tls: failed to find any PEM data in certificate input [code=tls-pem-missing file=${join(dir, "junk")}]`,
    ],
    [
      "no PEM as a key",
      () => ["--cert-file", ca.cert, "--key-file", join(dir, "junk")],
      () => `tls: failed to find any PEM data in key input [code=tls-pem-missing file=${join(dir, "junk")}]`,
    ],
    [
      "key of another certificate",
      () => ["--cert-file", ca.cert, "--key-file", otherCa.key],
      () =>
        `tls: private key does not match public key [code=tls-key-mismatch certFile=${ca.cert} keyFile=${otherCa.key}]`,
    ],
    [
      "malformed key",
      () => ["--cert-file", ca.cert, "--key-file", join(dir, "bad.key")],
      () => `tls: failed to parse private key [code=tls-key-malformed file=${join(dir, "bad.key")}]`,
    ],
    [
      "key with a password",
      () => ["--cert-file", ca.cert, "--key-file", join(dir, "locked.key")],
      () => `tls: failed to parse private key [code=tls-key-encrypted file=${join(dir, "locked.key")}]`,
    ],
    [
      "certificate after its CA",
      () => ["--cert-file", join(dir, "misordered.crt"), "--key-file", otherCa.key],
      () =>
        `tls: private key does not match public key [code=tls-cert-not-first certFile=${join(dir, "misordered.crt")} keyFile=${otherCa.key}]`,
    ],
    [
      "truncated CA",
      () => [...clientFlags(ca), "--client-cert-auth", "--trusted-ca-file", join(dir, "cut.crt")],
      () => `x509: malformed certificate [code=tls-cert-malformed file=${join(dir, "cut.crt")}]`,
    ],
    [
      "missing CA",
      () => [...clientFlags(ca), "--client-cert-auth", "--trusted-ca-file", join(dir, "nope.crt")],
      () => `open ${join(dir, "nope.crt")}: no such file or directory [code=tls-file-unreadable]`,
    ],
  ];

  test.each(cases)("%s", async (_, flags, reason) => {
    await writeFile(join(dir, "junk"), "junk");
    await writeFile(join(dir, "cut.crt"), "-----BEGIN CERTIFICATE-----\nAAAA\n");
    await writeFile(join(dir, "bad.key"), "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n");
    await writeFile(join(dir, "locked.key"), "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n");
    const chain = await Promise.all([ca, otherCa].map(({ cert }) => readFile(cert, "utf8")));
    await writeFile(join(dir, "misordered.crt"), chain.join(""));
    await using server = new ServerProcess([...plainPeer, ...secure, ...flags()], { cwd: dir });

    const { code } = await server.exit();

    expect(server.log).toContain(` C | etcdmain: ${reason()}\n`);
    expect(code).toBe(1);
  });
});
