// Checks that --check-config fails if and only if the start does, for listeners, TLS settings and data directories.
// Members start in this process, because hundreds of processes would take minutes.

import { once } from "node:events";
import { existsSync, globSync, mkdtempSync, rmSync, statSync, writeFileSync } from "node:fs";
import { access } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ConnectionLimit, StartError } from "@kv/server";
import { afterAll, expect, onTestFinished, test, vi } from "vitest";
import { makeCa, makeCertificate, writeCrl } from "../../../../testing/harness/certificates.ts";
import { seededRandom } from "../../../../testing/harness/covering-rows.ts";
import { freePort } from "../../../../testing/support/free-port.mjs";
import { sampled } from "../../../../testing/support/sampled.mjs";
import { unpackArchive } from "../../../../testing/support/unpack-archive.mjs";
import { checkConfig } from "../../src/check-config.ts";
import { configFrom, type KvdConfig } from "../../src/config/config.ts";
import { FlagSet } from "../../src/config/flag-set.ts";
import { KvdError } from "../../src/errors.ts";
import { checkListenUrls } from "../../src/http/listen-addresses.ts";
import { Listeners } from "../../src/http/listeners.ts";
import { createLogger } from "../../src/log/logger.ts";
import { start } from "../../src/start.ts";

// Root passes every permission check, so a test has to inject the failure.
vi.mock(import("node:fs/promises"), async (importOriginal) => {
  const original = await importOriginal();
  return { ...original, access: vi.fn<typeof access>(original.access) };
});

const FIXTURES = join(import.meta.dirname, "../../../../packages/server/fixtures");
const dir = mkdtempSync(join(tmpdir(), "kvd-check-"));
afterAll(() => rmSync(dir, { recursive: true, force: true }));

const logger = createLogger({ format: "etcd", level: "error", packageLevels: new Map() }, { write() {} });
const ca = makeCa(dir, "ca");
const { cert, key } = makeCertificate(dir, "member", { ca, host: "127.0.0.1" });
const crl = writeCrl(join(dir, "crl"), ca, []);
const empty = join(dir, "empty");
writeFileSync(empty, "");
const BAD_FILES = [join(dir, "missing"), dir, empty, ca.key, ca.cert, crl];
const PORTS = [await freePort(), await freePort(), await freePort(), await freePort()];
const IPV6_HOSTS = (await hasIpv6()) ? ["[::1]", "[0::1]", "[::]"] : [];
const HOSTS = ["127.0.0.1", "localhost", "0.0.0.0", ...IPV6_HOSTS];

test("the check fails if and only if the start does, and writes no file", async () => {
  const outcomes = new Set<string>();
  for (let seed = 1; seed <= sampled(200); seed++) {
    const dataDir = join(dir, `data-${seed}`);
    const args = [`--data-dir=${dataDir}`, ...randomFlags(seed)];

    const checked = await outcomeOf(() => checkConfig(configOf(args), logger));
    expect(existsSync(dataDir)).toBe(false);
    const started = await outcomeOf(async () => (await start(configOf(args), logger)).close());

    expect(checked, `seed ${seed}: ${args.join(" ")}`).toBe(started);
    outcomes.add(started.split(":", 1).join());
    rmSync(dataDir, { recursive: true, force: true });
  }
  expect([...outcomes]).toEqual(expect.arrayContaining(["ok", "E_LISTEN", "E_TLS"]));
});

const AUTO = "--initial-cluster-state=auto";
const EXISTING = "--initial-cluster-state=existing";
const OPEN_TLS = [
  "--listen-client-urls=https://127.0.0.1:0",
  `--cert-file=${cert}`,
  `--key-file=${key}`,
  `--trusted-ca-file=${ca.cert}`,
  "--client-cert-auth=false",
];

test.for<[fixture: string, flags: string[], expected: string]>([
  ["etcd-3/etcd-3.5", ["--take-over-v3-data", "--feature-level=1"], "v3-data-hidden"],
  ["etcd-3/etcd-3.5", ["--take-over-v3-data"], "ok"],
  ["etcd-3/etcd-3.5", [], "v3-data-present"],
  ["1.5.0/data", [AUTO], "auto-needs-level"],
  ["1.5.0/data", [AUTO, "--initial-feature-level=3"], "auto-needs-level"],
  ["1.5.0/data", [AUTO, "--feature-level=3"], "ok"],
  ["1.5.0/level-1/data", [AUTO], "ok"],
  ["1.5.0/level-3/data", [AUTO], "ok"],
  ["1.5.0/restored-3/data", [AUTO], "ok"],
  ["1.5.0/data", [`--wal-dir=${join(dir, "no-wal")}`], "wal-not-moved"],
  ["1.5.0/from-etcd/data", OPEN_TLS, "takeover-mtls-required"],
  ["1.5.0/level-3/data", OPEN_TLS, "ok"],
  ["1.5.0/data", [EXISTING], "ok"],
  ["", [EXISTING], "join-no-peers-listed"],
  ["", ["--name=other"], "name-not-in-initial-cluster"],
])("with the data of %j and %j, the check and the start give %s", async ([fixture, flags, expected]) => {
  const root = mkdtempSync(join(dir, "recorded-"));
  if (fixture !== "") unpackArchive(join(FIXTURES, `${fixture}.tar.gz`), root);
  const dataDir = existsSync(join(root, "a")) ? join(root, "a") : root;
  // A member that has joined a cluster after its takeover lacks this file.
  rmSync(join(dataDir, "member/replace-etcd3"), { force: true });
  const config = memberConfigOf(dataDir, flags);
  const files = (): unknown => globSync(`${root}/**`).map((path) => [path, statSync(path).mtimeMs]);
  const before = files();

  const checked = await outcomeOf(() => checkConfig(config, logger));
  expect(files()).toEqual(before);
  const started = await outcomeOf(async () => {
    const running = await start(config, logger);
    // The member holds the directory's lock.
    await checkConfig(config, logger).finally(() => running.close());
  });

  expect([checked.split(" ").at(-1), started]).toEqual([expected, checked]);
});

