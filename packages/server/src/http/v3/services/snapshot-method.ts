// Maintenance/Snapshot, which streams a backup in etcd's format.

import { NONE } from "@kv/raft";
import { ErrorCode, EtcdError } from "@kv/store";
import type { SnapshotBlob, SnapshotStream } from "../../../api/maintenance-api.ts";
import { message } from "../../../entries/v3/schema.ts";
import { KvError } from "../../../errors/kv-error.ts";
import { GrpcStatus, V3Error } from "../../../errors/v3-error.ts";
import { BackupAbortedError } from "../../../maintenance/backups.ts";
import { logAction } from "../../call/audit-log.ts";
import type { V3Call } from "../call.ts";
import { streaming, type Method, type V3Deps } from "../method.ts";

const RESPONSE = message<SnapshotBlob>({ remainingBytes: [2, "int"], blob: [3, "bytes"] });

export function snapshotMethod(deps: V3Deps): Method[] {
  return [
    streaming({
      name: "/etcdserverpb.Maintenance/Snapshot",
      paths: ["/maintenance/snapshot"],
      access: "root",
      request: message<object>({}),
      response: RESPONSE,
      async open(call) {
        const snapshot = await openSnapshot(call, deps);
        call.onClose(() => void snapshot.return?.());
        logAction("exported", call.request, deps.logger);
        return {
          get retainedBytes() {
            return snapshot.retainedBytes;
          },
          get resultBytes() {
            return snapshot.resultBytes;
          },
          async *[Symbol.asyncIterator]() {
            try {
              for await (const blob of snapshot) yield call.format.encode(RESPONSE, blob);
            } catch (error) {
              throw error instanceof BackupAbortedError
                ? new V3Error(GrpcStatus.Unavailable, `kv: ${error.message}`)
                : error;
            }
          },
        };
      },
    }),
  ];
}

/** As in etcd, a member without quorum sends its own state, which may be all that is left of the cluster. */
async function openSnapshot(call: V3Call, { server, logger }: V3Deps): Promise<SnapshotStream> {
  const isCurrent = await call.wait(server.leader !== NONE && reachesQuorum(call));
  try {
    const snapshot = server.maintenance.openSnapshot({ record: isCurrent });
    if (!isCurrent)
      logger.warn("sending a snapshot without quorum: it may lack recent writes", { code: "stale-snapshot" });
    return snapshot;
  } catch (error) {
    throw error instanceof KvError
      ? new V3Error(GrpcStatus.ResourceExhausted, `kv: ${error.etcdCause}`)
      : error;
  }
}

async function reachesQuorum(call: V3Call): Promise<boolean> {
  try {
    await call.readBarrier();
    return true;
  } catch (error) {
    if (error instanceof EtcdError && error.errorCode === ErrorCode.RaftInternal) return false;
    throw error;
  }
}
