// The alerts and the dashboard of contrib/monitoring, looked at by Prometheus' own tool with pages that members have
// given while they were well and while they were not.

import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { startCluster } from "./harness/cluster.ts";
import { keys, put } from "./harness/keys.ts";
import { initialCluster, newMember, startSingle } from "./harness/member.ts";
import { isInstalled, outputOf } from "./harness/programs.ts";
import { checkRules, scrape } from "./harness/prometheus.ts";
import type { Page, Scraped } from "./harness/prometheus.ts";
import { until } from "./harness/until.ts";

const ROOT = join(import.meta.dirname, "../../..");
const RULES = join(ROOT, "contrib/monitoring/kvd.rules.yml");
const DASHBOARD = join(ROOT, "contrib/monitoring/kvd.dashboard.json");
const FIRING = 'count by (alertname) (ALERTS{alertstate="firing"})';
/** Minutes that a member is well, and that the recording takes. */
const WELL = 10;
const END = 30;

/** A quick election, and so less time until a write is given up. */
const FLAGS = ["--heartbeat-interval=20", "--election-timeout=200"];

/** One member's pages: with all others there, and alone with a write that nobody could agree to. */
async function recordTrouble(): Promise<{ readonly well: Page; readonly troubled: Page }> {
  await using cluster = await startCluster(3, { flagsOf: () => FLAGS });
  // On a busy machine another one may lead meanwhile, and only the leader tells how far the others are.
  const { first, well } = await until("a leader that has probed the others", async () => {
    const leader = await cluster.leader();
    await put(leader.clientUrl, "/key", "value");
    await keys("GET", leader.clientUrl, "/key");
    await keys("GET", leader.clientUrl, "/missing");
    const page = await scrape(leader.clientUrl);
    const count = (series: string): number =>
      [...page.keys()].filter((name) => name.startsWith(series)).length;
    const isComplete = count("kv_peer_clock_difference") === 2 && count("kv_peer_entries_behind") === 2;
    return isComplete ? { first: leader, well: page } : null;
  });
  const others = cluster.others(first);

  await Promise.all(others.map((member) => member.crash()));
  expect((await keys("PUT", first.clientUrl, "/key", { form: { value: "lost" } })).status).toBe(500);
  return { well, troubled: await scrape(first.clientUrl) };
}