test.for<[removed: string, expected: string, warnings: string[]]>([
  ["member/wal", "wal-lost", []],
  ["member/{wal,snap/*}", "ok", ["wal-missing"]],
  ["member", "ok", []],
])("without %s, the check and the start give %s and warn of %j", async ([removed, expected, warnings]) => {
  const dataDir = mkdtempSync(join(dir, "incomplete-"));
  unpackArchive(join(FIXTURES, "1.5.0/level-3/data.tar.gz"), dataDir);
  for (const path of globSync(removed, { cwd: dataDir })) rmSync(join(dataDir, path), { recursive: true });
  const config = memberConfigOf(dataDir, []);
  const codes: string[] = [];
  const recorder = createLogger(
    { format: "etcd", level: "warn", packageLevels: new Map() },
    { write: (line) => void codes.push(...(line.match(/(?<=code=)wal-[a-z-]+/) ?? [])) },
  );

  const checked = await outcomeOf(() => checkConfig(config, recorder));
  const checkWarnings = codes.splice(0);
  const started = await outcomeOf(async () => (await start(config, recorder)).close());

  expect([checked.split(" ").at(-1), checkWarnings]).toEqual([expected, warnings]);
  expect([started, codes]).toEqual([checked, warnings]);
});

test.for([true, false])("the check reports whether it found no data (has data: %s)", async (hasData) => {
  const dataDir = mkdtempSync(join(dir, "reported-"));
  if (hasData) unpackArchive(join(FIXTURES, "1.5.0/level-3/data.tar.gz"), dataDir);
  let output = "";
  const recorder = createLogger(
    { format: "etcd", level: "info", packageLevels: new Map() },
    { write: (line) => void (output += line) },
  );

  await checkConfig(memberConfigOf(dataDir, []), recorder);

  expect(output.includes("found no member data")).toBe(!hasData);
});

test("the check rejects a data directory that its user cannot write", async () => {
  const config = memberConfigOf(mkdtempSync(join(dir, "read-only-")), []);
  const denied = Object.assign(new Error("denied"), { code: "EACCES", errno: -13, syscall: "access" });
  vi.mocked(access).mockRejectedValueOnce(denied);
  onTestFinished(() => void vi.mocked(access).mockReset());

  expect(await outcomeOf(() => checkConfig(config, logger))).toBe("E_DATA_DIR: data-dir-inaccessible");
});

test.for<[flags: string[], expected: string]>([
  [["--discovery=nonsense"], "discovery-url-invalid"],
  [["--discovery=http://127.0.0.1:1/x", "--discovery-proxy=ftp://127.0.0.1"], "discovery-proxy-invalid"],
  [["--discovery=http://127.0.0.1:1/x", EXISTING], "discovery-with-existing-cluster"],
  [["--discovery=http://127.0.0.1:1/x", "--discovery-proxy=127.0.0.1:1"], "ok"],
  // The members come from DNS, which the check does not query.
  [["--discovery-srv=kv.invalid", EXISTING], "ok"],
])("the check of %j gives %s", async ([flags, expected]) => {
  const config = configOf([`--data-dir=${join(dir, "data")}`, ...flags]);

  expect((await outcomeOf(() => checkConfig(config, logger))).split(" ").at(-1)).toBe(expected);
});

test("the check rejects a directory as the audit log", async () => {
  const config = configOf([`--data-dir=${join(dir, "data")}`, `--audit-log=${dir}`]);

  await expect(checkConfig(config, logger)).rejects.toMatchObject({ code: "E_LOG_FILE" });
});

