import { initialLevelOf } from "@kv/server/internal";
import { expect, test } from "vitest";
import { configFrom, type KvdConfig } from "./config.ts";
import { FlagSet } from "./flag-set.ts";

function config(line: string): KvdConfig {
  const flags = new FlagSet();
  flags.parse(["--replace-etcd3", ...line.split(" ")]);
  return configFrom(flags);
}

test("selects etcd 3's defaults", () => {
  expect(config("--name=a --initial-advertise-peer-urls=http://a:1")).toMatchObject({
    listenClientUrls: ["http://localhost:2379"],
    listenPeerUrls: ["http://localhost:2380"],
    server: {
      initialCluster: "a=http://a:1",
      featureLevel: undefined,
      strictReconfigCheck: true,
    },
    warnings: [],
  });
});

test.each(["--initial-feature-level=1", "--initial-feature-level=2", "--feature-level=2"])(
  "with %s, new data gets level 4",
  (flag) => {
    expect(initialLevelOf(config(flag).server)).toBe(4);
  },
);

test.each([
  ["--experimental-watch-progress-notify-interval=200ms", 200],
  ["--watch-progress-notify-interval=1.5s", 1_500],
  ["--watch-progress-notify-interval=2000000000", 2_000],
  ["--watch-progress-notify-interval=5s", 5_000],
  ["--watch-progress-notify-interval=0s", undefined],
  ["--experimental-watch-progress-notify-interval=0s", undefined],
])("%s sets the progress interval to %s ms", (line, intervalMs) => {
  const { watchProgressMs, warnings } = config(line);
  expect([watchProgressMs, warnings]).toEqual([intervalMs, []]);
});

test.each(["--watch-progress-notify-interval", "--experimental-watch-progress-notify-interval"])(
  "warns that %s cannot lengthen the interval",
  (flag) => {
    expect(config(`${flag}=5001ms`).warnings).toMatchObject([{ code: "flag-ignored", flag }]);
  },
);

test("lists the ignored settings in one warning", () => {
  expect(config("--memory-mlock --enable-v2=false --log-level warn --enable-pprof").warnings).toMatchObject([
    { flag: "--enable-pprof,--memory-mlock" },
    { flag: "--enable-v2", message: expect.stringContaining("takeover") },
  ]);
});

test("passes --enable-v2 to the takeover only if it is set", () => {
  const flags = ["--enable-v2", "--enable-v2=false", "--name=a"];

  expect(flags.map((flag) => config(flag).server.enableV2)).toStrictEqual([true, false, undefined]);
});

test("warns that the node engine leaves the programs without gRPC", () => {
  expect(config("--http-engine=node").warnings).toMatchObject([{ code: "grpc-unavailable" }]);
});

test.each([
  ["--client-cert-auth=false", false],
  ["--client-cert-auth", "etcd3"],
  ["--client-cert-auth --client-cert-user=false", false],
])("a CA with %s requires certificates, and certificate users are %s", (line, clientCertUser) => {
  expect(config(`--trusted-ca-file=ca ${line}`)).toMatchObject({
    clientTls: { clientCertAuth: true },
    clientCertUser,
  });
});

test.each([
  ["--trusted-ca-file=ca --peer-trusted-ca-file=ca", "--client-cert-auth,--peer-client-cert-auth"],
  ["--trusted-ca-file=ca --client-cert-auth=false", "--client-cert-auth"],
  ["--trusted-ca-file=ca --client-cert-auth", undefined],
  ["--trusted-ca-file=ca --ca-file=ca", undefined],
  ["--trusted-ca-file=ca --listen-client-urls=http://127.0.0.1:1", undefined],
  ["--trusted-ca-file=ca --replace-etcd3", undefined],
])("without the switch, %s lacks %s for etcd 3's mTLS", (line, missing) => {
  const urls = ["listen-client", "advertise-client", "listen-peer"].map(
    (name) => `--${name}-urls=https://127.0.0.1:1`,
  );
  expect(config(`--replace-etcd3=false ${urls.join(" ")} ${line}`).server.missingCertAuth).toBe(missing);
});

test.each([
  ["TLS_RSA_WITH_AES_128_CBC_SHA,TLS_RSA_WITH_RC4_128_SHA", { ciphers: "AES128-SHA" }],
  ["TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", { ciphers: "ECDHE-ECDSA-CHACHA20-POLY1305" }],
  ["TLS_AES_128_GCM_SHA256", { minVersion: "TLSv1.3" }],
])("translates the cipher suites %s", (list, protocol) => {
  expect(config(`--cipher-suites=${list}`).peerTls.protocol).toEqual(protocol);
});

