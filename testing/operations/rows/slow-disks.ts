// The rows in which one member's disk is slow or hangs. The member keeps serving, so the applications notice nothing.

import assert from "node:assert/strict";
import { delayFsyncs } from "../../harness/slow-disk.ts";
import type { Row } from "../row.ts";
import { followerOf } from "./members.ts";

const DELAYS_MS = { slow: 200, hung: 600_000 };

export const SLOW_DISK_ROWS: readonly Row[] = (["follower", "leader"] as const).flatMap((role) =>
  (["slow", "hung"] as const).map((disk) => ({
    name: `${disk}-${role}`,
    title: `a ${role} with a ${disk} disk`,
    appliesToEtcd: true,
    tolerates: [],
    async perform(run) {
      const cluster = await run.start({ hasMix: true });
      const sick = await (role === "leader" ? cluster.healthy() : followerOf(cluster));
      await using _ = await delayFsyncs(sick.process, DELAYS_MS[disk]);
      await run.endureOutage();
      if (run.options.server === "etcd") return;
      // The applications may have chosen other members.
      await run.etcdctl(sick, "put", "/local/stalled", "served");
      assert.match(await run.etcdctl(sick, "get", "/local/stalled"), /served/);
    },
  })),
);