test.each(HOSTS.flatMap((first) => HOSTS.map((second) => [first, second])))(
  "the check agrees with the kernel on whether %s and %s can share a port",
  async (...hosts) => {
    const urls = hosts.map((host) => `http://${host}:${PORTS[0]}`);
    const listeners = new Listeners("peers", "kv", { limit: ConnectionLimit.evicting(1, logger), logger });

    const bound = await outcomeOf(() =>
      listeners.listen(urls, () => ({ status: 200, headers: [], body: null })),
    );
    await listeners.close();

    expect((await outcomeOf(() => checkListenUrls(urls))) === "ok").toBe(bound === "ok");
  },
);

/** Returns flags that are mostly valid, so that one mistake rarely hides another. */
function randomFlags(seed: number): readonly string[] {
  const random = seededRandom(seed);
  const pick = <T>(values: readonly T[]): T => values[Math.floor(random() * values.length)]!;
  const sometimes = (odds: number, ...flags: string[]): string[] => (random() < odds ? flags : []);
  const file = (path: string): string => (random() < 0.06 ? pick(BAD_FILES) : path);
  const url = (own: number): string => {
    const port = random() < 0.15 ? pick([...PORTS, 0, 70_000]) : PORTS[own];
    return `${pick(["http", "https"])}://${pick(HOSTS)}:${port}`;
  };
  const replacesEtcd3 = random() < 0.75;
  const etcd3 = (odds: number, ...flags: string[]): string[] =>
    sometimes(replacesEtcd3 ? odds : odds / 10, ...flags);
  const tls = (prefix: string, side: string): string[] => [
    ...sometimes(0.7, `--${prefix}cert-file=${file(cert)}`, `--${prefix}key-file=${file(key)}`),
    ...sometimes(0.03, `--${prefix}key-file=`),
    ...sometimes(
      0.6,
      `--${prefix}trusted-ca-file=${file(ca.cert)}`,
      ...sometimes(0.8, `--${prefix}client-cert-auth=${pick([true, false])}`),
    ),
    ...sometimes(0.03, `--${prefix}client-cert-auth`),
    ...etcd3(0.4, `--${prefix}auto-tls`),
    ...etcd3(0.4, `--${side}-crl-file=${file(crl)}`),
    ...etcd3(0.2, `--${side}-cert-allowed-hostname=a.test,b.test`),
  ];
  return [
    `--replace-etcd3=${replacesEtcd3}`,
    `--http-engine=${pick(["kv", "node"])}`,
    `--listen-peer-urls=${url(0)}`,
    `--listen-client-urls=${[url(1), ...sometimes(0.2, url(3))].join()}`,
    `--advertise-client-urls=http://127.0.0.1:${PORTS[1]}`,
    `--initial-advertise-peer-urls=http://127.0.0.1:${PORTS[0]}`,
    `--initial-cluster=default=http://127.0.0.1:${PORTS[0]}`,
    ...sometimes(0.4, `--listen-metrics-urls=${url(2)}`),
    ...etcd3(0.15, `--listen-client-http-urls=${url(3)}`),
    ...tls("", "client"),
    ...tls("peer-", "peer"),
    ...sometimes(0.05, "--client-cert-user"),
    ...etcd3(0.2, "--peer-cert-allowed-cn=member"),
    ...etcd3(0.15, `--peer-client-cert-file=${file(cert)}`, `--peer-client-key-file=${file(key)}`),
    ...etcd3(0.15, `--self-signed-cert-validity=${pick([0, 1, 100, 100_000])}`),
    ...etcd3(0.15, `--tls-min-version=${pick(["TLS1.2", "TLS1.3"])}`),
    ...etcd3(0.15, `--tls-max-version=${pick(["TLS1.2", "TLS1.3"])}`),
    ...etcd3(0.15, `--cipher-suites=TLS_${pick(["AES_128", "ECDHE_RSA_WITH_AES_128", "X"])}_GCM_SHA256`),
  ];
}

function memberConfigOf(dataDir: string, flags: readonly string[]): KvdConfig {
  return configOf([
    `--data-dir=${dataDir}`,
    // A start that fails leaves its ports to the process's exit.
    "--listen-peer-urls=http://127.0.0.1:0",
    "--listen-client-urls=http://127.0.0.1:0",
    `--advertise-client-urls=http://127.0.0.1:${PORTS[1]}`,
    `--initial-advertise-peer-urls=http://127.0.0.1:${PORTS[0]}`,
    `--initial-cluster=default=http://127.0.0.1:${PORTS[0]}`,
    ...flags,
  ]);
}

function configOf(args: readonly string[]): KvdConfig {
  const flags = new FlagSet();
  flags.parse(args);
  return configFrom(flags);
}

async function outcomeOf(action: () => Promise<void>): Promise<string> {
  try {
    await action();
    return "ok";
  } catch (error) {
    if (!(error instanceof KvdError || error instanceof StartError)) throw error;
    return `${error.code}: ${error.fields?.["code"]}`;
  }
}

async function hasIpv6(): Promise<boolean> {
  const server = createServer().listen(0, "::1");
  const isListening = await once(server, "listening").then(Boolean, () => false);
  server.close();
  return isListening;
}
