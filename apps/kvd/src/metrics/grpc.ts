// Metrics of the v3 API's calls, with the names and labels of etcd 3.

import { GRPC_CODE_NAMES, type GrpcMetrics } from "@kv/server/internal/grpc";
import type { MirrorRegistry } from "./prometheus.ts";

/** Every other method is unary. */
const STREAM_TYPES: Readonly<Record<string, string>> = {
  "/etcdserverpb.Watch/Watch": "bidi_stream",
  "/etcdserverpb.Lease/LeaseKeepAlive": "bidi_stream",
  "/etcdserverpb.KV/RangeStream": "server_stream",
  "/etcdserverpb.Maintenance/Snapshot": "server_stream",
  "/v3electionpb.Election/Observe": "server_stream",
  "/grpc.health.v1.Health/Watch": "server_stream",
};

/** These wait for other clients, so their durations would fire etcd-mixin's latency alert on a healthy cluster. */
const UNTIMED_METHODS: ReadonlySet<string> = new Set(["Lock", "Campaign"]);

/** Registers the counts, latency and traffic of calls. */
export function addGrpcMetrics(registry: MirrorRegistry, grpc: GrpcMetrics): void {
  const methods = () => Array.from(grpc.byMethod, ([path, counts]) => ({ labels: labelsOf(path), counts }));
  registry.counter("grpc_server_started_total", "Calls of the v3 API that have started.", () =>
    methods().map(({ labels, counts }) => ({ labels, value: counts.started })),
  );
  // A method that is in use has a series for every code, because rate() misses the first increase of a new series.
  registry.counter("grpc_server_handled_total", "Calls of the v3 API that have ended, by status code.", () =>
    methods().flatMap(({ labels, counts }) =>
      GRPC_CODE_NAMES.slice(0, counts.started > 0 ? undefined : 1).map((name, code) => ({
        labels: { grpc_code: name, ...labels },
        value: counts.handled[code] ?? 0,
      })),
    ),
  );
  registry.histogram("grpc_server_handling_seconds", "Duration of calls, except Lock and Campaign.", () =>
    methods()
      .filter(({ labels, counts }) => counts.started > 0 && !UNTIMED_METHODS.has(labels.grpc_method))
      .map(({ labels, counts }) => ({ labels, value: counts.durations })),
  );
  registry.counter(
    "etcd_network_client_grpc_received_bytes_total",
    "Bytes of gRPC messages from clients.",
    () => grpc.receivedBytes,
  );
  registry.counter(
    "etcd_network_client_grpc_sent_bytes_total",
    "Bytes of gRPC messages to clients.",
    () => grpc.sentBytes,
  );
}

function labelsOf(path: string): Record<"grpc_method" | "grpc_service" | "grpc_type", string> {
  const [, service = "", method = ""] = path.split("/");
  return { grpc_method: method, grpc_service: service, grpc_type: STREAM_TYPES[path] ?? "unary" };
}
