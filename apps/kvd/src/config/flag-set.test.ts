import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { KvdError } from "../errors.ts";
import { FlagSet } from "./flag-set.ts";
import { FLAGS } from "./flags.ts";

function parsed(...args: string[]): FlagSet {
  const flags = new FlagSet();
  flags.parse(args);
  return flags;
}

test("every default is empty or valid for its flag", () => {
  for (const [name, { initial }] of Object.entries(FLAGS)) {
    if (initial !== "") expect(new FlagSet().set(name, initial), name).toBeNull();
  }
});

test("defines every flag of etcd 2.3.8", () => {
  const names = `name data-dir wal-dir snapshot-count heartbeat-interval election-timeout listen-peer-urls
    listen-client-urls max-snapshots max-wals cors initial-advertise-peer-urls initial-cluster
    initial-cluster-state initial-cluster-token advertise-client-urls discovery discovery-fallback
    discovery-proxy discovery-srv strict-reconfig-check proxy proxy-failure-wait proxy-refresh-interval
    proxy-dial-timeout proxy-write-timeout proxy-read-timeout cert-file key-file client-cert-auth
    trusted-ca-file ca-file peer-cert-file peer-key-file peer-client-cert-auth peer-trusted-ca-file
    peer-ca-file debug log-package-levels force-new-cluster enable-pprof version experimental-v3demo
    experimental-gRPC-addr experimental-auto-compaction-retention addr bind-addr peer-addr peer-bind-addr`;

  expect(Object.keys(FLAGS)).toEqual(expect.arrayContaining(names.split(/\s+/)));
});

test.each([["-name", "x"], ["--name", "x"], ["-name=x"], ["--name=x"], ["--name=y", "--name", "x"]])(
  "%j %j sets the name to x",
  (...args) => {
    const flags = parsed(...args.filter((word) => word !== undefined));

    expect(flags.get("name")).toBe("x");
    expect(flags.isSet("name")).toBe(true);
  },
);

test("an omitted flag has its default value and is not set", () => {
  const flags = parsed();

  expect(flags.get("listen-client-urls")).toStrictEqual(["http://localhost:2379", "http://localhost:4001"]);
  expect(flags.get("cors")).toStrictEqual([]);
  expect(flags.isSet("listen-client-urls")).toBe(false);
});

describe("Go integer literals", () => {
  test.each([
    ["10", 10],
    ["0x10", 16],
    ["0X1f", 31],
    ["0o20", 16],
    ["020", 16],
    ["0b101", 5],
    ["1_000", 1000],
    ["0", 0],
    ["18446744073709551615", 2 ** 64],
  ])("parses %s as %d", (literal, value) => {
    expect(parsed(`--snapshot-count=${literal}`).get("snapshot-count")).toBe(value);
  });

  test.each(["", " 1", "1e3", "0x", "08", "1__0", "_1", "+1", "٣"])("rejects %j", (literal) => {
    expect(new FlagSet().set("snapshot-count", literal)).toBe("parse error");
  });
});

test.each([
  ["--debug", true],
  ["--debug=1", true],
  ["--debug=T", true],
  ["--debug=False", false],
  ["--debug=f", false],
])("parses %s as %j", (word, value) => {
  expect(parsed(word).get("debug")).toBe(value);
});

test("a boolean flag does not consume the next argument", () => {
  const flags = new FlagSet();

  expect(flags.parse(["--debug", "false"])).toStrictEqual({ isHelp: false, rest: ["false"] });
  expect(flags.get("debug")).toBe(true);
});

test("trims and sorts URL lists", () => {
  const flags = parsed("--listen-peer-urls", " http://b:1 , http://a:2");

  expect(flags.get("listen-peer-urls")).toStrictEqual(["http://a:2", "http://b:1"]);
});

test("stops parsing at -- or at the first non-flag argument", () => {
  expect(new FlagSet().parse(["--", "--name", "x"]).rest).toStrictEqual(["--name", "x"]);
  expect(new FlagSet().parse(["--debug", "-", "--name"]).rest).toStrictEqual(["-", "--name"]);
});

test("accepts a value that looks like a flag", () => {
  expect(parsed("--name", "--debug").get("name")).toBe("--debug");
});

test("stops parsing at -h or --help", () => {
  expect(new FlagSet().parse(["--debug", "-h", "--nope"]).isHelp).toBe(true);
  expect(new FlagSet().parse(["--help"]).isHelp).toBe(true);
});

test("records ignored flags", () => {
  expect(parsed("--force", "-config=x").ignored).toStrictEqual(["force", "config"]);
});

describe("an etcd 3.4 command line", () => {
  test("is accepted, and its ignored flags are recorded", () => {
    const line =
      "--quota-backend-bytes 8589934592 --pre-vote --auto-compaction-retention=1 --auto-tls=false --client-crl-file= --name x";
    const flags = parsed(...line.split(" "));

    expect(flags.get("name")).toBe("x");
    expect(flags.ignored.join(" ")).toBe(
      "quota-backend-bytes pre-vote auto-compaction-retention auto-tls client-crl-file",
    );
  });

  test.each(["0", "f", "F", "false", "FALSE", "False"])("accepts %s as false", (literal) => {
    const flags = parsed(`--auto-tls=${literal}`, `--peer-auto-tls=${literal}`);

    expect(flags.ignored).toStrictEqual(["auto-tls", "peer-auto-tls"]);
  });

  test("boolean flags do not consume the next argument", () => {
    const line = "--enable-grpc-gateway --unsafe-no-fsync --log-output stderr --name x";

    expect(parsed(...line.split(" ")).get("name")).toBe("x");
  });

  test.each([
    ["--client-crl-file", "revoked.pem"],
    ["--auto-tls"],
    ["--auto-tls=T"],
    ["--client-crl-file=false"],
    ["--peer-cert-allowed-cn=member"],
  ])("is rejected if it uses TLS and the unsupported flag %s", (...args) => {
    expect(() => parsed(...args).checkUnsupported()).not.toThrow();
    expect(() => parsed(...args, "--listen-client-urls=https://a:1").checkUnsupported()).toThrow(
      expect.objectContaining({ code: "E_USAGE", hint: expect.any(String) }),
    );
  });
});

test("any command line either parses or fails with E_USAGE", async () => {
  const name = fc.constantFrom(...Object.keys(FLAGS), "help", "force", "peers", "");
  const word = fc.oneof(
    fc.string(),
    fc
      .tuple(fc.constantFrom("-", "--", "---"), name, fc.constantFrom("", "="), fc.string())
      .map((parts) => parts.join("")),
  );
  await fc.assert(
    fc.property(fc.array(word), (args) => {
      const flags = new FlagSet();
      try {
        const { rest } = flags.parse(args);
        expect(args.slice(args.length - rest.length)).toStrictEqual(rest);
      } catch (error) {
        expect(error).toBeInstanceOf(KvdError);
        expect(error).toHaveProperty("code", "E_USAGE");
      }
    }),
  );
});
