import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import { configFrom } from "./config.ts";
import { readConfigFile } from "./config-file.ts";
import { FlagSet } from "./flag-set.ts";

const dir = await mkdtemp(join(tmpdir(), "kvd-config-"));
const path = join(dir, "kvd.yml");
afterAll(() => rm(dir, { recursive: true }));

async function read(contents: string | Uint8Array): Promise<FlagSet> {
  await writeFile(path, contents);
  return readConfigFile(path);
}

const FILE = `# Member a
name: 007
data-dir: /var/lib/größe # not /tmp
wal-dir:
discovery: ""
cors: ~
proxy: off
snapshot-count: "500"
strict-reconfig-check: True
debug: no
listen-client-urls: &clients https://10.0.0.1:2379
advertise-client-urls: *clients
listen-peer-urls: [http://10.0.0.1:2380, http://10.0.0.1:7001]
initial-cluster: >
  007=http://10.0.0.1:2380,
  b=http://10.0.0.2:2380
client-transport-security:
  cert-file: a.crt
  key-file: 'a.key'
  trusted-ca-file: ca.crt
  client-cert-auth: yes
  auto-tls: off
peer-transport-security:
  trusted-ca-file: ca.crt
  client-cert-auth: true
  allowed-cn:
`;

const EQUIVALENT = `--name=007 --data-dir=/var/lib/größe --snapshot-count=500 --strict-reconfig-check
  --listen-client-urls=https://10.0.0.1:2379 --advertise-client-urls=https://10.0.0.1:2379
  --listen-peer-urls=http://10.0.0.1:2380,http://10.0.0.1:7001
  --initial-cluster=007=http://10.0.0.1:2380,b=http://10.0.0.2:2380
  --cert-file=a.crt --key-file=a.key --trusted-ca-file=ca.crt --client-cert-auth
  --peer-trusted-ca-file=ca.crt --peer-client-cert-auth`.split(/\s+/);

test.each([
  ["UTF-8", FILE],
  ["a BOM and CRLF", `\uFEFF${FILE.replaceAll("\n", "\r\n")}`],
  ["CR", FILE.replaceAll("\n", "\r")],
  ["no-break spaces", FILE.replaceAll(": ", ":\u00A0").replaceAll("\n  ", "\n\u00A0 ")],
  ["document markers", `---\n${FILE}...\n`],
])("a file with %s gives the same configuration as its flags", async (_, contents) => {
  const flags = new FlagSet();
  flags.parse(EQUIVALENT);

  expect(configFrom(await read(contents))).toStrictEqual(configFrom(flags));
});

test("v3 tuning, pprof and cipher suites without TLS are ignored", async () => {
  const flags = await read(
    "quota-backend-bytes: 0\nlog-outputs: [stderr]\nenable-pprof: true\ncipher-suites: [A]",
  );

  expect(flags.ignored).toStrictEqual([
    "quota-backend-bytes",
    "log-outputs",
    "enable-pprof",
    "cipher-suites",
  ]);
  expect(configFrom(flags).server.name).toBe("default");
});

test("the initial cluster defaults to this member at its advertised URLs", async () => {
  const flags = await read("name: a\ninitial-advertise-peer-urls: http://10.0.0.1:2380\ninitial-cluster:");

  expect(configFrom(flags).server.initialCluster).toBe("a=http://10.0.0.1:2380");
});

test.each([
  ["{ trusted-ca-file: ca.crt }", false, true],
  ["{ trusted-ca-file: ca.crt, client-cert-auth: }", false, true],
  ["{ trusted-ca-file: ca.crt, client-cert-auth: true }", true, false],
  ["{ trusted-ca-file: ca.crt, client-cert-auth: false }", false, false],
  ["{ cert-file: a.crt }", false, false],
])("the section %s requires certificates: %s, and stops a start: %s", async (section, isRequired, stops) => {
  const listeners = ["listen-client", "advertise-client", "listen-peer"].map(
    (name) => `${name}-urls: https://127.0.0.1:1\n`,
  );
  const { clientTls, peerTls, certAuthErrors } = configFrom(
    await read(
      `${listeners.join("")}client-transport-security: ${section}\npeer-transport-security: ${section}`,
    ),
  );

  expect([clientTls.clientCertAuth, peerTls.clientCertAuth]).toStrictEqual([isRequired, isRequired]);
  expect([certAuthErrors.client !== null, certAuthErrors.peer !== null]).toStrictEqual([stops, stops]);
});

test("own keys override merged ones, and the first merged mapping overrides the second", async () => {
  const flags = await read(`x-first: &first { key-file: first }
client-transport-security: &tls { cert-file: client, key-file: client, trusted-ca-file: client }
peer-transport-security:
  cert-file: own
  <<: [*first, *tls]
<<: { name: merged }`);

  expect(configFrom(flags)).toMatchObject({
    server: { name: "merged" },
    peerTls: { certFile: "own", keyFile: "first", trustedCaFile: "client" },
  });
});

