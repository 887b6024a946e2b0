// The tests that CI may skip, because `.ci/run` cannot install what they need. Any other skip fails the run.

import { existsSync } from "node:fs";
import { Socket } from "node:net";
import process from "node:process";

const ALLOWED_SKIPS = [
  {
    // The histories are published by others, so this repository does not store them.
    applies: !process.env.KV_EXTERNAL_DATA,
    files: ["packages/raft/src/sim/linearizability.test.ts"],
  },
  {
    applies: !process.env.KV_NEWER_ETCD,
    files: [
      "apps/kvd/test/etcd/operations.long.test.ts",
      "apps/kvd/test/etcd/operations.test.ts",
      "apps/kvd/test/etcd/programs/etcdctl.long.test.ts",
      "apps/kvd/test/etcd/programs/replace-etcd3.long.test.ts",
      "apps/kvd/test/etcd/replace-etcd3.long.test.ts",
      "apps/kvd/test/etcd/takeover-access.long.test.ts",
      "apps/kvd/test/etcd/v3/differential.test.ts",
      "apps/kvd/test/etcd/v3/snapshot.long.test.ts",
      "apps/kvd/test/gateway-faults/etcd-upgrade.long.test.ts",
      "apps/kvd/test/gateway-faults/failover.long.test.ts",
    ],
  },
  {
    // Neither Debian nor conda-forge has etcd 2.
    applies: !process.env.KV_ETCD_2,
    files: ["apps/kvd/test/etcd/etcd2-migration.long.test.ts"],
  },
  {
    applies: !existsSync("/proc/net/if_inet6"),
    files: ["apps/kvd/test/process/ipv6-certificates.test.ts"],
  },
  {
    // Only root can change a file's owner.
    applies: process.geteuid?.() !== 0,
    files: [
      "apps/kvctl/src/commands/backup.test.ts",
      "apps/kvctl/src/data/cut.test.ts",
      "apps/kvctl/src/data/locate.test.ts",
      "apps/kvctl/src/pull/pull.slow.test.ts",
    ],
  },
  {
    // Older versions of Node.js cannot set the interval of TCP keepalive probes.
    applies: Socket.prototype.setKeepAlive.length < 4,
    files: [
      "apps/kvctl/src/connection/http-transport.test.ts",
      "packages/client/src/transport/node/connector.test.ts",
      "packages/rafthttp/src/dispatcher.test.ts",
      "packages/http/src/engine/engines.slow.test.ts",
    ],
  },
];

/** Whether a test file, given by its path in the repository, may skip tests on this machine. */
export function maySkip(file) {
  return ALLOWED_SKIPS.some(({ applies, files }) => applies && files.includes(file));
}
