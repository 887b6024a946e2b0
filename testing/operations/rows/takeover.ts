// The rows of docs/migrate/replace-etcd-3.md. Neither may lose a write.

import assert from "node:assert/strict";
import { DISRUPTIONS } from "../application.ts";
import type { Row } from "../row.ts";

export const TAKEOVER_ROWS: readonly Row[] = [
  {
    name: "takeover",
    title: "the takeover of etcd",
    tolerates: DISRUPTIONS,
    async perform(run) {
      const cluster = await run.startEtcd();
      await run.go.start(run.login);
      await cluster.stop();
      await cluster.takeOver();
      assert.match(await run.kvctl("cluster", "upgrade", "--level=3"), /already at feature level 3/);
      await run.startKvApplication();
    },
  },
  {
    name: "rollback",
    title: "the rollback of a takeover",
    tolerates: DISRUPTIONS,
    async perform(run) {
      const cluster = await run.startEtcd();
      await cluster.stop();
      await cluster.takeOver();
      await Promise.all([run.go.start(run.login), run.startKvApplication()]);
      await cluster.rollBack();
      await run.kv.kill(); // etcd does not serve its API
      await run.restartAfterEtcdRecovery();
    },
  },
];
