// Metrics of a member's state: leadership, versions, peers, stored data, disk and heap capacity, and
// certificate expiry. Names follow etcd 3 where it has an equivalent.

import process from "node:process";
import { getHeapStatistics } from "node:v8";
import { heapLimitBytes } from "@kv/server/internal/memory";
import type { ConnectionLimit, EtcdServer, PeerMetrics, ServerMetrics } from "@kv/server";
import { MAX_FEATURE_LEVEL } from "@kv/server/internal";
import { clientVersionsOf } from "@kv/server/internal/grpc";
import type { DiskUsage } from "./disk-usage.ts";
import type { MirrorRegistry, Series } from "./prometheus.ts";
import type { TlsKind } from "../tls/load.ts";
import { ownVersion } from "../version.ts";

const MS_PER_SECOND = 1_000;

/** The expiry of a certificate in Unix milliseconds, or null if none is configured. */
export interface CertificateExpiry {
  readonly kind: TlsKind;
  readonly expiresAtMs: number | null;
}

export interface Observed {
  readonly server: Pick<
    EtcdServer,
    "id" | "version" | "clusterVersion" | "featureLevel" | "hasV3Api" | "metrics"
  >;
  /** If set, the versions are those of `/version` on the client port. */
  readonly replacesEtcd3?: boolean | undefined;
  readonly diskUsage: () => Promise<DiskUsage>;
  /** Connections to the client ports. */
  readonly clients: Pick<ConnectionLimit, "open" | "capacity">;
  readonly certificates: readonly CertificateExpiry[];
  readonly auditLog?: { readonly droppedCount: number } | null;
}

/** The values that are collected once per scrape, so that the whole page is consistent. */
export interface State {
  readonly member: ServerMetrics;
  readonly disk: DiskUsage;
}

/** Adds the counter of dropped audit records, which stays 0 without an audit log. */
export function addAuditDrops(registry: MirrorRegistry, auditLog: Observed["auditLog"]): void {
  registry.counter(
    "kv_audit_records_dropped_total",
    "Audit records that were dropped because their destination was slow or failed.",
    () => auditLog?.droppedCount ?? 0,
  );
}

export function addStateMetrics(registry: MirrorRegistry, observed: Observed, now: () => State): void {
  const { server, clients, certificates } = observed;
  addVersions(registry, observed);
  addAuditDrops(registry, observed.auditLog);
  registry.gauge(
    "kv_feature_level",
    "The feature level that this member has applied.",
    () => server.featureLevel,
  );
  registry.gauge(
    "kv_feature_level_max",
    "The highest feature level that this member supports.",
    () => MAX_FEATURE_LEVEL,
  );
  addPeers(registry, server, () => now().member);
  registry.gauge("etcd_server_is_leader", "Whether this member is the leader.", () =>
    Number(now().member.isLeader),
  );
  registry.gauge(
    "kv_store_keys",
    "Number of keys, including membership and auth keys.",
    () => now().member.keyCount,
  );
  registry.gauge(
    "kv_store_value_chars",
    "Total length of all values in characters; equal to bytes for ASCII.",
    () => now().member.valueChars,
  );
  registry.gauge("kv_log_size_bytes", "Total size of the WAL files.", () => now().disk.logBytes);
  registry.gauge("kv_snapshots_size_bytes", "Size of all snapshots.", () => now().disk.snapshotBytes);
  registry.gauge(
    "kv_disk_free_bytes",
    "Free space on the WAL or snapshot file system, whichever has less.",
    () => now().disk.freeBytes,
  );
  registry.gauge("kv_client_connections", "Connections to the client ports.", () => clients.open);
  registry.gauge(
    "kv_client_connections_max",
    "Client connection limit, derived from the file descriptor, heap and memory limits.",
    () => clients.capacity,
  );
  registry.gauge(
    "kv_heap_limit_bytes",
    "V8's heap limit, including the young generation.",
    () => getHeapStatistics().heap_size_limit,
  );
  registry.gauge(
    "kv_heap_room_bytes",
    "Size of V8's old generation. The process aborts if live objects exceed it.",
    heapLimitBytes,
  );
  registry.gauge(
    "kv_backup_last_success_timestamp_seconds",
    "Time of the cluster's last successful backup over HTTP, from any member; 0 if there was none.",
    () => (now().member.lastBackupMs ?? 0) / MS_PER_SECOND,
  );
  registry.gauge(
    "kv_history_start_timestamp_seconds",
    "Time of the oldest state that the source can restore; absent while it is unknown.",
    () => {
      const { changeLogMs = null, filesMs = null } = now().member.historyStart ?? {};
      return Object.entries({ change_log: changeLogMs, files: filesMs }).flatMap(([source, unixMs]) =>
        unixMs === null ? [] : [{ labels: { source }, value: unixMs / MS_PER_SECOND }],
      );
    },
  );
  registry.gauge("kv_auth_enabled", "Whether authentication is on.", () =>
    Number(now().member.isAuthEnabled === true),
  );
  registry.gauge("kv_state_mismatch", "Whether the last state comparison found that members differ.", () =>
    Number(now().member.hasStateMismatch === true),
  );
  addCertificateExpiry(registry, certificates);
}

