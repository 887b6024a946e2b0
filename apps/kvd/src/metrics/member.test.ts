import { KeyMetrics } from "@kv/server";
import type { DurationHistogram, SentAppends, ServerMetrics } from "@kv/server";
import { expect, test } from "vitest";
import { MetricsPage } from "./member.ts";
import type { Observed } from "./gauges.ts";

const [A, B, C] = ["a", "b", "c"] as SentAppends["to"][] as [
  SentAppends["to"],
  SentAppends["to"],
  SentAppends["to"],
];

/** A histogram with two samples in the first bucket and one in +Inf. */
function histogram(): DurationHistogram {
  const { durations } = new KeyMetrics().byMethod.GET;
  for (const seconds of [0.0001, 0.0002, 100]) durations.observe(seconds);
  return durations;
}

function sampleMetrics(): ServerMetrics {
  return {
    diskWaitMs: 0,
    memory: {
      limit: { keysBytes: 800, historyBytes: 200, raftLogBytes: 1_000 },
      used: { keysBytes: 80, historyBytes: 20, raftLogBytes: 100 },
      rejectedWrites: 3,
    },
    walFsync: histogram(),
    snapshotEncode: histogram(),
    snapshotSave: histogram(),
    proposal: histogram(),
    proposalsPending: 3,
    proposalsFailed: 4,
    hasLeader: true,
    isLeader: false,
    leaderChanges: 5,
    isModern: true,
    savedIndex: 6,
    committedIndex: 7,
    appliedIndex: 8,
    reads: 9,
    recursiveReads: 0,
    watchRequests: 10,
    sentAppends: [
      { to: B, sendingType: "msgappv2", durations: histogram(), failedCount: 0 },
      { to: B, sendingType: "pipeline", durations: new KeyMetrics().byMethod.GET.durations, failedCount: 2 },
    ],
    peers: [
      {
        id: B,
        isActive: true,
        entriesBehind: 24,
        roundTrips: histogram(),
        roundTripMs: 25,
        clockDifferenceMs: -1_500,
        sentBytes: 20,
        receivedBytes: 21,
      },
      {
        id: C,
        isActive: false,
        entriesBehind: null,
        roundTrips: new KeyMetrics().byMethod.GET.durations,
        roundTripMs: null,
        clockDifferenceMs: null,
        sentBytes: 0,
        receivedBytes: 0,
      },
    ],
    v3: { puts: 26, deletes: 27, keyCount: 28 },
    keyCount: 22,
    valueChars: 23,
    store: {
      getsSuccess: 1,
      getsFail: 1,
      setsSuccess: 11,
      setsFail: 1,
      deleteSuccess: 0,
      deleteFail: 0,
      updateSuccess: 0,
      updateFail: 0,
      createSuccess: 0,
      createFail: 2,
      compareAndSwapSuccess: 0,
      compareAndSwapFail: 0,
      compareAndDeleteSuccess: 0,
      compareAndDeleteFail: 0,
      expireCount: 13,
      watchers: 14,
    },
  };
}

function observed(metrics: () => ServerMetrics = sampleMetrics): Observed {
  return {
    server: { id: A, version: "2.3.8", clusterVersion: "2.3.0", featureLevel: 3, hasV3Api: true, metrics },
    diskUsage: async () => ({ logBytes: 30, snapshotBytes: 31, freeBytes: 32 }),
    clients: { open: 33, capacity: 34 },
    certificates: [
      { kind: "client", expiresAtMs: 1_800_000_000_000 },
      { kind: "peer", expiresAtMs: null },
    ],
  };
}

test("exports the counters under etcd 2.3's names", async () => {
  const keys = new KeyMetrics();
  keys.byMethod.PUT.received = 2;
  keys.byMethod.PUT.fail(404);

  const text = await new MetricsPage(observed(), keys).text();

  for (const line of [
    "# TYPE etcd_http_received_total counter",
    'etcd_http_received_total{method="PUT"} 2',
    'etcd_http_failed_total{code="404",method="PUT"} 1',
    "etcd_server_has_leader 1",
    "etcd_server_leader_changes_seen_total 5",
    "kv_server_raft_modern 1",
    "etcd_server_pending_proposal_total 3",
    "etcd_server_proposal_failed_total 4",
    "# TYPE etcd_wal_fsync_durations_seconds histogram",
    'etcd_wal_fsync_durations_seconds_bucket{le="0.0005"} 2',
    'etcd_wal_fsync_durations_seconds_bucket{le="2.048"} 2',
    'etcd_wal_fsync_durations_seconds_bucket{le="+Inf"} 3',
    "etcd_wal_fsync_durations_seconds_count 3",
    "etcd_wal_last_index_saved 6",
    'etcd_store_reads_total{action="get"} 9',
    'etcd_store_writes_total{action="set"} 12',
    'etcd_store_writes_total{action="create"} 2',
    "etcd_store_expires_total 13",
    "etcd_store_watch_requests_total 10",
    "etcd_store_watchers 14",
    'etcd_rafthttp_message_sent_latency_seconds_count{sendingType="msgappv2",remoteID="b",msgType="MsgApp"} 3',
    'etcd_rafthttp_message_sent_failed_total{sendingType="pipeline",remoteID="b",msgType="MsgApp"} 2',
  ]) {
    expect(text.split("\n")).toContain(line);
  }
  expect(text).toMatch(/^etcd_wal_fsync_durations_seconds_sum 100\.000/m);
  expect(text).toMatch(/^process_resident_memory_bytes \d+$/m);
});

