import { initialLevelOf } from "@kv/server/internal";
import { describe, expect, test } from "vitest";
import { configFrom } from "./config.ts";
import { FlagSet } from "./flag-set.ts";

function config(...args: string[]) {
  const flags = new FlagSet();
  flags.parse(args);
  return configFrom(flags);
}

const NO_TLS = { certFile: "", keyFile: "", clientCertAuth: false, trustedCaFile: "", caFile: "" };

test.each([
  ["--feature-level=0", "cannot be used at feature level 0"],
  ["--proxy=on", "cannot be combined with --proxy"],
  ["--discovery=http://127.0.0.1:1/a", "cannot be combined with --discovery"],
  ["--discovery-srv=example.com", "cannot be combined with --discovery-srv"],
])("rejects the state auto with %s", (flag, message) => {
  expect(() => config("--initial-cluster-state=auto", "--feature-level=3", flag)).toThrow(message);
});

test.each([
  [[], 4],
  [["--initial-cluster-state=auto"], 4],
  [["--initial-feature-level=0"], 0],
  [["--feature-level=0"], 0],
  [["--etcd3-peers"], 0],
  [["--feature-level=0", "--initial-feature-level=1"], 4],
  [["--feature-level=0", "--replace-etcd3"], 3],
])("with %j, a new cluster has level %i, and existing data keeps its own", (flags, level) => {
  const { server } = config(...flags);
  expect([initialLevelOf(server), server.featureLevel ?? 0]).toEqual([level, 0]);
});

test("uses etcd's defaults without flags", () => {
  expect(config()).toStrictEqual({
    server: {
      name: "default",
      dataDir: "default.etcd",
      walDir: null,
      snapshotCount: 10_000,
      heartbeatMs: 100,
      electionMs: 1_000,
      maxSnapshots: 5,
      keepsHistory: true,
      maxWals: 5,
      keepsWalHistory: true,
      watchHistoryBytes: 33_554_432,
      raisesWatchHistory: true,
      maxTxnOps: 128,
      maxRequestBytes: 1_572_864,
      initialCluster: "default=http://localhost:2380,default=http://localhost:7001",
      initialClusterState: undefined,
      initialClusterToken: "etcd-cluster",
      initialAdvertisePeerUrls: ["http://localhost:2380", "http://localhost:7001"],
      advertiseClientUrls: ["http://localhost:2379", "http://localhost:4001"],
      strictReconfigCheck: false,
      strictRemovalCheck: true,
      forceNewCluster: false,
      takeOverV3Data: false,
      verifyIntervalMs: 86_400_000,
      etcd3Peers: false,
      featureLevel: undefined,
      initialFeatureLevel: undefined,
    },
    listenPeerUrls: ["http://localhost:2380", "http://localhost:7001"],
    listenClientUrls: ["http://localhost:2379", "http://localhost:4001"],
    listenMetricsUrls: [],
    rootPasswordFile: "",
    clientCertUser: false,
    auditLog: { path: "", prefixes: [] },
    consulApi: false,
    cors: [],
    hostWhitelist: [],
    certAuthErrors: { client: null, peer: null },
    ui: "on",
    watchProgressMs: undefined,
    clientTls: NO_TLS,
    peerTls: NO_TLS,
    httpEngine: "kv",
    discovery: { url: "", proxy: "", fallback: "proxy" },
    discoverySrv: "",
    proxy: {
      mode: "off",
      failureWaitMs: 5_000,
      refreshIntervalMs: 30_000,
      timeouts: { dialMs: 1_000, writeMs: 5_000, readMs: 0 },
    },
    gateway: null,
    isDefaultDataDir: true,
    isClusterNamed: false,
    proxyWarnings: [],
    warnings: [],
  });
});

test("freezes the configuration", () => {
  const { server } = config();

  expect(Object.isFrozen(server)).toBe(true);
});

test("derives the default data directory and initial cluster from --name", () => {
  const { server } = config("--name", "infra9");

  expect(server.dataDir).toBe("infra9.etcd");
  expect(server.initialCluster).toBe("infra9=http://localhost:2380,infra9=http://localhost:7001");
});

test("keeps the names in an explicit --initial-cluster", () => {
  expect(config("--name=a", "--initial-cluster=default=http://x:1").server.initialCluster).toBe(
    "default=http://x:1",
  );
});

test("treats a snapshot count of 0 as the default", () => {
  expect(config("--snapshot-count=0").server.snapshotCount).toBe(10_000);
});

test("advertises --addr and, without --bind-addr, binds its port on all interfaces", () => {
  const { server, listenClientUrls } = config("--addr=10.0.0.1:4001");

  expect(server.advertiseClientUrls).toStrictEqual(["http://10.0.0.1:4001"]);
  expect(listenClientUrls).toStrictEqual(["http://[::]:4001"]);
});

test("maps --peer-addr and --peer-bind-addr to peer URLs", () => {
  const { server, listenPeerUrls } = config("--peer-addr=10.0.0.1:7001", "--peer-bind-addr=127.0.0.1:7002");

  expect(server.initialAdvertisePeerUrls).toStrictEqual(["http://10.0.0.1:7001"]);
  expect(listenPeerUrls).toStrictEqual(["http://127.0.0.1:7002"]);
});

test("accepts election timeouts from five heartbeats to 50 s", () => {
  expect(config("--heartbeat-interval=200").server.heartbeatMs).toBe(200);
  expect(config("--election-timeout=50000").server.electionMs).toBe(50_000);
});