export function addCertificateExpiry(
  registry: MirrorRegistry,
  certificates: readonly CertificateExpiry[],
): void {
  registry.gauge(
    "kv_certificate_expiry_timestamp_seconds",
    "Earliest expiry of the client or peer certificate and the CAs in its chain.",
    () =>
      certificates.flatMap(({ kind, expiresAtMs }) =>
        expiresAtMs === null ? [] : [{ labels: { kind }, value: expiresAtMs / MS_PER_SECOND }],
      ),
  );
}

/** Registers info metrics, whose value is always 1 and whose data is in labels. */
function addVersions(registry: MirrorRegistry, { server, replacesEtcd3 }: Observed): void {
  const versions = () => (replacesEtcd3 === true ? clientVersionsOf(server) : server);
  const info = (name: string, help: string, labels: () => Series<number>["labels"]): void =>
    registry.gauge(name, help, () => [{ labels: labels(), value: 1 }]);
  const build = { version: ownVersion(), node: process.version };
  info("kv_build_info", "Versions of kvd and Node.js.", () => build);
  info("etcd_server_id", "ID of this member.", () => ({ server_id: server.id }));
  info("etcd_server_version", "The etcd version that this member reports.", () => ({
    server_version: versions().version,
  }));
  info("etcd_cluster_version", "The cluster version, which all members support.", () => ({
    cluster_version: minorOf(versions().clusterVersion ?? ""),
  }));
}

function addPeers(registry: MirrorRegistry, server: Observed["server"], now: () => ServerMetrics): void {
  // A peer whose value is null has no series.
  const byPeer = <Value>(label: string, read: (peer: PeerMetrics) => Value | null): Series<Value>[] =>
    now().peers.flatMap((peer) => {
      const value = read(peer);
      return value === null ? [] : [{ labels: { [label]: peer.id }, value }];
    });
  registry.gauge("etcd_network_active_peers", "Whether this member is connected to the peer.", () =>
    now().peers.map(({ id, isActive }) => ({
      labels: { Local: server.id, Remote: id },
      value: Number(isActive),
    })),
  );
  registry.histogram(
    "etcd_network_peer_round_trip_time_seconds",
    "Round-trip time of probes to the peer.",
    () => byPeer("To", ({ roundTrips }) => roundTrips),
  );
  registry.counter("etcd_network_peer_sent_bytes_total", "Bytes of raft messages sent to the peer.", () =>
    byPeer("To", ({ sentBytes, other }) => sentBytes + (other?.sentBytes ?? 0)),
  );
  registry.counter(
    "etcd_network_peer_received_bytes_total",
    "Bytes of raft messages received from the peer.",
    () => byPeer("From", ({ receivedBytes, other }) => receivedBytes + (other?.receivedBytes ?? 0)),
  );
  registry.counter("etcd_network_peer_sent_failures_total", "Messages that could not be sent.", () =>
    byPeer("To", ({ id, other }) => failuresTo(id, now()) + (other?.failedCount ?? 0)),
  );
  registry.gauge(
    "kv_peer_clock_difference_seconds",
    "Clock skew of the peer; positive if its clock is ahead.",
    () => byPeer("To", ({ clockDifferenceMs: ms }) => (ms === null ? null : ms / MS_PER_SECOND)),
  );
  registry.gauge(
    "kv_peer_entries_behind",
    "Committed entries that the peer has not yet persisted; reported by the leader only.",
    () => byPeer("To", ({ entriesBehind }) => entriesBehind),
  );
}

function failuresTo(id: string, { sentAppends }: ServerMetrics): number {
  return sentAppends.filter(({ to }) => to === id).reduce((sum, { failedCount }) => sum + failedCount, 0);
}

/** Strips the patch version: `2.3.0` becomes `2.3`. */
function minorOf(version: string): string {
  return version.split(".").slice(0, 2).join(".");
}
