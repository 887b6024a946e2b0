// Checks the alerts and dashboard in contrib/monitoring with promtool, using metrics scraped from healthy and
// failing members.

import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { startCluster } from "../../../../testing/harness/cluster.ts";
import { keys, put } from "../../../../testing/harness/keys.ts";
import { initialCluster, newMember, startSingle } from "../../../../testing/harness/member.ts";
import { isInstalled, outputOf } from "../../../../testing/harness/programs.ts";
import { checkRules, scrape } from "../../../../testing/harness/prometheus.ts";
import type { Expected, Page, Scraped } from "../../../../testing/harness/prometheus.ts";
import { until } from "../../../../testing/harness/until.ts";

const ROOT = join(import.meta.dirname, "../../../..");
const RULES = join(ROOT, "contrib/monitoring/kvd.rules.yml");
const DASHBOARD = join(ROOT, "contrib/monitoring/kvd.dashboard.json");
const FIRING = 'count by (alertname) (ALERTS{alertstate="firing"})';
/** The minutes at which the fault starts and the simulated series ends. */
const FAULT_AT = 10;
const END = 30;

/** Short timeouts, so that a write without quorum fails quickly. */
const FLAGS = ["--heartbeat-interval=20", "--election-timeout=200"];

/** Scrapes a leader twice: in a healthy cluster, and after quorum loss and a failed write. */
async function recordQuorumLoss(): Promise<{ readonly healthy: Page; readonly failing: Page }> {
  await using cluster = await startCluster(3, { flagsOf: () => FLAGS });
  // Only the leader reports follower lag, and leadership can change on a busy machine.
  const { first, healthy } = await until("a leader that has probed the others", async () => {
    const leader = await cluster.leader();
    await put(leader.clientUrl, "/key", "value");
    await keys("GET", leader.clientUrl, "/key");
    await keys("GET", leader.clientUrl, "/missing");
    await (await fetch(`${leader.clientUrl}/kv/raw/key`)).text();
    // A level can be raised only once all members have reported their versions.
    await (await fetch(`${leader.clientUrl}/kv/level`, { method: "PUT", body: '{"level":3}' })).text();
    const quota = `${leader.clientUrl}/kv/quotas/bytes/${encodeURIComponent('a"\\\n')}`;
    await (await fetch(quota, { method: "PUT", body: '{"limit":0}' })).text();
    const page = await scrape(leader.clientUrl);
    const count = (series: string): number =>
      [...page.keys()].filter((name) => name.startsWith(series)).length;
    const isComplete = count("kv_peer_clock_difference") === 2 && count("kv_peer_entries_behind") === 2;
    return isComplete && count("kv_quota_used_ratio") === 1 ? { first: leader, healthy: page } : null;
  });
  const others = cluster.others(first);

  await Promise.all(others.map((member) => member.crash()));
  expect((await keys("PUT", first.clientUrl, "/key", { form: { value: "lost" } })).status).toBe(500);
  return { healthy, failing: await scrape(first.clientUrl) };
}