test.each([["--proxy=on"], ["--proxy=readonly"], ["--discovery=http://h/token"]])(
  "does not require --advertise-client-urls of a possible proxy: %s",
  (flag) => {
    expect(config("--listen-client-urls=http://a:1", flag).listenClientUrls).toStrictEqual(["http://a:1"]);
  },
);

test("requires --advertise-client-urls with --discovery-fallback=exit", () => {
  expect(() =>
    config("--listen-client-urls=http://a:1", "--discovery=http://h/token", "--discovery-fallback=exit"),
  ).toThrow("-advertise-client-urls is required");
});

test("uses the discovery URL as the cluster token and lists only this member", () => {
  const { server, discovery } = config(
    "--name=m",
    "--initial-advertise-peer-urls=http://a:1,http://a:2",
    "--discovery=http://h:1/v2/keys/token",
    "--initial-cluster-token=other",
  );

  expect(server.initialCluster).toBe("m=http://a:1,m=http://a:2");
  expect(server.initialClusterToken).toBe("http://h:1/v2/keys/token");
  expect(discovery).toStrictEqual({ url: "http://h:1/v2/keys/token", proxy: "", fallback: "proxy" });
});

test("keeps client and peer TLS flags separate", () => {
  const { clientTls, peerTls } = config(
    "--cert-file=c",
    "--key-file=k",
    "--client-cert-auth",
    "--peer-ca-file=p",
  );

  expect(clientTls).toStrictEqual({ ...NO_TLS, certFile: "c", keyFile: "k", clientCertAuth: true });
  expect(peerTls).toStrictEqual({ ...NO_TLS, caFile: "p" });
});

test("accepts and ignores --experimental-v3demo", () => {
  expect(config("--experimental-v3demo").warnings).toStrictEqual([
    expect.objectContaining({ code: "flag-ignored", flag: "--experimental-v3demo" }),
  ]);
});

test("warns if a flag was parsed as the value of the preceding flag", () => {
  const args = ["--initial-cluster-token", "--client-cert-auth", "--log-level", "--ui=on", "--name", "-1"];

  expect(config(...args).warnings).toStrictEqual([
    expect.objectContaining({
      code: "flag-value-is-flag",
      flag: "--initial-cluster-token",
      value: "--client-cert-auth",
    }),
    expect.objectContaining({ code: "flag-value-is-flag", flag: "--log-level", value: "--ui=on" }),
  ]);
});

test("accepts hosts and origins written as URLs", () => {
  const hosts =
    "--host-whitelist=kv.example.com,http://a.example.com:2379/,b.example.com.,c.example.com:2379";

  expect(config(hosts).hostWhitelist).toStrictEqual([
    "kv.example.com",
    "a.example.com",
    "b.example.com",
    "c.example.com",
  ]);
  expect(config("--cors=http://ui.example.com/").cors).toStrictEqual(["http://ui.example.com"]);
});

test("rejects a non-empty --host-whitelist that contains no host name", () => {
  expect(() => config("--host-whitelist=:2379")).toThrow('no host name in ":2379"');
  expect(config("--host-whitelist=::1").hostWhitelist).toStrictEqual(["::1"]);
  expect(config("--host-whitelist=").hostWhitelist).toStrictEqual([]);
});

test("warns about a CORS origin without a scheme", () => {
  expect(config("--cors=*,null,http://a,ui.example.com").warnings).toStrictEqual([
    expect.objectContaining({ code: "cors-origin-without-scheme", value: "ui.example.com" }),
  ]);
});

describe("gateway mode", () => {
  test("parses the etcd endpoints and prefix, and checks dependent flags", () => {
    expect(config("--gateway=http://b:1,http://a:1", "--gateway-prefix=/v2").gateway).toMatchObject({
      endpoints: ["http://a:1", "http://b:1"],
      prefix: "/v2",
    });
    expect(() => config("--gateway-prefix=/v2")).toThrow("-gateway-prefix requires -gateway");
    expect(() => config("--gateway=http://a:1", "--gateway-user=u")).toThrow("must be set together");
  });

  test("ignores --data-dir with a warning", () => {
    expect(config("--gateway=http://a:1", "--data-dir=d").warnings).toEqual([
      expect.objectContaining({ code: "flag-ignored", flag: "--data-dir" }),
    ]);
    expect(config("--data-dir=d").warnings).toEqual([]);
  });

  test.each(["--wal-dir=d", "--initial-cluster=a=http://a:1", "--proxy=on", "--force-new-cluster"])(
    "rejects %s",
    (flag) => {
      expect(() => config("--gateway=http://a:1", flag)).toThrow("cannot be used with -gateway");
    },
  );
});

test("accepts --enable-v2=true and rejects --enable-v2=false", () => {
  expect(config("--enable-v2=true")).toStrictEqual(config());
  expect(() => config("--enable-v2=false")).toThrow("--enable-v2=false is not supported");
});

test("only an explicit --strict-reconfig-check=false turns the removal check off", () => {
  expect(config("--strict-reconfig-check").server.strictRemovalCheck).toBe(true);
  expect(config("--strict-reconfig-check=false").server.strictRemovalCheck).toBe(false);
});

test.each(["--max-txn-ops=10k", "--max-txn-ops=-1", "--max-request-bytes="])("rejects %s", (flag) => {
  expect(() => config(flag)).toThrow(/invalid value .* -max-.*: parse error/);
});

test("rejects a request limit without a value", () => {
  expect(() => config("--max-txn-ops")).toThrow("flag needs an argument: -max-txn-ops");
});
