// Tests the message, output stream and exit status for invalid flags. The texts and the order of checks are
// those of etcd 2.3.8.

import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { ServerProcess } from "../../../../testing/harness/server-process.ts";

const USAGE = "usage: kvd [flags]";
const SEE = "See 'kvd --help'.";

let dir: string;
beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "kvd-flags-"));
});
afterAll(() => rm(dir, { recursive: true, force: true }));

async function run(flags: readonly string[], env: Readonly<Record<string, string>> = {}) {
  await using server = new ServerProcess(flags, { cwd: dir, env });
  const { code } = await server.exit();
  return { code, output: server.output, log: server.log };
}

describe("parse errors print the reason to stderr and the usage to stdout, and exit with status 2", () => {
  test.each([
    [["--nope"], "flag provided but not defined: -nope"],
    [["-nope=1"], "flag provided but not defined: -nope"],
    [["--name"], "flag needs an argument: -name"],
    [["---name=x"], "bad flag syntax: ---name=x"],
    [["-=x"], "bad flag syntax: -=x"],
    [["--debug=maybe"], 'invalid boolean value "maybe" for -debug: parse error'],
    [["--heartbeat-interval=-1"], 'invalid value "-1" for flag -heartbeat-interval: parse error'],
    [["--heartbeat-interval", "1.5"], 'invalid value "1.5" for flag -heartbeat-interval: parse error'],
    [["--heartbeat-interval", "0"], 'invalid value "0" for flag -heartbeat-interval: must be at least 1'],
    [["--snapshot-count=abc"], 'invalid value "abc" for flag -snapshot-count: parse error'],
    [
      ["--snapshot-count=18446744073709551616"],
      'invalid value "18446744073709551616" for flag -snapshot-count: value out of range',
    ],
    [
      ["--proxy", "maybe"],
      'invalid value "maybe" for flag -proxy: invalid value (allowed: off, readonly, on)',
    ],
    [
      ["--initial-cluster-state=old"],
      'invalid value "old" for flag -initial-cluster-state: invalid value (allowed: new, existing, auto)',
    ],
    [
      ["--listen-client-urls=unix://foo"],
      'invalid value "unix://foo" for flag -listen-client-urls: URL scheme must be http or https: unix://foo',
    ],
    [
      ["--listen-client-urls="],
      'invalid value "" for flag -listen-client-urls: URL scheme must be http or https: ',
    ],
    [
      ["--listen-peer-urls", "http://127.0.0.1:2380,"],
      'invalid value "http://127.0.0.1:2380," for flag -listen-peer-urls: URL scheme must be http or https: ',
    ],
    [
      ["--advertise-client-urls=http://127.0.0.1"],
      'invalid value "http://127.0.0.1" for flag -advertise-client-urls: URL address does not have the form "host:port": http://127.0.0.1',
    ],
    [
      ["--initial-advertise-peer-urls=http://127.0.0.1:2380/"],
      'invalid value "http://127.0.0.1:2380/" for flag -initial-advertise-peer-urls: URL must not contain a path: http://127.0.0.1:2380/',
    ],
    [["--cors", "http://a b"], 'invalid value "http://a b" for flag -cors: Invalid CORS origin: http://a b'],
    [
      ["--addr", "localhost:2379"],
      'invalid value "localhost:2379" for flag -addr: bad IP in address specification',
    ],
    [
      ["--addr", "127.0.0.1:http"],
      'invalid value "127.0.0.1:http" for flag -addr: bad port in address specification',
    ],
    [["--peers", "x"], 'invalid value "x" for flag -peers: flag "-peers" is no longer supported.'],
    [
      ["--peers-file=x"],
      'invalid value "x" for flag -peers-file: flag "-peers-file" is no longer supported.',
    ],
  ])("%j", async (flags, reason) => {
    const { code, output, log } = await run(flags);

    expect(log).toBe(`${reason}\n`);
    expect(output).toContain(USAGE);
    expect(code).toBe(2);
  });
});

test("suggests a correction for a mistyped flag", async () => {
  const { code, log } = await run(["--data-dri=x"]);

  expect(log).toBe("flag provided but not defined: -data-dri\ndid you mean --data-dir?\n");
  expect(code).toBe(2);
});