/** Counter, gauge or histogram, by name. */
async function kinds(clientUrl: string): Promise<ReadonlyMap<string | undefined, string | undefined>> {
  const text = await (await fetch(`${clientUrl}/metrics`)).text();
  return new Map([...text.matchAll(/^# TYPE (etcd_\S+) (\S+)$/gm)].map(([, name, kind]) => [name, kind]));
}

function minutes<T>(well: T, troubled: T): readonly T[] {
  return Array.from({ length: END + 1 }, (_, minute) => (minute < WELL ? well : troubled));
}

function firing(...alerts: readonly string[]): Readonly<Record<string, number>> {
  return Object.fromEntries(alerts.map((alert) => [`{alertname="${alert}"}`, 1]));
}

describe.skipIf(!isInstalled("promtool", ["--version"]))("contrib/monitoring", () => {
  let dir: string;
  let well: Page;
  let troubled: Page;
  beforeAll(async () => {
    dir = await mkdtemp(join(tmpdir(), "kvd-monitoring-"));
    ({ well, troubled } = await recordTrouble());
  });
  afterAll(() => rm(dir, { recursive: true, force: true }));

  /** The recording of a member that is well but for the series that `change` gives another value, minute by minute. */
  function changed(change: (name: string, minute: number) => number | undefined): readonly Scraped[] {
    const pages = minutes(false, true).map(
      (isTroubled, minute) =>
        new Map(
          [...well].map(([name, value]) => [name, (isTroubled ? change(name, minute) : undefined) ?? value]),
        ),
    );
    return [{ instance: "a", pages }];
  }

  test("the rules can be read", async () => {
    expect(await outputOf("promtool", ["check", "rules", RULES])).toContain("SUCCESS");
  });

  test("a member that has lost the others, and those that are gone, are told of; one that is well is not", async () => {
    const scraped = [
      { instance: "a", pages: minutes<Page | null>(well, troubled) },
      { instance: "b", pages: minutes<Page | null>(well, null) },
    ];

    await checkRules(dir, RULES, scraped, [
      { expr: FIRING, minute: WELL - 1, samples: {} },
      { expr: FIRING, minute: WELL + 2, samples: firing("KvdDown", "KvdNoLeader", "KvdWritesFail") },
      {
        expr: FIRING,
        minute: END,
        // One for each of the others.
        samples: { ...firing("KvdDown", "KvdNoLeader"), '{alertname="KvdMemberUnreachable"}': 2 },
      },
    ]);
  });

  test.each<[alert: string, change: (name: string, minute: number) => number | undefined]>([
    ["KvdRestarts", (name, n) => (name === "process_start_time_seconds" ? 60 * n : undefined)],
    [
      "KvdRestarts",
      (name, n) => (name === "process_start_time_seconds" ? 300 * Math.floor(n / 5) : undefined),
    ],
    ["KvdLeaderChanges", (name, n) => (name === "etcd_server_leader_changes_seen_total" ? n : undefined)],
    [
      "KvdSlowDisk",
      (name, n) => {
        const bound = /^etcd_disk_wal_fsync_duration_seconds_bucket\{le="(.*)"\}$/.exec(name)?.[1];
        return bound !== undefined && (bound === "+Inf" || Number(bound) > 0.2) ? 1_000 + n : undefined;
      },
    ],
    ["KvdSlowDisk", (name, n) => (name === "kv_log_disk_wait_seconds" ? 60 * (n - WELL) : undefined)],
    ["KvdApplyBehind", (name) => (name === "etcd_server_proposals_committed_total" ? 1e6 : undefined)],
    ["KvdDiskFull", (name) => (name === "kv_disk_free_bytes" ? 1e8 : undefined)],
    [
      "KvdHeapFull",
      // As full as that of a member that refuses values now and then, on a small machine.
      (name) => {
        if (name === "nodejs_heap_size_used_bytes") return 0.87 * 2 ** 30;
        return name === "kv_heap_room_bytes" ? 2 ** 30 : undefined;
      },
    ],
    ["KvdFileDescriptors", (name) => (name === "process_open_fds" ? 1e9 : undefined)],
    ["KvdFileDescriptors", (name) => (name === "kv_client_connections" ? 1e9 : undefined)],
  ])("%s: one figure that goes wrong is told of, and nothing else", async (alert, change) => {
    // A full disk, a heap and so on are not made here: the page is that of a member that is well, but for one figure.
    await checkRules(dir, RULES, changed(change), [
      { expr: FIRING, minute: WELL - 1, samples: {} },
      { expr: FIRING, minute: END, samples: firing(alert) },
    ]);
  });

  test("a full heap is told of where the rules are newer than the member", async () => {
    const before = new Map([...well].filter(([name]) => name !== "kv_heap_room_bytes"));
    const full = new Map([
      ...before,
      ["nodejs_heap_size_used_bytes", 0.87 * 2 ** 30],
      ["kv_heap_limit_bytes", 2 ** 30 + 96 * 2 ** 20],
    ]);

    await checkRules(
      dir,
      RULES,
      [{ instance: "a", pages: minutes(before, full) }],
      [
        { expr: FIRING, minute: WELL - 1, samples: {} },
        { expr: FIRING, minute: END, samples: firing("KvdHeapFull") },
      ],
    );
  });

  test("an upgrade and the way back are no trouble, although the leader is another one after each restart", async () => {
    const instances = ["a", "b", "c"];
    const restarts = [...instances, ...instances].map((instance, n) => ({ instance, minute: WELL + 2 * n }));
    // Whoever restarts has led: it counts anew, from its first leader on, and the others count one more.
    const pagesOf = (own: string): readonly Page[] => {
      let leaders = 1;
      let startedAt = 0;
      return minutes(0, 0).map((_, minute) => {
        const restart = restarts.find((one) => one.minute === minute);
        if (restart !== undefined) leaders = restart.instance === own ? 1 : leaders + 1;
        if (restart?.instance === own) startedAt = minute * 60;
        return new Map([
          ...well,
          ["etcd_server_leader_changes_seen_total", leaders],
          ["process_start_time_seconds", startedAt],
        ]);
      });
    };
    const scraped = instances.map((instance) => ({ instance, pages: pagesOf(instance) }));

    await checkRules(
      dir,
      RULES,
      scraped,
      minutes(0, 0).map((_, minute) => ({ expr: FIRING, minute, samples: {} })),
    );
  });

  test.each([
    ["a clock that differs", "kv_peer_clock_difference_seconds", -3, "KvdClocksDiffer"],
    ["a member that does not keep up", "kv_peer_entries_behind", 6_000, "KvdApplyBehind"],
  ])("%s is told of for each member", async (_, series, value, alert) => {
    const scraped = changed((name) => (name.startsWith(series) ? value : undefined));

    await checkRules(dir, RULES, scraped, [
      { expr: FIRING, minute: WELL - 1, samples: {} },
      { expr: FIRING, minute: END, samples: { [`{alertname="${alert}"}`]: 2 } },
    ]);
  });

  test("an etcd 3 in the same job that remembers a removed member is no trouble", async () => {
    const page: Page = new Map([
      ["etcd_server_has_leader", 1],
      ['etcd_network_active_peers{Local="a",Remote="b"}', 0],
    ]);

    await checkRules(
      dir,
      RULES,
      [{ instance: "a", pages: minutes(page, page) }],
      [{ expr: FIRING, minute: END, samples: {} }],
    );
  });

  test("a certificate is told of two weeks before its end", async () => {
    const expiry = 'kv_certificate_expiry_timestamp_seconds{kind="client"}';
    const fortnight = 14 * 86_400;
    const page = new Map([...well, [expiry, fortnight + (WELL + 1) * 60]]);

    await checkRules(
      dir,
      RULES,
      [{ instance: "a", pages: minutes(page, page) }],
      [
        { expr: FIRING, minute: WELL, samples: {} },
        { expr: FIRING, minute: END, samples: firing("KvdCertificateExpires") },
      ],
    );
  });

  test("one that has ended is told of although nobody can ask the member any more", async () => {
    const page = new Map([...well, ['kv_certificate_expiry_timestamp_seconds{kind="client"}', WELL * 60]]);

    await checkRules(
      dir,
      RULES,
      [{ instance: "a", pages: minutes<Page | null>(page, null) }],
      [{ expr: FIRING, minute: END, samples: firing("KvdCertificateExpires", "KvdDown") }],
    );
  });

  test("a gateway that has lost its etcd is told of", async () => {
    const [up, down] = [1, 0].map((health): Page => new Map([["kv_gateway_healthy", health]]));

    await checkRules(
      dir,
      RULES,
      [{ instance: "a", pages: minutes(up!, down!) }],
      [
        { expr: FIRING, minute: WELL, samples: {} },
        { expr: FIRING, minute: END, samples: firing("KvdGatewayUnhealthy") },
      ],
    );
  });

  test("a gateway whose etcd answers and takes no writes is told of", async () => {
    const pages = minutes(0, 0).map(
      (_, minute): Page =>
        new Map([
          ["kv_gateway_healthy", 1],
          ['etcd_http_received_total{method="PUT"}', minute],
          ['etcd_http_failed_total{code="500",method="PUT"}', Math.max(0, minute - WELL)],
        ]),
    );

    await checkRules(
      dir,
      RULES,
      [{ instance: "a", pages }],
      [
        { expr: FIRING, minute: WELL, samples: {} },
        { expr: FIRING, minute: END, samples: firing("KvdGatewayRefuses") },
      ],
    );
  });

  test("every query of the dashboard finds something", async () => {
    const { panels } = JSON.parse(await readFile(DASHBOARD, "utf8")) as {
      panels: readonly { targets: readonly { expr: string }[] }[];
    };
    const queries = panels.flatMap(({ targets }) => targets.map(({ expr }) => expr));
    expect(queries.length).toBeGreaterThan(20);

    await checkRules(
      dir,
      RULES,
      [{ instance: "a", pages: minutes<Page | null>(well, well) }],
      queries.map((query) => ({
        expr: `count(${query.replaceAll("$__rate_interval", "5m")}) > bool 0`,
        minute: END,
        samples: { "{}": 1 },
      })),
    );
  });
});

test.skipIf(!isInstalled("etcd", ["--version"]))(
  "what etcd has by the same name is of the same kind",
  async () => {
    await using kvd = await startSingle();
    await using etcd = await newMember("etcd", ["etcd", "--enable-v2=true"]);
    await etcd.start(initialCluster([etcd]));

    const [own, others] = [await kinds(kvd.clientUrl), await kinds(etcd.clientUrl)];
    const common = [...own].filter(([name]) => others.has(name));

    expect(common.length).toBeGreaterThan(15);
    expect(common).toStrictEqual(common.map(([name]) => [name, others.get(name)]));
  },
);

test("every alert has its paragraph in the manual", async () => {
  const alerts = [...(await readFile(RULES, "utf8")).matchAll(/- alert: (\w+)/g)].map(([, name]) => name);
  const manual = await readFile(join(ROOT, "docs/guide/monitoring.md"), "utf8");
  const described = [...manual.matchAll(/^\*\*(Kvd\w+)\*\*/gm)].map(([, name]) => name);

  expect(described).toStrictEqual(alerts);
});
