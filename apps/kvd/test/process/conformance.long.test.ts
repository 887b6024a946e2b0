// Replays the cases recorded from etcd 2.3.8 (conformance/CASES-README.md) against a single member, a
// follower of three, and the two survivors of a leader crash.

import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { replay } from "../../../../conformance/replay.mjs";
import { startCluster } from "../../../../testing/harness/cluster.ts";
import type { TestCluster } from "../../../../testing/harness/cluster.ts";
import { getJson, keys, put } from "../../../../testing/harness/keys.ts";
import { startSingle } from "../../../../testing/harness/member.ts";
import type { Member } from "../../../../testing/harness/member.ts";
import { until } from "../../../../testing/harness/until.ts";

const CASES = join(import.meta.dirname, "../../../../conformance/cases");

/** Themes that involve only keys, and so must pass through any member. */
const KEY_THEMES = [
  "keys-cad",
  "keys-cas",
  "keys-create",
  "keys-delete",
  "keys-dir",
  "keys-get",
  "keys-head",
  "keys-hidden",
  "keys-params",
  "keys-path",
  "keys-post",
  "keys-quorum",
  "keys-set",
  "keys-update",
  "refresh",
  "ttl",
  "watch",
  "watch-history",
  "watch-stream",
] as const;

/** Themes about the member itself: HTTP handling, membership and statistics. */
const SERVER_THEMES = ["cors", "encoding", "http", "members", "misc", "stats"] as const;

/** Themes in which every case needs a fresh server. */
const FRESH_THEMES = ["auth"];

/** Known failures by theme. They are required to fail, so that a fixed case gets removed from this list. */
const GAPS: Readonly<Record<string, readonly string[]>> = {};

/**
 * The three setups run concurrently, because they mostly wait for TTLs. The themes of one setup cannot, because they
 * compare its indexes.
 */
const IN_SEQUENCE = { concurrent: false, timeout: 300_000 };

describe.concurrent("one member", () => {
  let server: Member;
  beforeAll(async () => {
    server = await startSingle();
    await versionDecided(server);
  });
  afterAll(() => server[Symbol.asyncDispose]());

  test.each([...KEY_THEMES, ...SERVER_THEMES, ...FRESH_THEMES])("%s", IN_SEQUENCE, async (theme) => {
    await expectConformance(theme, server);
  });
});

describe.concurrent("a follower of three", () => {
  let cluster: TestCluster;
  let follower: Member;
  beforeAll(async () => {
    cluster = await startCluster(3);
    const [first] = cluster.others(await cluster.leader());
    if (first === undefined) throw new Error("no follower");
    follower = first;
    await versionDecided(follower);
  });
  afterAll(() => cluster[Symbol.asyncDispose]());

  test.each(KEY_THEMES)("%s", IN_SEQUENCE, async (theme) => {
    await expectConformance(theme, follower);
  });
});

describe.concurrent("two of three members after a leader crash", () => {
  let cluster: TestCluster;
  let survivors: readonly Member[];
  beforeAll(async () => {
    cluster = await startCluster(3);
    const leader = await cluster.leader();
    survivors = cluster.others(leader);
    for (const survivor of survivors) await versionDecided(survivor);
    await leader.crash();
    // Writes forwarded to the old leader are lost, so start the replay after the first successful write.
    for (const { clientUrl } of survivors) {
      await until("a write without it", () => put(clientUrl, "/after", "crash", { timeoutMs: 500 }));
    }
    await keys("DELETE", survivors[0]?.clientUrl ?? "", "/after");
  });
  afterAll(() => cluster[Symbol.asyncDispose]());

  test.each(KEY_THEMES)("%s", IN_SEQUENCE, async (theme) => {
    for (const survivor of survivors) await expectConformance(theme, survivor);
  });
});

async function expectConformance(theme: string, server: Member): Promise<void> {
  const { results, passed } = await replay({
    baseUrl: server.clientUrl,
    files: [join(CASES, `${theme}.jsonl`)],
    skipQuirks: true,
    freshServer,
  });

  const gaps = GAPS[theme] ?? [];
  const failures = results.filter(({ errors }) => errors.length > 0);
  const unexpected = failures.filter((failure) => !gaps.includes(failure.case.name));
  expect(unexpected.map(({ case: { name }, errors }) => ({ name, errors }))).toStrictEqual([]);
  expect(failures.map((failure) => failure.case.name)).toStrictEqual(gaps);
  expect(passed).toBeGreaterThan(0);
}

/** Waits for the cluster version. Setting it is a write, and the recordings start after it. */
async function versionDecided(server: Member): Promise<void> {
  await until("the cluster version", async () => {
    const { etcdcluster } = await getJson<{ etcdcluster: string }>(`${server.clientUrl}/version`);
    return etcdcluster === "not_decided" ? null : etcdcluster;
  });
  await keys("DELETE", server.clientUrl, "/none");
}

async function freshServer(recorded: { readonly serverArgs?: readonly string[] }) {
  const server = await startSingle(recorded.serverArgs);
  await versionDecided(server);
  return { baseUrl: server.clientUrl, stop: () => server[Symbol.asyncDispose]() };
}