describe("conflicting flags log an error and exit with status 1", () => {
  test.each([
    [["foo"], `'foo' is not a valid flag. ${SEE}`],
    [["--debug", "true"], `'true' is not a valid flag. ${SEE}`],
    [["--version", "foo"], `'foo' is not a valid flag. ${SEE}`],
    [["--", "--name"], `'--name' is not a valid flag. ${SEE}`],
    [["-config", "/x"], `'/x' is not a valid flag. ${SEE}`],
    [
      ["--discovery=http://x/y", "--initial-cluster=a=http://127.0.0.1:1"],
      `multiple discovery or bootstrap flags are set. Choose one of "initial-cluster", "discovery" or "discovery-srv". ${SEE}`,
    ],
    [
      ["--advertise-client-urls=http://127.0.0.1:1", "--addr=127.0.0.1:1"],
      `Set only one of flags -advertise-client-urls and -addr. ${SEE}`,
    ],
    [
      ["--listen-client-urls=http://127.0.0.1:1", "--bind-addr=127.0.0.1:1"],
      `Set only one of flags -listen-client-urls and -bind-addr. ${SEE}`,
    ],
    [
      ["--initial-advertise-peer-urls=http://127.0.0.1:1", "--peer-addr=127.0.0.1:1"],
      `Set only one of flags -initial-advertise-peer-urls and -peer-addr. ${SEE}`,
    ],
    [
      ["--listen-peer-urls=http://127.0.0.1:1", "--peer-bind-addr=127.0.0.1:1"],
      `Set only one of flags -listen-peer-urls and -peer-bind-addr. ${SEE}`,
    ],
    [
      ["--listen-client-urls=http://127.0.0.1:1"],
      `-advertise-client-urls is required when -listen-client-urls is set explicitly. ${SEE}`,
    ],
    [
      ["--heartbeat-interval=300"],
      `-election-timeout[1000ms] should be at least as 5 times as -heartbeat-interval[300ms]. ${SEE}`,
    ],
    [
      ["--election-timeout=50001"],
      `-election-timeout[50001ms] is too long, and should be set less than 50000ms. ${SEE}`,
    ],
  ])("%j", async (flags, reason) => {
    const { code, output, log } = await run(flags);

    expect(log).toContain(` E | etcdmain: error verifying flags, ${reason}\n`);
    expect(output).toBe("");
    expect(code).toBe(1);
  });

  test("explains a missing --advertise-client-urls in a second line", async () => {
    const { log } = await run(["--listen-client-urls=http://127.0.0.1:1"]);

    expect(log).toContain(
      " E | etcdmain: When listening on specific address(es), this etcd process must advertise accessible url(s) to each connected client.\n",
    );
  });
});

describe("unsupported flags log a critical error and exit with status 1", () => {
  test.each([[["--enable-pprof"], "--enable-pprof is not supported by this version of kvd"]])(
    "%j",
    async (flags, reason) => {
      const { code, log } = await run(flags);

      expect(log).toContain(` C | etcdmain: ${reason} [code=unsupported-setting]\n`);
      expect(code).toBe(1);
    },
  );
});