test("exports etcd 3's names for renamed metrics, and the member's state", async () => {
  const keys = new KeyMetrics();
  keys.byMethod.PUT.received = 1;
  keys.byMethod.PUT.durations.observe(0.01);

  const text = await new MetricsPage(observed(), keys).text();

  for (const line of [
    'etcd_http_successful_duration_second_count{method="PUT"} 1',
    'etcd_http_successful_duration_seconds_count{method="PUT"} 1',
    "etcd_server_proposals_pending 3",
    "etcd_server_proposals_failed_total 4",
    "etcd_disk_wal_fsync_duration_seconds_count 3",
    "etcd_debugging_snap_save_total_duration_seconds_count 3",
    'etcd_debugging_store_writes_total{action="set"} 12',
    "etcd_debugging_mvcc_watcher_total 0",
    "etcd_mvcc_put_total 26",
    "etcd_mvcc_delete_total 27",
    "etcd_debugging_mvcc_keys_total 28",
    "etcd_server_is_leader 0",
    'etcd_server_id{server_id="a"} 1',
    'etcd_server_version{server_version="2.3.8"} 1',
    'etcd_cluster_version{cluster_version="2.3"} 1',
    "kv_feature_level 3",
    "kv_feature_level_max 4",
    'etcd_network_active_peers{Local="a",Remote="b"} 1',
    'etcd_network_active_peers{Local="a",Remote="c"} 0',
    'etcd_network_peer_round_trip_time_seconds_count{To="b"} 3',
    'etcd_network_peer_sent_bytes_total{To="b"} 20',
    'etcd_network_peer_received_bytes_total{From="b"} 21',
    'etcd_network_peer_sent_failures_total{To="b"} 2',
    'kv_peer_clock_difference_seconds{To="b"} -1.5',
    'kv_peer_entries_behind{To="b"} 24',
    "kv_store_keys 22",
    "kv_store_value_chars 23",
    "kv_log_size_bytes 30",
    "kv_snapshots_size_bytes 31",
    "kv_disk_free_bytes 32",
    'kv_certificate_expiry_timestamp_seconds{kind="client"} 1800000000',
  ]) {
    expect(text.split("\n")).toContain(line);
  }
  expect(text).toMatch(/^kv_build_info\{version="\d+\.\d+\.\d+",node="v\d+/m);
  expect(text).toContain('kv_memory_budget_bytes{area="keys"} 800\n');
  expect(text).toContain('kv_memory_used_bytes{area="raft_log"} 100\n');
  expect(text).toContain("kv_memory_rejected_writes_total 3\n");
  expect(text).toMatch(/^kv_heap_limit_bytes \d+$/m);
  expect(text).toMatch(/^kv_heap_room_bytes \d+$/m);
  expect(text).not.toMatch(/kv_peer_(clock_difference_seconds|entries_behind)\{To="c"|kind="peer"/);
});

test("omits series that have no events", async () => {
  const text = await new MetricsPage(observed(), new KeyMetrics()).text();

  expect(text).not.toMatch(/^etcd_http_received_total/m);
  expect(text).not.toContain('action="delete"');
  expect(text).not.toContain('action="getRecursive"');
});

test("collects fresh values for every scrape", async () => {
  let appliedIndex = 1;
  const page = new MetricsPage(
    observed(() => ({ ...sampleMetrics(), appliedIndex })),
    new KeyMetrics(),
  );
  await page.text();

  appliedIndex = 2;

  expect(await page.text()).toMatch(/^etcd_server_proposals_applied_total 2$/m);
});

test("exports what etcd-mixin reads", async () => {
  const keys = new KeyMetrics();
  for (const path of ["/etcdserverpb.KV/Put", "/v3lockpb.Lock/Lock"]) keys.grpc.declare(path);
  for (const counts of keys.grpc.byMethod.values()) counts.finish(14, counts.start());
  keys.grpc.declare("/etcdserverpb.Watch/Watch");
  const other = { sentBytes: 100, receivedBytes: 200, failedCount: 300 };
  const metrics = { ...sampleMetrics(), peers: [{ ...sampleMetrics().peers[0]!, other }] };

  const text = await new MetricsPage(
    observed(() => metrics),
    keys,
  ).text();

  const put = 'grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"';
  expect(text.split("\n")).toEqual(
    expect.arrayContaining([
      `grpc_server_started_total{${put}} 1`,
      `grpc_server_handled_total{grpc_code="Unavailable",${put}} 1`,
      `grpc_server_handled_total{grpc_code="Unauthenticated",${put}} 0`,
      `grpc_server_handling_seconds_count{${put}} 1`,
      'grpc_server_handled_total{grpc_code="OK",grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"} 0',
      "etcd_mvcc_db_total_size_in_bytes 80",
      "etcd_server_quota_backend_bytes 800",
      'etcd_network_peer_sent_bytes_total{To="b"} 120',
      'etcd_network_peer_received_bytes_total{From="b"} 221',
      'etcd_network_peer_sent_failures_total{To="b"} 302',
    ]),
  );
  expect(text).not.toMatch(/handling_seconds_count.*Lock/);
});

test.each([
  [false, 1, "2.3.8"],
  [false, 3, "2.3.8"],
  [true, 1, "2.3.8"],
  [true, 3, "3.5.27"],
] as const)(
  "with --replace-etcd3=%s at feature level %i, the version is %s",
  async (replacesEtcd3, featureLevel, version) => {
    const { server, ...rest } = observed();
    const page = new MetricsPage(
      { ...rest, replacesEtcd3, server: { ...server, featureLevel, hasV3Api: featureLevel === 3 } },
      new KeyMetrics(),
    );

    expect((await page.text()).match(/^etcd_(server|cluster)_version.*/gm)).toEqual([
      `etcd_server_version{server_version="${version}"} 1`,
      `etcd_cluster_version{cluster_version="${version.slice(0, 3)}"} 1`,
    ]);
  },
);