test.each([
  ["--take-over-v3-data", "cannot be combined with --replace-etcd3"],
  ["--etcd3-peers", "cannot be combined with --replace-etcd3"],
  ["--gateway=http://a:1", "cannot be combined with --replace-etcd3"],
  ["--initial-feature-level=0", "cannot be combined with --replace-etcd3"],
  ["--cipher-suites=ALL", "unknown cipher suite"],
  ["--tls-min-version=1.3", "allowed: TLS1.2, TLS1.3"],
  ["--tls-min-version=TLS1.3 --tls-max-version=TLS1.2", "requires TLS1.3"],
  ["--peer-client-cert-file=a", "must be set together"],
  ["--peer-cert-file=a --peer-cert-allowed-cn=b --peer-cert-allowed-hostname=c", "mutually exclusive"],
  ["--peer-cert-file=a --peer-cert-allowed-cn=,", "at least one name"],
  ["--auto-tls --self-signed-cert-validity=0", "must be at least 1"],
  ["--peer-auto-tls=yes", "parse error"],
  ["--auto-tls --trusted-ca-file=a --client-cert-user --listen-client-http-urls=https://a:1", "requires"],
  ["--replace-etcd3=false --peer-client-key-file=a", "not supported"],
])("rejects %s", (line, message) => {
  expect(() => config(line)).toThrow(message);
});

test("auto-TLS overrides mTLS on its own port only, and reports each setting that it overrides", () => {
  const { clientTls, peerTls, clientCertUser, warnings } = config(
    "--auto-tls --client-cert-auth=false --trusted-ca-file=a --client-crl-file=b --peer-trusted-ca-file=c",
  );

  expect(clientTls).toMatchObject({ clientCertAuth: false, trustedCaFile: "", auto: { validityDays: 365 } });
  expect(clientCertUser).toBe(false);
  expect(peerTls.auto).toBeUndefined();
  expect(peerTls.clientCertAuth).toBe(true);
  expect(warnings.map(({ code, flag }) => `${code} ${flag}`)).toEqual([
    "tls-auto-unauthenticated --auto-tls",
    "flag-ignored --trusted-ca-file",
    "tls-restriction-bypassed --client-crl-file",
  ]);
});

/** Returns every combination of the flags as a command line. */
function combinations(...flags: string[]): readonly string[] {
  return flags.reduce((lines, flag) => lines.flatMap((line) => [line, `${line} ${flag}`]), ["--name=a"]);
}

function tlsLinesOf(prefix: string, side: string): readonly string[] {
  return combinations(
    `--${prefix}auto-tls`,
    `--${prefix}cert-file=a`,
    `--${prefix}trusted-ca-file=b`,
    `--${side}-crl-file=c`,
  );
}

test("the TLS flags of one port never change the settings of the other", () => {
  for (const client of tlsLinesOf("", "client")) {
    for (const peer of tlsLinesOf("peer-", "peer")) {
      const { clientTls, peerTls } = config(`${client} ${peer}`);
      expect([clientTls, peerTls], `${client} ${peer}`).toEqual([
        config(client).clientTls,
        config(peer).peerTls,
      ]);
    }
  }
});

test("allowed names and the CRL restrict the dialed peers with or without mTLS", () => {
  for (const line of combinations("--peer-trusted-ca-file=a", "--peer-client-cert-auth", "--peer-auto-tls")) {
    const { peerTls } = config(`${line} --peer-cert-file=b --peer-cert-allowed-cn=c --peer-crl-file=d`);
    expect(peerTls.restrictions, line).toEqual({ cns: ["c"], hostnames: [], crlFile: "d" });
  }
});

test.each(["jwt,pub-key=a,sign-method=RS256", "jwt,sign-method=ES256,priv-key=,pub-key=priv-key=a"])(
  "rejects --auth-token=%s, whose tokens come from another issuer",
  (setting) => {
    expect(() => config(`--auth-token=${setting}`)).toThrow("no token of another issuer");
    expect(() => config(`--auth-token=${setting} --replace-etcd3=false`)).not.toThrow();
  },
);

test.each(["simple", "jwt,pub-key=a,priv-key=b,sign-method=RS256", "jwt,priv-key=b,sign-method=HS256"])(
  "ignores --auth-token=%s, with which programs log in for their tokens",
  (setting) => {
    expect(config(`--auth-token=${setting}`).warnings).toMatchObject([{ flag: "--auth-token" }]);
  },
);