describe("startup failures log a critical error and exit with status 1", () => {
  const local = [
    "--listen-peer-urls=http://127.0.0.1:0",
    "--listen-client-urls=http://127.0.0.1:0",
    "--advertise-client-urls=http://127.0.0.1:0",
  ];

  test.each([
    [
      ["--initial-cluster", "garbage"],
      'error setting up initial cluster: URL scheme must be http or https: ("garbage" is not of the form name=URL)',
    ],
    [
      ["--initial-cluster", "other=http://127.0.0.1:1"],
      `couldn't find local name "default" in the initial cluster configuration`,
    ],
    [
      [
        "--initial-cluster",
        "default=http://127.0.0.1:1,b=http://127.0.0.1:1",
        "--initial-advertise-peer-urls=http://127.0.0.1:1",
      ],
      "initial cluster b=http://127.0.0.1:1,default=http://127.0.0.1:1 has duplicate url",
    ],
    [["--listen-peer-urls", "http://127.0.0.1:123800"], "listen tcp: address 123800: invalid port"],
    [["--listen-peer-urls", "http://nohost.invalid:1"], "listen tcp: lookup nohost.invalid: no such host"],
    [
      ["--listen-peer-urls", "http://203.0.113.1:1"],
      "listen tcp 203.0.113.1:1: bind: cannot assign requested address",
    ],
    [["--data-dir", "file"], "error listing data dir: file"],
    [["--data-dir", "both"], "invalid datadir. Both member and proxy directories exist."],
    [["--data-dir", "file/below"], "error listing data dir: file/below"],
  ])("%j", async (flags, reason) => {
    await writeFile(join(dir, "file"), "");
    await mkdir(join(dir, "both", "member"), { recursive: true });
    await mkdir(join(dir, "both", "proxy"), { recursive: true });

    const { code, log } = await run([...local, ...flags]);

    // A cause, a hint and fields may follow etcd's text.
    expect(log).toContain(` C | etcdmain: ${reason}`);
    expect(code).toBe(1);
  });

  test("includes the cause and a hint", async () => {
    await writeFile(join(dir, "file"), "");

    const { log } = await run([...local, "--data-dir", "file"]);

    expect(log).toMatch(
      / C \| etcdmain: error listing data dir: file: not a directory \(.+\) \[code=data-dir-unreadable\]\n$/,
    );
  });

  test("explains a mismatch between the peer URLs and --initial-cluster", async () => {
    const { code, log } = await run([...local, "--initial-advertise-peer-urls=http://127.0.0.1:1"]);

    expect(log).toContain(
      "--initial-cluster must include default=http://127.0.0.1:1 given --initial-advertise-peer-urls=http://127.0.0.1:1",
    );
    expect(code).toBe(1);
  });
});

describe("environment variables", () => {
  test.each(['"data"', "data\r", "data "])(
    "does not create a data directory with stray quotes or whitespace: %j",
    async (name) => {
      const { code, log } = await run([], { ETCD_DATA_DIR: join(dir, name) });

      expect(log).toContain(`[code=data-dir-name-suspicious dir=${JSON.stringify(join(dir, name))}]`);
      expect(code).toBe(1);
    },
  );

  test("uses an existing directory whatever its name", async () => {
    await mkdir(join(dir, "kept ", "member"), { recursive: true });
    await mkdir(join(dir, "kept ", "proxy"), { recursive: true });

    const { log } = await run([], { ETCD_DATA_DIR: join(dir, "kept ") });

    expect(log).toContain("invalid datadir. Both member and proxy directories exist.");
  });

  test("reports the alphabetically last variable with an invalid value", async () => {
    const env = { ETCD_SNAPSHOT_COUNT: "abc", ETCD_DEBUG: "maybe", ETCD_HEARTBEAT_INTERVAL: "x" };
    const { code, log } = await run([], env);

    expect(log).toContain(
      ' C | etcdmain: invalid value "abc" for ETCD_SNAPSHOT_COUNT: parse error [code=env-invalid]\n',
    );
    expect(log.match(/code=env-invalid/g)).toHaveLength(1);
    expect(code).toBe(1);
  });

  test("logs used, shadowed and unrecognized variables", async () => {
    const env = { ETCD_NAME: "infra0", ETCD_DATA_DIR: "/nowhere", ETCD_BOGUS: "1", ETCD_CORS: "" };
    const { log } = await run(["--data-dir", "file", "--enable-pprof"], env);

    expect(log).toContain(" I | flags: recognized and used environment variable ETCD_NAME=infra0\n");
    expect(log).toContain(
      " I | flags: recognized environment variable ETCD_DATA_DIR, but unused: shadowed by corresponding flag \n",
    );
    expect(log).toContain(
      " W | flags: unrecognized environment variable ETCD_BOGUS=1 [code=env-unrecognized]\n",
    );
    expect(log).not.toContain("ETCD_CORS");
  });

  test("names the alternative to an unsupported etcd 3 variable", async () => {
    const { code, log } = await run(["--enable-pprof"], {
      ETCD_CLIENT_CRL_FILE: "/withdrawn",
      ETCD_CERT_FILE: "/server.crt",
    });

    expect(log).toContain(" C | etcdmain: ETCD_CLIENT_CRL_FILE is not supported: kvd reads CRLs only with");
    expect(code).toBe(1);
  });

  test("suggests a correction for a mistyped variable", async () => {
    const env = { ETCD_DATADIR: "/srv/kvd", KVD_LISTEN_PEER_URLS: "http://127.0.0.1:1", KVD_VERSION: "1.0" };
    const { log } = await run(["--enable-pprof"], env);

    expect(log).toMatch(/ETCD_DATADIR=\/srv\/kvd .*code=env-unrecognized .*ETCD_DATA_DIR/);
    expect(log).toMatch(/code=env-wrong-prefix .*KVD_LISTEN_PEER_URLS .*ETCD_LISTEN_PEER_URLS/);
    expect(log).not.toContain("KVD_VERSION");
  });

  test("does not warn about a KVD_ variable whose flag is set", async () => {
    const env = { KVD_DATA_DIR: "here", KVD_NAME: "one", ETCD_NAME: "one" };
    const { log } = await run(["--data-dir", "here", "--enable-pprof"], env);

    expect(log).not.toContain("KVD_");
  });

  test("does not log ETCD_ROOT_PASSWORD, and warns that it does not enable authentication", async () => {
    const { log } = await run(["--enable-pprof"], { ETCD_ROOT_PASSWORD: "correct-horse" });

    expect(log).toMatch(/unrecognized environment variable ETCD_ROOT_PASSWORD .*kvctl auth enable/);
    expect(log).not.toContain("correct-horse");
  });

  test("warns about the variable of an ignored flag", async () => {
    const { log } = await run(["--enable-pprof"], { ETCD_FORCE: "true" });

    expect(log).toContain(
      ' W | flags: flag "-force" is no longer supported - ignoring. [code=flag-ignored flag=--force]\n',
    );
    expect(log).toContain(" I | flags: recognized and used environment variable ETCD_FORCE=true\n");
  });

  test("counts a variable as a set flag", async () => {
    const { code, log } = await run(["--discovery=http://x/y"], {
      ETCD_INITIAL_CLUSTER: "a=http://127.0.0.1:1",
    });

    expect(log).toContain("multiple discovery or bootstrap flags are set");
    expect(code).toBe(1);
  });
});

