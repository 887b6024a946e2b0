// The Watch service. It authorizes the watches; the responses come from ../../streams/v3.

import { compactionFloor } from "../../../api/compaction-floor.ts";
import { auditOf } from "../../../auth/access/audit-record.ts";
import { mayReadRange } from "../../../auth/access/key-ranges.ts";
import { WATCH_REQUEST, WATCH_RESPONSE } from "../../../entries/v3/watch-messages.ts";
import { GRPC_WATCH_CODEC, JSON_WATCH_CODEC } from "../../../streams/v3/watch-codec.ts";
import { WatchHub } from "../../../streams/v3/watch-hub.ts";
import type { Permissions } from "../../../streams/v3/watch-session.ts";
import type { V3Call } from "../call.ts";
import { GRPC_FORMAT } from "../formats/grpc-format.ts";
import { accessOf } from "../key-access.ts";
import { streaming, type Method, type V3Deps } from "../method.ts";

const DENIED = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
const NO_USER = "rpc error: code = InvalidArgument desc = etcdserver: user name is empty";

export function watchMethods(deps: V3Deps): Method[] {
  const { local, v3, readers, shutdown, streamMetrics } = deps;
  const hub = new WatchHub(local, v3.keys, streamMetrics);
  shutdown?.addEventListener("abort", () => hub.stop(), { once: true });
  return [
    streaming({
      name: "/etcdserverpb.Watch/Watch",
      paths: ["/watch"],
      access: "caller",
      request: WATCH_REQUEST,
      response: WATCH_RESPONSE,
      isResumed: true,
      detectsOutages: true,
      open(call, requests) {
        const watch = hub.open({
          requests,
          codec: call.format === GRPC_FORMAT ? GRPC_WATCH_CODEC : JSON_WATCH_CODEC,
          requiresLeader: call.requiresLeader,
          progressMs: deps.watchProgressMs,
          header: (revision) => call.header(revision),
          floor: () => compactionFloor(deps.server),
          authorize: () => permissionsOf(call),
          mayReserve: (sizeBytes) => readers.mayReserve(call.request, sizeBytes),
        });
        call.onClose(() => void watch.return());
        return watch;
      },
    }),
  ];
}

async function permissionsOf(call: V3Call): Promise<Permissions> {
  const caller = await call.authenticate();
  return (range) => {
    if (mayReadRange(caller.identity, range)) return null;
    caller.logDenial(accessOf(range, false));
    auditOf(call.request)?.reportDenial?.();
    return call.isAnonymous ? NO_USER : DENIED;
  };
}
