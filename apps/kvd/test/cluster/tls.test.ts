// https towards clients and between members, with certificates that openssl makes for this run.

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
import { freePorts, nextHost } from "./harness/addresses.ts";
import {
  makeAuthority,
  makeCertificate,
  makeIntermediate,
  makeSelfSigned,
  renewAuthority,
} from "./harness/certificates.ts";
import type { CertificateFiles } from "./harness/certificates.ts";
import { initialCluster, Member, newMember, startSingle } from "./harness/member.ts";
import { isInstalled, outputOf } from "./harness/programs.ts";
import { serverCommand, ServerProcess } from "./harness/server-process.ts";
import { until } from "./harness/until.ts";

const KVCTL = join(import.meta.dirname, "..", "..", "kvctl", "dist", "main.js");
const hasOpenssl = isInstalled("openssl", ["version"]);

let dir: string;
let authority: CertificateFiles;
let stranger: CertificateFiles;
beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "kvd-tls-"));
  if (!hasOpenssl) return;
  authority = makeAuthority(dir, "authority");
  stranger = makeAuthority(dir, "stranger");
});
afterAll(() => rm(dir, { recursive: true, force: true }));

/** A member all of whose URLs are https, with a certificate of its own for both sides. */
async function secureMember(name: string): Promise<{ member: Member; files: CertificateFiles }> {
  const host = nextHost();
  const [client, peer] = await freePorts(host, 2);
  const files = makeCertificate(dir, name, { authority, host });
  const member = new Member({
    name,
    dir: await mkdtemp(join(tmpdir(), "kvd-test-")),
    clientUrl: `https://${host}:${client}`,
    peerUrl: `https://${host}:${peer}`,
  });
  return { member, files };
}