test("--help prints the flags to stdout and logs nothing", async () => {
  const { code, output, log } = await run(["--listen-client-urls=http://127.0.0.1:1", "-h"]);

  expect(output).toContain(USAGE);
  for (const name of [
    "--data-dir",
    "--initial-cluster-token",
    "--peer-client-cert-auth",
    "--proxy-read-timeout",
  ]) {
    expect(output).toContain(`  ${name}`);
  }
  expect(output).toMatch(/^kvd\n {2}starts a single member /);
  expect(output.trimEnd().split("\n").at(-1)).toMatch(/^Accepted and ignored: .* --force, /);
  expect(output).not.toContain("--enable-pprof");
  expect(log).toBe("");
  expect(code).toBe(0);
});

test("--version prints the etcd version despite conflicting flags", async () => {
  const { code, output, log } = await run(["--version", "--election-timeout=1"]);

  expect(output).toMatch(
    /^etcd Version: 2\.3\.8\nGit SHA: .+\nGo Version: .+\nGo OS\/Arch: .+\nkvd Version: \d.+\n$/,
  );
  expect(log).toBe("");
  expect(code).toBe(0);
});

test("ignores etcd 0.4 flags with a warning", async () => {
  const { code, log } = await run(["--force", "-vv=anything", "--version"]);

  expect(log).toMatch(/ W \| flags: flag "-force" is no longer supported - ignoring\. \[code=flag-ignored/);
  expect(log).toMatch(/ W \| flags: flag "-vv" is no longer supported - ignoring\. \[code=flag-ignored/);
  expect(code).toBe(0);
});

test("only warns about invalid --log-package-levels", async () => {
  const { log } = await run(["--log-package-levels=foo", "--data-dir", "both"]);

  expect(log).toContain(
    " W | etcdmain: couldn't parse log level string: oddly structured `pkg=level` option: foo, continuing with default levels [code=log-levels-invalid]\n",
  );
});
