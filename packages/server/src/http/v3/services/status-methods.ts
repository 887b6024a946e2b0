// The methods that describe the cluster. They reveal what /v2/stats and /metrics do.

import { NONE } from "@kv/raft";
import { V3_VERSION } from "../../../config/config.ts";
import { HEADER, HEADER_ONLY, type WithHeader } from "../../../entries/v3/key-messages.ts";
import { message, REPEATED } from "../../../entries/v3/schema.ts";
import { GrpcStatus, V3Error } from "../../../errors/v3-error.ts";
import { unary, type Method, type V3Deps } from "../method.ts";

interface StatusResponse extends WithHeader {
  readonly version: string;
  readonly dbSize: number;
  readonly leader: bigint;
  readonly raftIndex: number;
  readonly raftTerm: number;
  readonly raftAppliedIndex: number;
  readonly errors: readonly string[];
  readonly dbSizeInUse: number;
  readonly isLearner: boolean;
}

const EMPTY = message<object>({});

const STATUS_RESPONSE = message<StatusResponse>({
  ...HEADER,
  version: [2, "string"],
  dbSize: [3, "int", { json: "dbSize" }],
  leader: [4, "unsigned"],
  raftIndex: [5, "int", { json: "raftIndex" }],
  raftTerm: [6, "int", { json: "raftTerm" }],
  raftAppliedIndex: [7, "int", { json: "raftAppliedIndex" }],
  errors: [8, "string", REPEATED],
  dbSizeInUse: [9, "int", { json: "dbSizeInUse" }],
  isLearner: [10, "bool", { json: "isLearner" }],
});

const HealthStatus = { UNKNOWN: 0, SERVING: 1, NOT_SERVING: 2 } as const;

export function statusMethods({ server }: V3Deps): Method[] {
  return [
    unary({
      name: "/etcdserverpb.Maintenance/Status",
      paths: ["/maintenance/status"],
      access: "public",
      request: EMPTY,
      response: STATUS_RESPONSE,
      handle(call) {
        const { commit, term } = server.raftStatus();
        const sizeBytes = server.capacity.memory?.usedBytes ?? 0;
        return {
          header: call.header(),
          version: V3_VERSION,
          dbSize: sizeBytes,
          dbSizeInUse: sizeBytes,
          leader: BigInt(`0x${server.leader}`),
          raftIndex: commit,
          raftTerm: term,
          raftAppliedIndex: server.raftIndex,
          errors: server.leader === NONE ? ["etcdserver: no leader"] : [],
          isLearner: server.learners().includes(server.id),
        };
      },
    }),
    // kv raises no alarms: a full member accepts writes again as soon as keys are deleted.
    unary({
      name: "/etcdserverpb.Maintenance/Alarm",
      paths: ["/maintenance/alarm"],
      access: "public",
      request: message<{ action: number }>({ action: [1, ["GET", "ACTIVATE", "DEACTIVATE"]] }),
      response: HEADER_ONLY,
      handle(call, { action }) {
        if (action === 1)
          throw new V3Error(GrpcStatus.Unimplemented, "kv: there are no alarms: use kvctl quota set");
        return { header: call.header() };
      },
    }),
    unary({
      name: "/etcdserverpb.Maintenance/Defragment",
      paths: ["/maintenance/defragment"],
      access: "root",
      isLocal: true,
      request: EMPTY,
      response: EMPTY,
      handle: () => ({}),
    }),
    unary({
      name: "/grpc.health.v1.Health/Check",
      paths: [],
      access: "public",
      request: message<{ service: string }>({ service: [1, "string"] }),
      response: message<{ status: number }>({ status: [1, Object.keys(HealthStatus)] }),
      handle(_, { service }) {
        if (service !== "") throw new V3Error(GrpcStatus.NotFound, "unknown service");
        return { status: server.isHealthy() ? HealthStatus.SERVING : HealthStatus.NOT_SERVING };
      },
    }),
  ];
}