test("a whole number may be written as a float, and a name stays text", async () => {
  const flags = await read("snapshot-count: 1e+06\nelection-timeout: 1.5E3\nmax-wals: 7.0\nname: 1e3");

  expect(configFrom(flags).server).toMatchObject({
    snapshotCount: 1e6,
    electionMs: 1500,
    maxWals: 7,
    name: "1e3",
  });
});

test("settings without an effect are ignored", async () => {
  const flags = await read(`v2-deprecation: not-yet
enable-log-rotation: true
listen-client-urls: https://a:1
client-transport-security: { auto-tls: true, cert-file: a.crt }`);

  expect(flags.ignored).toStrictEqual(["v2-deprecation", "enable-log-rotation", "auto-tls"]);
});

test("a takeover keeps requiring certificates despite client-cert-auth: false, as etcd 3 does", async () => {
  const flags = await read(
    "take-over-v3-data: true\nclient-transport-security: { trusted-ca-file: ca.crt, client-cert-auth: false }",
  );

  expect(configFrom(flags).clientTls.clientCertAuth).toBe(true);
});

describe("errors", () => {
  test.each([
    ["name: a\ndata_dir: x", ":2: data_dir: unknown key; did you mean data-dir?"],
    ["name: a\n\nname: b", `:3: name: already set at ${path}:1`],
    ["election-timeout: 1s", ':1: election-timeout: invalid value "1s": expected a whole number'],
    ["debug: maybe", ':1: debug: invalid value "maybe": expected true or false'],
    ["listen-peer-urls: a:2380", ':1: listen-peer-urls: invalid value "a:2380": URL scheme'],
    ["data-dir: [a, b]", ":1: data-dir: expected a single value"],
    ["data-dir: {{ dir }}", ":1: data-dir: expected a single value"],
    ["cors: [[a]]", ":1: cors: expected a value or a list of values"],
    ["peer-cert-file: a", ":1: peer-cert-file: not a top-level key; indent it as cert-file under peer-"],
    ["client-transport-security: true", ":1: client-transport-security: expected indented keys"],
    ["peer-transport-security:\n  certfile: a", ":2: peer-transport-security.certfile: unknown key; did you"],
    [
      "peer-transport-security:\n  auto-tls: on\nlisten-peer-urls: https://a:1",
      ":2: peer-transport-security.auto-tls: not supported: kvd",
    ],
    ["cipher-suites: [A]\npeer-transport-security: { cert-file: a }", ":1: cipher-suites: not supported"],
    ["snapshot-count: 10.000", ':1: snapshot-count: invalid value "10.000": expected a whole number'],
    ["snapshot-count: 1.25e1", "expected a whole number"],
    ["name: a\n<<: b", ":2: <<: expected a mapping"],
    ["x-a: &a { <<: *a }", ":1: <<: circular"],
    ["config-file: other.yml", ":1: config-file: allowed only on the command line"],
    ["name: a\n\tdebug: true", ": invalid YAML"],
    ["name:a\ndebug: true", ':1: invalid YAML: expected "key: value"'],
    ["name: a\n---\nname: b", ":2: invalid YAML: more than one document"],
    ["host-whitelist: *.example.com", ":1: unknown alias; quote"],
    ["ETCD_NAME=a\nETCD_DATA_DIR=b", ':1: expected settings of the form "key: value"'],
    ["# name: a\n", ": file has no settings"],
    ["name: \0", ": not a text file"],
  ])("%j is rejected with %s", async (contents, message) => {
    await expect(read(contents)).rejects.toThrow(message);
    await expect(read(contents)).rejects.toThrow(path);
  });

  test("UTF-16 is rejected", async () => {
    await expect(read(Buffer.from("\ufeffname: a", "utf16le"))).rejects.toThrow("not a text file in UTF-8");
  });

  test("a Latin-1 value is rejected instead of naming another directory", async () => {
    await expect(read(Buffer.from("data-dir: größe", "latin1"))).rejects.toThrow(
      ":1: data-dir: value is not",
    );
  });

  test("a file above the size limit is rejected", async () => {
    await expect(read(`name: a\n#${"x".repeat(2 ** 20)}`)).rejects.toThrow("larger than 1 MiB");
  });

  test("a conflict names the lines of both keys", async () => {
    const flags = await read("heartbeat-interval: 500\nelection-timeout: 1000");

    expect(() => configFrom(flags)).toThrow(`(${path}:2: election-timeout, ${path}:1: heartbeat-interval)`);
  });
});

test("reads a request limit as Helm writes it, and rejects an invalid one", async () => {
  expect(configFrom(await read("max-request-bytes: 1.048576e+07")).server.maxRequestBytes).toBe(10_485_760);
  for (const value of ["[1, 2]", "10k"])
    await expect(read(`max-txn-ops: ${value}`), value).rejects.toThrow("max-txn-ops");
});
