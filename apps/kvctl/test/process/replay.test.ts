// Replays the recorded etcdctl 2.3.8 transcripts (conformance/cli) against dist/main.js. Each case must pass
// or be listed below with a reason.

import { existsSync } from "node:fs";
import { mkdtemp, readFile, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { replayer } from "../harness/replayer.ts";
import type { Case, Member, ReplayOptions } from "../harness/replayer.ts";
import { findServers } from "../harness/servers-under-test.ts";
import type { ServerUnderTest } from "../harness/servers-under-test.ts";

/** etcdctl bugs that kvctl does not reproduce, listed in docs/reference/etcd2-differences.md. All of class `quirk`. */
const DEVIATIONS: Readonly<Record<string, string>> = {
  "usage/unknown command flag": "a usage error exits with 1 instead of 0, and goes to stderr",
  "usage/bad duration flag": "a usage error exits with 1 instead of 0",
  "usage/global flag after the command": "kvctl accepts it",
  "usage/-- between key and value is taken as the value": "set key -- -1 writes -1",
  "usage/zero total-timeout": "--total-timeout 0 means no limit, not already expired",
  "usage/debug update": "an update reads the key's expiry first, and writes only if the key is unchanged",
  "write/set extra args ignored": "surplus arguments are a usage error",
  "write/rm two keys removes the first only": "surplus arguments are a usage error",
  "read/get extra args ignored": "surplus arguments are a usage error",
  "members/cluster-health extra arguments ignored": "surplus arguments are a usage error",
  "write/set swap-with-index 0 is no condition": "an index of 0 is a usage error",
  "write/rm with-index on dir": "a condition after the key applies, and a directory cannot meet it",
  "write/updatedir clears ttl": "updatedir needs --ttl, which is 0 to remove the TTL",
  "write/updatedir on file": "updatedir needs --ttl",
  "output/unknown format": "rejected before the request is sent, with exit status 1",
  "offline/import empty snapshot": "an invalid snapshot exits with 1 instead of counting as empty",
  "auth/user grant missing role is accepted":
    "rejected with exit status 1, because the user could no longer be read",
  "cluster/sync replaces the given endpoints":
    "an advertised localhost port that was not configured may belong to another cluster",
  "watch/exec-watch after-index off by one": "--after-index N starts with N+1, as in watch; no event is lost",
};

/** Defaults of etcdctl that kvctl has changed, listed in the same document. */
const CHANGED_DEFAULTS: Readonly<Record<string, string>> = {
  "cluster/get without quorum": "reads are linearizable, so get needs --stale",
  "usage/debug ls recursive": "ls also requests /kv/, to list hidden keys",
};

/** Like `CHANGED_DEFAULTS`, for what only kvd can do. */
const CHANGED_ON_KVD: Readonly<Record<string, string>> = {
  "read/ls hidden not shown": "ls lists names that start with _",
};

/** Cases in which etcd 3.4 responds differently from the recorded 2.3.8. */
const WORDED_BY_ETCD: Readonly<Record<string, string>> = {
  "members/add existing peer URL": "the server says membership: peerURL exists",
};

/**
 * Cases that need one server and no restarts or long waits. Only these run against etcd; the rest would take
 * minutes without testing more of kvctl.
 */
const QUICK = /^(?:auth|members|offline|output|read|usage|write|watch\/after-index)/;

// Scales the cases' connection delays, because Node.js on a loaded machine starts more slowly than Go.
const SLOWNESS = 2;
const CONFORMANCE = new URL("../../../../conformance/", import.meta.url);
const KVCTL = fileURLToPath(new URL("../../dist/main.js", import.meta.url));

const files = await readdir(new URL("cli/", CONFORMANCE));
const cases = replayer.loadCases(
  files.toSorted().map((file) => fileURLToPath(new URL(`cli/${file}`, CONFORMANCE))),
);
// The recordings are of an etcd 2 cluster.
const servers = findServers().map((server) => ({
  ...server,
  args: server.kind === "kvd" ? [...server.args, "--initial-feature-level=0"] : server.args,
}));

test("loads all recorded cases", () => {
  expect(cases).toHaveLength(233);
});

test("each deviation is a recorded quirk, and each difference is named in docs/reference/etcd2-differences.md", async () => {
  const quirks = cases.filter((recorded) => recorded.class === "quirk").map((recorded) => recorded.name);
  const document = await readFile(
    new URL("../../../../docs/reference/etcd2-differences.md", import.meta.url),
    "utf8",
  );

  expect(quirks).toEqual(expect.arrayContaining(Object.keys(DEVIATIONS)));
  const listed = Object.keys({ ...DEVIATIONS, ...CHANGED_DEFAULTS, ...CHANGED_ON_KVD });
  expect(listed.filter((name) => !document.includes(`\`${name}\``))).toEqual([]);
});

describe.each(servers.map((server) => ({ ...server, mine: casesFor(server) })))("against $kind", (server) => {
  const different = {
    ...DEVIATIONS,
    ...CHANGED_DEFAULTS,
    ...(server.kind === "etcd" ? WORDED_BY_ETCD : CHANGED_ON_KVD),
  };
  let directory = "";
  let members: readonly Member[] = [];
  let options: ReplayOptions;

  beforeAll(async () => {
    if (!existsSync(KVCTL)) throw new Error("apps/kvctl/dist is missing; build it first");
    directory = await mkdtemp(join(tmpdir(), "kvctl-replay-"));
    ({ members } = await replayer.startCluster(server.program, { size: 1 }, directory, server.args));
    options = {
      ctl: process.execPath,
      ctlArgs: [KVCTL],
      endpoint: members[0]?.client ?? "",
      server: server.program,
      serverArgs: server.args,
      slow: SLOWNESS,
    };
  });

  afterAll(async () => {
    await replayer.stopCluster(members);
    await rm(directory, { recursive: true, force: true });
  });

  test("the server's port is outside the ephemeral range", () => {
    expect(Number(new URL(options.endpoint).port)).toBeLessThan(32_768);
  });

  test.each(server.mine.filter(({ name }) => !(name in different)))("$name", async (recorded) => {
    expect(await replayer.runCase(recorded, options)).toMatchObject({ status: "pass", reasons: [] });
  });

  // If one of these cases starts to match, its entry above is obsolete.
  test.for(server.mine.filter(({ name }) => name in different))(
    "$name differs, as listed",
    async (recorded) => {
      expect(await replayer.runCase(recorded, options)).toMatchObject({ status: "fail" });
    },
  );
});

/** The long tier runs all cases. CI runs every second one against kvd, and every sixteenth quick one against etcd. */
function casesFor({ kind }: ServerUnderTest): Case[] {
  const all = kind === "etcd" ? cases.filter((recorded) => isQuick(recorded) && !isOffline(recorded)) : cases;
  const step = kind === "etcd" ? 16 : 2;
  return all.filter((_, index) => process.env["KV_CASES"] === "long" || index % step === 0);
}

function isQuick({ name, cluster }: Case): boolean {
  return QUICK.test(name) && cluster === undefined;
}

/** Reports whether a case runs without a server. */
function isOffline({ name }: Case): boolean {
  return name.startsWith("offline/");
}