/** Returns the type of each etcd_* metric by name. */
async function metricTypes(clientUrl: string): Promise<ReadonlyMap<string | undefined, string | undefined>> {
  const text = await (await fetch(`${clientUrl}/metrics`)).text();
  return new Map([...text.matchAll(/^# TYPE (etcd_\S+) (\S+)$/gm)].map(([, name, kind]) => [name, kind]));
}

function minutes<T>(healthy: T, failing: T): readonly T[] {
  return Array.from({ length: END + 1 }, (_, minute) => (minute < FAULT_AT ? healthy : failing));
}

function firing(...alerts: readonly string[]): Readonly<Record<string, number>> {
  return Object.fromEntries(alerts.map((alert) => [`{alertname="${alert}"}`, 1]));
}

describe.skipIf(!isInstalled("promtool", ["--version"]))("contrib/monitoring", () => {
  let dir: string;
  let healthy: Page;
  let failing: Page;
  beforeAll(async () => {
    dir = await mkdtemp(join(tmpdir(), "kvd-monitoring-"));
    ({ healthy, failing } = await recordQuorumLoss());
  });
  afterAll(() => rm(dir, { recursive: true, force: true }));

  /** Builds a healthy series in which `change` overrides values from the fault onwards. */
  function changed(change: (name: string, minute: number) => number | undefined): readonly Scraped[] {
    const pages = minutes(false, true).map(
      (isFailing, minute) =>
        new Map(
          [...healthy].map(([name, value]) => [
            name,
            (isFailing ? change(name, minute) : undefined) ?? value,
          ]),
        ),
    );
    return [{ instance: "a", pages }];
  }

  test("promtool accepts the rules", async () => {
    expect(await outputOf("promtool", ["check", "rules", RULES])).toContain("SUCCESS");
  });

  test("fires for quorum loss and for members that are down, but not while healthy", async () => {
    const scraped = [
      { instance: "a", pages: minutes<Page | null>(healthy, failing) },
      { instance: "b", pages: minutes<Page | null>(healthy, null) },
    ];

    await checkRules(dir, RULES, scraped, [
      { expr: FIRING, minute: FAULT_AT - 1, samples: {} },
      { expr: FIRING, minute: FAULT_AT + 2, samples: firing("KvdDown", "KvdNoLeader", "KvdWritesFail") },
      {
        expr: FIRING,
        minute: END,
        // One alert per unreachable peer.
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
    ["KvdSlowDisk", (name, n) => (name === "kv_log_disk_wait_seconds" ? 60 * (n - FAULT_AT) : undefined)],
    ["KvdApplyBehind", (name) => (name === "etcd_server_proposals_committed_total" ? 1e6 : undefined)],
    ["KvdStateMismatch", (name) => (name === "kv_state_mismatch" ? 1 : undefined)],
    ["KvdDiskFull", (name) => (name === "kv_disk_free_bytes" ? 1e8 : undefined)],
    ["KvdMemoryBudget", (name) => (name === 'kv_memory_used_bytes{area="keys"}' ? 1e12 : undefined)],
    // The scraped limit depends on the machine's memory.
    ["KvdLeaseLimit", (name) => ({ kv_leases: 60_000, kv_leases_limit: 65_536 })[name]],
    ["KvdQuota", (name) => (name === "kv_quota_max_used_ratio" ? 0.8 : undefined)],
    ["KvdQuota", (name) => (name === "kv_quota_leases_max_used_ratio" ? 0.8 : undefined)],
    ["KvdAuditRecordsDropped", (name, n) => (name === "kv_audit_records_dropped_total" ? n : undefined)],
    ["KvdWritesRejected", (name, n) => (name === "kv_memory_rejected_writes_total" ? n : undefined)],
    [
      "KvdHeapFull",
      // The heap usage at which a member on a small machine starts to reject writes.
      (name) => {
        if (name === "nodejs_heap_size_used_bytes") return 0.87 * 2 ** 30;
        return name === "kv_heap_room_bytes" ? 2 ** 30 : undefined;
      },
    ],
    ["KvdFileDescriptors", (name) => (name === "process_open_fds" ? 1e9 : undefined)],
    ["KvdFileDescriptors", (name) => (name === "kv_client_connections" ? 1e9 : undefined)],
  ])("%s is the only alert that fires when its metric goes bad", async (alert, change) => {
    // The fault is simulated by changing one metric of a healthy page.
    await checkRules(dir, RULES, changed(change), [
      { expr: FIRING, minute: FAULT_AT - 1, samples: {} },
      { expr: FIRING, minute: END, samples: firing(alert) },
    ]);
  });

  test("KvdQuota fires once for a full directory, and names it", async () => {
    const scraped = changed((name) => (/^kv_quota_(?:max_)?used_ratio/.test(name) ? 1 : undefined));
    const samples = { [`{directory=${JSON.stringify('/a"\\\n')}}`]: 1 };

    await checkRules(dir, RULES, scraped, [
      { expr: FIRING.replace("alertname", "directory"), minute: END, samples },
    ]);
  });

  test("KvdBackupStale follows the newest backup that any member knows, and fires if there is none", async () => {
    const hours = 26 * 60;
    const member = (instance: string, seconds: number): Scraped => ({
      instance,
      pages: Array.from(
        { length: hours + 30 },
        () => new Map([["kv_backup_last_success_timestamp_seconds", seconds]]),
      ),
    });
    const expectations = (samples: Expected["samples"]): Expected[] => [
      { expr: FIRING, minute: hours + 15, samples: {} },
      { expr: FIRING, minute: hours + 29, samples },
    ];

    await checkRules(
      dir,
      RULES,
      [member("a", 900), member("lagging", 1)],
      expectations(firing("KvdBackupStale")),
    );
    await checkRules(
      dir,
      RULES,
      [member("a", 0)],
      [{ expr: FIRING, minute: hours + 15, samples: firing("KvdBackupStale") }],
    );
  });

  test("fires if the whole cluster starts empty, but not for one replaced member", async () => {
    await using member = await startSingle();
    const empty = await scrape(member.clientUrl);
    const auth = `${member.clientUrl}/v2/auth`;
    await fetch(`${auth}/users/root`, { method: "PUT", body: '{"user":"root","password":"secret"}' });
    await fetch(`${auth}/enable`, { method: "PUT" });
    const used = await scrape(member.clientUrl);
    const after = (isLeader: number): Scraped[] => [
      { instance: "a", pages: minutes(used, new Map([...empty, ["etcd_server_is_leader", isLeader]])) },
    ];
    const expr = FIRING.replace("{", '{alertname=~"KvdIndexFell|KvdAuthDisabled",');

    await checkRules(dir, RULES, after(1), [
      { expr, minute: FAULT_AT - 1, samples: {} },
      { expr, minute: END, samples: firing("KvdIndexFell", "KvdAuthDisabled") },
    ]);
    await checkRules(dir, RULES, after(0), [{ expr, minute: END, samples: {} }]);
  });

  test("KvdHeapFull fires for an older member that lacks kv_heap_room_bytes", async () => {
    const before = new Map([...healthy].filter(([name]) => name !== "kv_heap_room_bytes"));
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
        { expr: FIRING, minute: FAULT_AT - 1, samples: {} },
        { expr: FIRING, minute: END, samples: firing("KvdHeapFull") },
      ],
    );
  });

  test("a rolling upgrade and rollback fire no alert, even if every restart changes the leader", async () => {
    const instances = ["a", "b", "c"];
    const restarts = [...instances, ...instances].map((instance, n) => ({
      instance,
      minute: FAULT_AT + 2 * n,
    }));
    // Each restart hits the leader. Its counter resets to 1, and the other members count one more change.
    const pagesOf = (own: string): readonly Page[] => {
      let leaders = 1;
      let startedAt = 0;
      return minutes(0, 0).map((_, minute) => {
        const restart = restarts.find((one) => one.minute === minute);
        if (restart !== undefined) leaders = restart.instance === own ? 1 : leaders + 1;
        if (restart?.instance === own) startedAt = minute * 60;
        return new Map([
          ...healthy,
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
    ["clock skew", "kv_peer_clock_difference_seconds", -3, "KvdClocksDiffer"],
    ["follower lag", "kv_peer_entries_behind", 6_000, "KvdApplyBehind"],
  ])("%s fires one alert per peer", async (_, series, value, alert) => {
    const scraped = changed((name) => (name.startsWith(series) ? value : undefined));

    await checkRules(dir, RULES, scraped, [
      { expr: FIRING, minute: FAULT_AT - 1, samples: {} },
      { expr: FIRING, minute: END, samples: { [`{alertname="${alert}"}`]: 2 } },
    ]);
  });

  test("an etcd 3 member in the same job that still reports a removed peer fires no alert", async () => {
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

  test("fires two weeks before a certificate expires", async () => {
    const expiry = 'kv_certificate_expiry_timestamp_seconds{kind="client"}';
    const fortnight = 14 * 86_400;
    const page = new Map([...healthy, [expiry, fortnight + (FAULT_AT + 1) * 60]]);

    await checkRules(
      dir,
      RULES,
      [{ instance: "a", pages: minutes(page, page) }],
      [
        { expr: FIRING, minute: FAULT_AT, samples: {} },
        { expr: FIRING, minute: END, samples: firing("KvdCertificateExpires") },
      ],
    );
  });

  test("keeps firing for an expired certificate after scrapes start to fail", async () => {
    const page = new Map([
      ...healthy,
      ['kv_certificate_expiry_timestamp_seconds{kind="client"}', FAULT_AT * 60],
    ]);

    await checkRules(
      dir,
      RULES,
      [{ instance: "a", pages: minutes<Page | null>(page, null) }],
      [{ expr: FIRING, minute: END, samples: firing("KvdCertificateExpires", "KvdDown") }],
    );
  });

  test("fires for a gateway that has lost its etcd connection", async () => {
    const [up, down] = [1, 0].map((health): Page => new Map([["kv_gateway_healthy", health]]));

    await checkRules(
      dir,
      RULES,
      [{ instance: "a", pages: minutes(up!, down!) }],
      [
        { expr: FIRING, minute: FAULT_AT, samples: {} },
        { expr: FIRING, minute: END, samples: firing("KvdGatewayUnhealthy") },
      ],
    );
  });

  test("fires for a gateway whose etcd is reachable but rejects writes", async () => {
    const pages = minutes(0, 0).map(
      (_, minute): Page =>
        new Map([
          ["kv_gateway_healthy", 1],
          ['etcd_http_received_total{method="PUT"}', minute],
          ['etcd_http_failed_total{code="500",method="PUT"}', Math.max(0, minute - FAULT_AT)],
        ]),
    );

    await checkRules(
      dir,
      RULES,
      [{ instance: "a", pages }],
      [
        { expr: FIRING, minute: FAULT_AT, samples: {} },
        { expr: FIRING, minute: END, samples: firing("KvdGatewayRefuses") },
      ],
    );
  });

  test("fires for a route that fails, but not for one that is unsupported", async () => {
    const pages = minutes(0, 0).map(
      (_, minute): Page =>
        new Map([
          ['kv_http_requests_total{code="501",route="/kv/leases"}', minute],
          ['kv_http_requests_total{code="500",route="/kv/raw/*"}', Math.max(0, minute - FAULT_AT)],
        ]),
    );

    await checkRules(
      dir,
      RULES,
      [{ instance: "a", pages }],
      [
        { expr: FIRING, minute: FAULT_AT, samples: {} },
        { expr: FIRING, minute: END, samples: firing("KvdRequestsFail") },
      ],
    );
  });

  test("every dashboard query returns data", async () => {
    const { panels } = JSON.parse(await readFile(DASHBOARD, "utf8")) as {
      panels: readonly { targets: readonly { expr: string }[] }[];
    };
    const queries = panels.flatMap(({ targets }) => targets.map(({ expr }) => expr));
    expect(queries.length).toBeGreaterThan(20);

    await checkRules(
      dir,
      RULES,
      [{ instance: "a", pages: minutes<Page | null>(healthy, healthy) }],
      queries.map((query) => ({
        expr: `count(${query.replaceAll("$__rate_interval", "5m")}) > bool 0`,
        minute: END,
        samples: { "{}": 1 },
      })),
    );
  });
});

test.skipIf(!isInstalled("etcd", ["--version"]))(
  "metrics that share a name with etcd's have the same type",
  async () => {
    await using kvd = await startSingle();
    await using etcd = await newMember("etcd", ["etcd", "--enable-v2=true"]);
    await etcd.start(initialCluster([etcd]));

    const [own, others] = [await metricTypes(kvd.clientUrl), await metricTypes(etcd.clientUrl)];
    const common = [...own].filter(([name]) => others.has(name));

    expect(common.length).toBeGreaterThan(15);
    expect(common).toStrictEqual(common.map(([name]) => [name, others.get(name)]));
  },
);

test("counts the failed heartbeats to a peer that is down, on which etcd-mixin alerts", async () => {
  await using cluster = await startCluster(3);
  const [down] = cluster.others(await cluster.leader());
  await down!.crash();
  const failedCount = await until("failures of messages other than appends", async () => {
    const pages = await Promise.all(cluster.others(down!).map(({ clientUrl }) => scrape(clientUrl)));
    const total = (name: string): number =>
      pages
        .flatMap((page) => [...page])
        .reduce((sum, [series, value]) => sum + (series.startsWith(name) ? value : 0), 0);
    return total("etcd_network_peer_sent_failures") - total("etcd_rafthttp_message_sent_failed") || null;
  });
  expect(failedCount).toBeGreaterThan(0);
});

test("every alert has a runbook and links to it", async () => {
  const page = "docs/operate/alerts.md";
  const rules = (await readFile(RULES, "utf8")).split("- alert: ").slice(1);
  const alerts = rules.map((rule) => rule.slice(0, rule.indexOf("\n")));
  const headings = [...(await readFile(join(ROOT, page), "utf8")).matchAll(/^## (.+)$/gm)];

  expect(headings.map(([, name]) => name)).toStrictEqual(alerts);
  expect(rules.map((rule) => /^ +runbook_url: "(.*)"$/m.exec(rule)?.[1])).toStrictEqual(
    alerts.map((alert) => `${page}#${alert.toLowerCase()}`),
  );
});