function peerFlags(files: CertificateFiles, trusted = authority.cert): readonly string[] {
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

/** As `cat` joins files that have no line end at their end. */
function joined(...all: readonly CertificateFiles[]): string {
  return all.map(({ cert }) => readFileSync(cert, "utf8").trimEnd()).join("");
}

/** The variables of a machine on which an authority is installed. */
function machineThatTrusts({ cert }: CertificateFiles): Readonly<Record<string, string>> {
  // An older Node.js needs what the manual says.
  const script = "typeof require('node:tls').setDefaultCACertificates";
  const isOlder = String(spawnSync(serverCommand()[0], ["-p", script]).stdout).startsWith("undefined");
  const older = isOlder ? { NODE_OPTIONS: "--use-openssl-ca" } : {};
  // Node.js has a variable of its own, which may be set where tests run.
  return { SSL_CERT_FILE: cert, SSL_CERT_DIR: "", NODE_EXTRA_CA_CERTS: "", ...older };
}

/** The body of an answer to a client that trusts the authority and shows `own`, if anything. */
async function ask(
  method: string,
  url: string,
  own: CertificateFiles | null = null,
  tls: RequestOptions = {},
): Promise<string> {
  const pair = own === null ? {} : { cert: readFileSync(own.cert), key: readFileSync(own.key) };
  const options = { method, agent: false, ca: readFileSync(authority.cert), ...pair, ...tls };
  const answer = Promise.withResolvers<string>();
  request(url, options, (response) => void text(response).then(answer.resolve, answer.reject))
    .on("error", answer.reject)
    .end();
  return answer.promise;
}

describe.runIf(hasOpenssl)("members and clients over https", () => {
  test("kvd, kvctl and the client take certificates that were joined without a line end between them", async () => {
    const { member, files } = await secureMember("joined");
    await using server = member;
    const ca = joined(stranger, authority);
    await writeFile(files.cert, joined(files, authority));
    await server.start([...initialCluster([server]), ...peerFlags(files), ...clientFlags(files)]);
    await writeFile(join(dir, "joined-ca.crt"), ca);
    const words = ["--endpoints", server.clientUrl, "--ca-file", join(dir, "joined-ca.crt")];
    await using client = new Client({ endpoints: [server.clientUrl], tls: { ca } });

    expect(await outputOf(process.execPath, [KVCTL, ...words, "set", "/a", "1"])).toBe("1\n");
    expect((await client.keys.find("/a"))?.node.value).toBe("1");
  });

  test("kvctl says what to do with a key that has a password", async () => {
    const locked = { type: "pkcs8", format: "pem", cipher: "aes-256-cbc", passphrase: "secret" } as const;
    await writeFile(join(dir, "locked.key"), createPrivateKey(readFileSync(authority.key)).export(locked));
    const files = ["--cert-file", authority.cert, "--key-file", join(dir, "locked.key")];

    const run = outputOf(process.execPath, [KVCTL, "--endpoints", `https://${nextHost()}:1`, ...files, "ls"]);

    await expect(run).rejects.toThrow("the key has a password; `openssl pkey");
  });

  test("a discovery service that sends from http on to https is judged by the authorities of the machine", async () => {
    const { member, files } = await secureMember("discovery");
    await using service = member;
    await service.start([...initialCluster([service]), ...peerFlags(files), ...clientFlags(files)]);
    await ask("PUT", `${service.clientUrl}/v2/keys/token/_config/size?value=1`);
    await using plain = createServer(({ url }, response) =>
      response.writeHead(307, { location: service.clientUrl + url, connection: "close" }).end(),
    );
    await once(plain.listen(0, "127.0.0.1"), "listening");
    const { port } = plain.address() as AddressInfo;
    await using found = await newMember("found");
    found.env = machineThatTrusts(authority);

    await found.start(["--discovery", `http://127.0.0.1:${port}/v2/keys/token`]);

    expect(await ask("GET", `${service.clientUrl}/v2/keys/token`)).toContain(`found=${found.peerUrl}`);
  });

  test("members whose authority no flag names, but whose machine trusts it, form a cluster, and kvctl believes them", async () => {
    const all = await Promise.all(["known-1", "known-2"].map(secureMember));
    await using stack = new AsyncDisposableStack();
    for (const { member } of all) stack.use(member);
    const shared = initialCluster(all.map(({ member }) => member));
    const machine = machineThatTrusts(authority);

    await Promise.all(
      all.map(({ member, files }) => {
        member.env = machine;
        const peers = [
          "--peer-cert-file",
          files.cert,
          "--peer-key-file",
          files.key,
          "--peer-client-cert-auth",
        ];
        return member.start([...shared, ...peers, ...clientFlags(files)]);
      }),
    );

    for (const { member, files } of all) {
      const words = ["--endpoints", member.clientUrl, "--cert-file", files.cert, "--key-file", files.key];
      expect(await outputOf(process.execPath, [KVCTL, ...words, "set", "/a", "1"], machine)).toBe("1\n");
    }
    // A port with http for the own machine, whose member advertises https. With the same port kvctl believes that.
    const clientURLs = [all[0]?.member.clientUrl ?? ""];
    const members = { members: [{ id: "1", name: "known-1", peerURLs: [], clientURLs }] };
    const plain = createServer((_, response) => response.end(JSON.stringify(members)));
    const [host, port] = [nextHost(), Number(new URL(clientURLs[0] ?? "").port)];
    await once(plain.listen(port, host), "listening");
    stack.defer(() => void plain.close());
    const words = ["--endpoints", `http://${host}:${port}`, "get", "/a"];
    expect(await outputOf(process.execPath, [KVCTL, ...words], machine)).toBe("1\n");
  });

  test.each(["proxy", "gateway"])(
    "a %s that demands certificates takes those of an authority that the machine trusts",
    async (kind) => {
      const host = nextHost();
      const [port, dead] = await freePorts(host, 2);
      const files = makeCertificate(dir, kind, { authority, host });
      const foreign = makeCertificate(dir, `${kind}-foreign`, { authority: stranger, host });
      const url = `https://${host}:${port}`;
      await using behind = await startSingle();
      const role =
        kind === "proxy"
          ? ["--proxy=on", `--data-dir=${join(dir, kind)}`, `--initial-cluster=single=${behind.peerUrl}`]
          : ["--gateway", `http://${host}:${dead}`]; // it answers for itself without etcd
      const own = [`--listen-client-urls=${url}`, `--advertise-client-urls=${url}`, "--client-cert-auth"];
      await using server = new ServerProcess([...role, ...own, ...clientFlags(files)], {
        env: machineThatTrusts(authority),
      });
      await server.logged(/listening for client requests on/);

      expect(await ask("GET", `${url}/health`, files)).toContain("health");
      await expect(ask("GET", `${url}/health`, foreign)).rejects.toThrow();
      await expect(ask("GET", `${url}/health`)).rejects.toThrow();
    },
  );

  test("three members with certificates form a cluster and replicate", async () => {
    const all = await Promise.all(["m1", "m2", "m3"].map(secureMember));
    await using stack = new AsyncDisposableStack();
    for (const { member } of all) stack.use(member);
    const shared = initialCluster(all.map(({ member }) => member));

    await Promise.all(
      all.map(({ member, files }) => member.start([...shared, ...peerFlags(files), ...clientFlags(files)])),
    );
    const urls = all.map(({ member }) => `${member.clientUrl}/v2/keys/a`);
    await ask("PUT", `${urls[0]}?value=1`);

    for (const url of urls) {
      await until(`the key at ${url}`, async () => {
        const answer = JSON.parse(await ask("GET", url)) as { node?: { value: string } };
        return answer.node?.value === "1" ? true : null;
      });
    }
    expect(all[0]?.member.process.log).toMatch(
      / I \| etcdmain: peerTLS: cert = \S+m1\.crt, key = \S+m1\.key, ca = , trusted-ca = \S+authority\.crt, client-cert-auth = true\n/,
    );
    expect(all[0]?.member.process.log).toMatch(
      / I \| etcdmain: clientTLS: cert = \S+m1\.crt, key = \S+m1\.key, ca = , trusted-ca = , client-cert-auth = false\n/,
    );
    // The version is only raised above the first guess when the members could ask each other.
    const version = await until("the cluster version", async () => {
      const { etcdcluster } = JSON.parse(await ask("GET", `${all[0]?.member.clientUrl}/version`)) as {
        etcdcluster: string;
      };
      return etcdcluster === "2.3.0" ? etcdcluster : null;
    });
    expect(version).toBe("2.3.0");

    // Nothing breaks at once when a renewal forgets where the member is.
    for (const { member } of all) expect(member.process.log).not.toMatch(/does not name|is not for there/);
    makeCertificate(dir, "m1", { authority, host: "192.0.2.1" });
    await all[0]?.member.process.logged(/look for this one at \S+, which its certificate does not name/);
    await all[0]?.member.process.logged(
      /clients look for this member at \S+, and its certificate is not for there/,
    );
  });

  test.each([
    [
      "--client-cert-auth and --trusted-ca-file",
      (ca: string) => ["--client-cert-auth", "--trusted-ca-file", ca],
    ],
    ["--ca-file", (ca: string) => ["--ca-file", ca]],
  ])("with %s only clients with a certificate are served", async (_, flagsFor) => {
    const { member: made, files } = await secureMember("demanding");
    await using member = made;
    await member.start([
      ...initialCluster([member]),
      ...peerFlags(files),
      ...clientFlags(files),
      ...flagsFor(authority.cert),
    ]);
    const host = new URL(member.clientUrl).hostname;
    const own = makeCertificate(dir, "client", { authority, host });
    const foreign = makeCertificate(dir, "foreign", { authority: stranger, host });
    const url = `${member.clientUrl}/version`;

    expect(await ask("GET", url, own)).toContain("etcdserver");
    await expect(ask("GET", url)).rejects.toThrow();
    await expect(ask("GET", url, foreign)).rejects.toThrow();
  });

  test("a certificate that is signed with SHA-1 is refused with its reason, and gets in by the setting that the manual names", async () => {
    const { member: made, files } = await secureMember("strict");
    await using member = made;
    const host = new URL(member.clientUrl).hostname;
    const old = makeCertificate(dir, "old-client", { authority, host, isOld: true });
    const demand = ["--client-cert-auth", "--trusted-ca-file", authority.cert];
    const flags = [...initialCluster([member]), ...peerFlags(files), ...clientFlags(files), ...demand];
    const url = `${member.clientUrl}/version`;
    // By itself this client would not even load it.
    const lenient = { ciphers: "DEFAULT@SECLEVEL=0" };

    await member.start(flags);
    await expect(ask("GET", url, old, lenient)).rejects.toThrow();
    await member.process.logged(
      /refused a client's certificate.*UNSPECIFIED: most often it is signed with SHA-1/,
    );
    await member.crash();
    member.env = { NODE_OPTIONS: "--tls-cipher-list=DEFAULT@SECLEVEL=0" };
    await member.start(flags);

    expect(await ask("GET", url, old, lenient)).toContain("etcdserver");
  });

  const BOTH = "extendedKeyUsage=serverAuth,clientAuth";
  const CALLED =
    /peerTLS: \S+ is refused by members that are called with it: .* needs clientAuth .*digitalSignature/;
  test.each([
    ["is for servers only", { extensions: ["extendedKeyUsage=serverAuth"] }, CALLED],
    [
      "is for anything, which OpenSSL does not know",
      { extensions: ["extendedKeyUsage=serverAuth,anyExtendedKeyUsage"] },
      CALLED,
    ],
    ["may not sign", { extensions: [BOTH, "keyUsage=keyEncipherment,dataEncipherment"] }, CALLED],
    ["is for servers in Netscape's words", { extensions: [BOTH, "nsCertType=server"] }, CALLED],
    [
      "is for clients only",
      { extensions: ["extendedKeyUsage=clientAuth"] },
      /who connects here: .* needs serverAuth/,
    ],
    ["has a key for coins", { curve: "secp256k1" }, /on the curve secp256k1, which most programs refuse/],
    [
      "has the name of its authority",
      { subject: "authority", extensions: ["authorityKeyIdentifier=none", "subjectKeyIdentifier=none"] },
      /as self-signed, because it has the subject of its authority/,
    ],
    [
      "has an extension that nobody knows",
      { extensions: ["1.2.3.4=critical,DER:0500"] },
      /`openssl verify -purpose sslserver/,
    ],
  ])("a certificate that %s is told of at the start", async (_name, kind, warning) => {
    const { member, files } = await secureMember("odd");
    await using _ = member;
    makeCertificate(dir, "odd", { authority, host: new URL(member.peerUrl).hostname, ...kind });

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

  test.each(["a flag", "the machine"])(
    "a member starts whose authority has an unusual curve, and is named by %s",
    async (who) => {
      const { member } = await secureMember("below-odd");
      await using _ = member;
      const odd = makeAuthority(dir, "odd-authority", "brainpoolP256r1");
      const files = makeCertificate(dir, "below-odd", {
        authority: odd,
        host: new URL(member.peerUrl).hostname,
      });
      const own = ["--cert-file", files.cert, "--key-file", files.key];
      const forPeers =
        who === "a flag" ? peerFlags(files, odd.cert) : own.map((word) => word.replace(/^--/, "--peer-"));
      member.env = { NODE_EXTRA_CA_CERTS: odd.cert };

      await member.start([...initialCluster([member]), ...own, ...forPeers]);

      expect(member.process.log.includes("has an authority whose key is on the curve brainpoolP256r1")).toBe(
        who === "a flag",
      );
    },
  );

  test("nothing is held against a certificate until it is replaced by one that will be refused", async () => {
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
    expect(member.process.log).not.toContain("is refused by");

    const host = new URL(member.peerUrl).hostname;
    makeCertificate(dir, "renewed", { authority, host, extensions: [BOTH, "keyUsage=keyEncipherment"] });

    await member.process.logged(CALLED);
  });

  test("without a demand for certificates none is asked for, and old versions of TLS are refused", async () => {
    const { member: made, files } = await secureMember("open");
    await using member = made;
    await member.start([
      ...initialCluster([member]),
      ...peerFlags(files),
      ...clientFlags(files),
      "--trusted-ca-file",
      authority.cert,
    ]);
    const url = `${member.clientUrl}/version`;

    expect(await ask("GET", url)).toContain("etcdserver");
    // Who comes from etcd 3.4, where the authority is enough, hears that the door is open.
    expect(member.process.log).toContain(
      ` W | etcdmain: clientTLS: whoever reaches ${member.clientUrl} gets in without a certificate: to demand one takes --client-cert-auth, unlike in etcd 3.4\n`,
    );
    expect(member.process.log).not.toContain("peerTLS: whoever reaches");
    await expect(
      ask("GET", url, null, { maxVersion: "TLSv1.1", minVersion: "TLSv1", ciphers: "ALL:@SECLEVEL=0" }),
    ).rejects.toThrow(/protocol version|alert/);
  });

  test("an authority that ends before the certificates that it has signed is told of", async () => {
    const { member: made } = await secureMember("outliving");
    await using member = made;
    const host = new URL(member.clientUrl).hostname;
    const files = makeCertificate(dir, "outliving", { authority, host, days: 365 });

    await member.start([...initialCluster([member]), ...peerFlags(files), ...clientFlags(files)]);

    const log =
      / W \| etcdmain: peerTLS: \S+outliving\.crt was signed by CN=authority, which expires in 1 days, on /;
    expect(member.process.log).toMatch(log);
    const end = Date.parse(new X509Certificate(readFileSync(authority.cert)).validTo) / 1_000;
    const page = await ask("GET", `${member.clientUrl}/metrics`);
    expect(page).toContain(`\nkv_certificate_expiry_timestamp_seconds{kind="peer"} ${end}\n`);
  });

  test("the end of the last authority whose clients get in is told of", async () => {
    const { member: made } = await secureMember("lasting");
    await using member = made;
    const host = new URL(member.clientUrl).hostname;
    const lasting = { cert: renewAuthority(dir, "lasting-authority", authority, 365), key: authority.key };
    const files = makeCertificate(dir, "lasting", { authority: lasting, host, days: 100 });
    const demand = ["--client-cert-auth", "--trusted-ca-file", stranger.cert];

    await member.start([
      ...initialCluster([member]),
      ...peerFlags(files, lasting.cert),
      ...clientFlags(files),
      ...demand,
    ]);

    expect(member.process.log).toMatch(
      / W \| etcdmain: clientTLS: CN=stranger is the last authority whose certificates get in here, and expires in 1 days, on /,
    );
    expect(member.process.log).not.toContain("peerTLS: CN=");
  });

  test("an authority that another one has signed is enough for who dials, and who listens tells what is missing", async () => {
    const { member: made } = await secureMember("issued");
    await using member = made;
    const host = new URL(member.clientUrl).hostname;
    const issuing = makeIntermediate(dir, "issuing", authority);
    const files = makeCertificate(dir, "issued", { authority: issuing, host });
    const pairs = [...clientFlags(files), "--peer-cert-file", files.cert, "--peer-key-file", files.key];
    const demand = ["--client-cert-auth", "--trusted-ca-file", issuing.cert];
    await member.start([...initialCluster([member]), ...pairs, ...demand]);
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
    expect(proxy.log).not.toContain("do not get in here");
    expect(member.process.log).toContain(
      " W | etcdmain: clientTLS: certificates of CN=issuing do not get in here: put that of CN=authority, which has signed it, into the file of trusted authorities as well\n",
    );
  });

  test("a certificate that has signed itself gets in where it is trusted, and lacks no authority", async () => {
    const { member: made, files } = await secureMember("trusting");
    await using member = made;
    const own = makeSelfSigned(dir, "self-signed");
    const demand = ["--client-cert-auth", "--trusted-ca-file", own.cert];

    await member.start([...initialCluster([member]), ...peerFlags(files), ...clientFlags(files), ...demand]);

    expect(await ask("GET", `${member.clientUrl}/version`, own)).toContain("etcdserver");
    expect(member.process.log).not.toContain("do not get in here");
  });

  test("kvctl and the client believe a server by the authority that has signed for it, without the one above", async () => {
    const issuing = makeIntermediate(dir, "issuing-servers", authority);
    const files = makeCertificate(dir, "server", { authority: issuing, host: "127.0.0.1" });
    const pair = { cert: readFileSync(files.cert), key: readFileSync(files.key) };
    const node = '{"key":"/a","value":"1","modifiedIndex":1,"createdIndex":1}';
    const server = createSecureServer(pair, (_, response) => response.end(`{"action":"get","node":${node}}`));
    onTestFinished(() => void server.close());
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
    await using client = new Client({ endpoints: [url], tls: { ca: readFileSync(issuing.cert) } });

    expect((await client.keys.get("/a")).node.value).toBe("1");
    const words = ["--no-sync", "--endpoints", url, "--ca-file", issuing.cert, "get", "/a"];
    expect(await outputOf(process.execPath, [KVCTL, ...words])).toBe("1\n");
  });

  test("an authority that was renewed with its key does not end with its former certificate", async () => {
    const { member: made } = await secureMember("renewed");
    await using member = made;
    const host = new URL(member.clientUrl).hostname;
    const files = makeCertificate(dir, "renewed", { authority, host, days: 100 });
    const both = join(dir, "both.crt");
    const renewed = renewAuthority(dir, "authority", authority, 365);
    await writeFile(both, (await readFile(authority.cert, "utf8")) + (await readFile(renewed, "utf8")));

    await member.start([...initialCluster([member]), ...peerFlags(files, both), ...clientFlags(files)]);

    const end = Date.parse(new X509Certificate(readFileSync(files.cert)).validTo) / 1_000;
    const page = await ask("GET", `${member.clientUrl}/metrics`);
    expect(page).toContain(`\nkv_certificate_expiry_timestamp_seconds{kind="peer"} ${end}\n`);
    expect(member.process.log).not.toContain("was signed by");
  });

  test.each(["shown", "trusted"])("but it does where the renewed one is only %s", async (where) => {
    const { member: made } = await secureMember("of-half");
    await using member = made;
    const host = new URL(member.clientUrl).hostname;
    const root = { ...authority, cert: renewAuthority(dir, "authority", authority, 365) };
    const former = makeIntermediate(dir, "half", root);
    const renewed = { ...former, cert: renewAuthority(dir, "half", former, 200, root) };
    const files = makeCertificate(dir, "of-half", { authority: renewed, host, days: 100 });
    const trusted = join(dir, "half-trusted.crt");
    await writeFile(files.cert, joined(files, where === "shown" ? renewed : former));
    await writeFile(trusted, where === "shown" ? joined(former, root) : joined(former, renewed, root));

    await member.start([...initialCluster([member]), ...peerFlags(files, trusted), ...clientFlags(files)]);

    const end = Date.parse(new X509Certificate(readFileSync(former.cert)).validTo) / 1_000;
    const page = await ask("GET", `${member.clientUrl}/metrics`);
    expect(page).toContain(`\nkv_certificate_expiry_timestamp_seconds{kind="peer"} ${end}\n`);
    expect(member.process.log).toMatch(
      /peerTLS: .* was signed by CN=half, .*counts only when it is in each file/,
    );
  });

  test("a new certificate that lacks the authority between it and the root is told of", async () => {
    const { member: made, files } = await secureMember("chainless");
    await using member = made;
    await member.start([...initialCluster([member]), ...peerFlags(files), ...clientFlags(files)]);
    const host = new URL(member.clientUrl).hostname;

    makeCertificate(dir, "chainless", { authority: makeIntermediate(dir, "between", authority), host });

    await member.process.logged(/no authority that is trusted here vouches for/);
    expect(member.process.log).toMatch(
      /peerTLS: no authority that is trusted here vouches for \S*chainless.crt/,
    );
  });
});

describe.runIf(hasOpenssl)("certificates are read again when their files change", () => {
  test.each(["kv", "node"])("new clients see the new one, old ones go on (engine %s)", async (engine) => {
    const { member: made, files: first } = await secureMember(`rotating-${engine}`);
    await using member = made;
    const host = new URL(member.clientUrl).hostname;
    const [second, third] = ["second", "third"].map((name) =>
      makeCertificate(dir, name, { authority, host }),
    );
    if (second === undefined || third === undefined) throw new Error("unreachable");
    // As certificate managers do it: the files are behind a link that is replaced by another one.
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
    const poll = ask("GET", `${key}?wait=true`);
    expect(await serialAt(member.clientUrl)).toBe(serialOf(first));

    await publish(store, "v2", second);
    await until("the second certificate", async () => isShown(member.clientUrl, second));

    await writeFile(files.cert, "-----BEGIN CERT"); // half written
    await member.process.logged(/ W \| etcdmain: clientTLS: changed files cannot be used/);
    expect(await serialAt(member.clientUrl)).toBe(serialOf(second));

    await copyFile(third.key, files.key); // a key of another certificate, until that one follows
    await member.process.logged(/cannot be used(?:.|\n)*cannot be used/);
    expect(await serialAt(member.clientUrl)).toBe(serialOf(second));
    await copyFile(third.cert, files.cert);
    await until("the third certificate", async () => isShown(member.clientUrl, third));

    await ask("PUT", `${key}?value=1`);
    expect(await poll).toContain('"value":"1"'); // it has waited through all of this on its first connection
    expect(member.process.log.match(/cannot be used/g)).toHaveLength(2); // once for each broken state
    expect(member.process.log).toContain(`certificate ${serialOf(third)}, valid until `);
  });

  test("three members change to another authority, one step at a time, and go on", async () => {
    const all = await Promise.all(["c1", "c2", "c3"].map(secureMember));
    await using stack = new AsyncDisposableStack();
    for (const { member } of all) stack.use(member);
    const [one, two, three] = all;
    if (one === undefined || two === undefined || three === undefined) throw new Error("unreachable");
    const trusted = join(dir, "trusted.crt");
    await copyFile(authority.cert, trusted);
    const shared = initialCluster(all.map(({ member }) => member));
    await Promise.all(
      all.map(({ member, files }) =>
        member.start([...shared, ...peerFlags(files, trusted), ...clientFlags(files)]),
      ),
    );
    const former = { cert: join(dir, "former.crt"), key: join(dir, "former.key") };
    await copyFile(one.files.cert, former.cert);
    await copyFile(one.files.key, former.key);
    const successor = makeAuthority(dir, "successor");
    const changes = (count: number): Promise<unknown> =>
      Promise.all(
        all.map(({ member }) =>
          until(`change ${count} of ${member.name}`, () =>
            (member.process.log.match(/ peerTLS: new connections use the changed files/g) ?? []).length >=
            count
              ? true
              : null,
          ),
        ),
      );

    // 1. both authorities are trusted; 2. members get certificates of the new one; 3. only that one is trusted.
    const both = (await readFile(authority.cert, "utf8")) + (await readFile(successor.cert, "utf8"));
    await writeFile(trusted, both);
    await changes(1);
    for (const { member, files } of all) {
      const host = new URL(member.peerUrl).hostname;
      const next = makeCertificate(dir, `${member.name}-next`, { authority: successor, host });
      await copyFile(next.key, files.key);
      await copyFile(next.cert, files.cert);
    }
    await changes(2);
    await copyFile(successor.cert, trusted);
    await changes(3);

    // The third reads everything at its start: it trusts only what the others have learned to show, and they must accept it.
    await three.member.crash();
    await three.member.start([...peerFlags(three.files, trusted), ...clientFlags(three.files)]);
    await two.member.crash();
    const url = `${one.member.clientUrl}/v2/keys/after`;
    await until("a write by the first and the third", async () =>
      (await ask("PUT", `${url}?value=1`, null, { ca: readFileSync(successor.cert) })).includes('"value":"1"')
        ? true
        : null,
    );
    const version = `${one.member.peerUrl}/version`;
    const trusting = { ca: readFileSync(successor.cert) };
    expect(await ask("GET", version, three.files, trusting)).toContain("etcdserver");
    await expect(ask("GET", version, former, trusting)).rejects.toThrow();
  });
});

/** Puts a pair where `current` leads to, in one step. */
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

/** The serial number of the certificate that a new connection is shown. */
async function serialAt(url: string): Promise<string> {
  const { hostname, port } = new URL(url);
  const { promise, resolve, reject } = Promise.withResolvers<string>();
  const socket = connect({ host: hostname, port: Number(port), ca: readFileSync(authority.cert) }, () =>
    resolve(socket.getPeerCertificate().serialNumber),
  ).on("error", reject);
  try {
    return await promise;
  } finally {
    socket.destroy();
  }
}

async function isShown(url: string, files: CertificateFiles): Promise<true | null> {
  return (await serialAt(url)) === serialOf(files) ? true : null;
}

describe.runIf(hasOpenssl)("certificates that cannot be used: a line at level C, status 1", () => {
  const secure = ["--listen-client-urls=https://127.0.0.1:0", "--advertise-client-urls=https://127.0.0.1:0"];
  const plainPeer = ["--listen-peer-urls=http://127.0.0.1:0"];
  const cases: readonly (readonly [name: string, flags: () => readonly string[], reason: () => string])[] = [
    [
      "client URL without certificate",
      () => [],
      () => "cannot listen on TLS for given listener: KeyFile and CertFile are not presented",
    ],
    [
      "peer URL without certificate",
      () => ["--listen-peer-urls=https://127.0.0.1:0"],
      () => "cannot listen on TLS for https://127.0.0.1:0: KeyFile and CertFile are not presented",
    ],
    [
      "certificate without key",
      () => ["--cert-file", authority.cert],
      () => `KeyFile and CertFile must both be present[key: , cert: ${authority.cert}]`,
    ],
    [
      "missing file",
      () => ["--cert-file", join(dir, "nope.crt"), "--key-file", authority.key],
      () => `open ${join(dir, "nope.crt")}: no such file or directory`,
    ],
    [
      "no PEM",
      () => ["--cert-file", join(dir, "junk"), "--key-file", authority.key],
      () => `tls: failed to find any PEM data in certificate input (${join(dir, "junk")})`,
    ],
    [
      "no PEM as a key",
      () => ["--cert-file", authority.cert, "--key-file", join(dir, "junk")],
      () => `tls: failed to find any PEM data in key input (${join(dir, "junk")})`,
    ],
    [
      "key of another certificate",
      () => ["--cert-file", authority.cert, "--key-file", stranger.key],
      () => `tls: private key does not match public key (${stranger.key}, ${authority.cert})`,
    ],
    [
      "key that cannot be read",
      () => ["--cert-file", authority.cert, "--key-file", join(dir, "bad.key")],
      () => `tls: failed to parse private key (${join(dir, "bad.key")})`,
    ],
    [
      "key with a password",
      () => ["--cert-file", authority.cert, "--key-file", join(dir, "locked.key")],
      () =>
        `tls: failed to parse private key: it has a password, which nobody could be asked for; \`openssl pkey -in OLD -out NEW\` writes it without (${join(dir, "locked.key")})`,
    ],
    [
      "certificate behind its authority",
      () => ["--cert-file", join(dir, "behind.crt"), "--key-file", stranger.key],
      () =>
        `tls: private key does not match public key: its certificate must be the first one in the file (${stranger.key}, ${join(dir, "behind.crt")})`,
    ],
    [
      "authority that is cut off",
      () => [...clientFlags(authority), "--trusted-ca-file", join(dir, "cut.crt")],
      () => `x509: malformed certificate (${join(dir, "cut.crt")})`,
    ],
    [
      "missing authority",
      () => [...clientFlags(authority), "--trusted-ca-file", join(dir, "nope.crt")],
      () => `open ${join(dir, "nope.crt")}: no such file or directory`,
    ],
  ];

  test.each(cases)("%s", async (_, flags, reason) => {
    await writeFile(join(dir, "junk"), "junk");
    await writeFile(join(dir, "cut.crt"), "-----BEGIN CERTIFICATE-----\nAAAA\n");
    await writeFile(join(dir, "bad.key"), "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n");
    await writeFile(join(dir, "locked.key"), "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n");
    const chain = await Promise.all([authority, stranger].map(({ cert }) => readFile(cert, "utf8")));
    await writeFile(join(dir, "behind.crt"), chain.join(""));
    await using server = new ServerProcess([...plainPeer, ...secure, ...flags()], { cwd: dir });

    const { code } = await server.exit();

    expect(server.log).toContain(` C | etcdmain: ${reason()}\n`);
    expect(code).toBe(1);
  });
});
