// Runs raft's storage conformance suite on the WAL. Each crash is a power loss that keeps nothing unsynced.

import { parseNodeId } from "@kv/raft";
import { storageTests, type StorageUnderTest } from "@kv/raft/testing";
import { expect, test } from "vitest";
import { SimulatedDisk } from "../../test/support/simulated-disk.ts";
import { openStorage } from "./open-storage.ts";

const OWNER = { nodeId: parseNodeId("a"), clusterId: parseNodeId("c") };

function create(): StorageUnderTest {
  let disk = new SimulatedDisk();
  return {
    open() {
      const fileSystem = Object.assign(disk, { lockDirectory: async () => ({ release: async () => {} }) });
      return openStorage("/data", { ...OWNER, fileSystem, segmentSizeBytes: 4_096, maxSegments: 2 });
    },
    crash() {
      disk = disk.crash({ keptShare: 0, isSizeKept: false, areNamesKept: false });
    },
  };
}

test.for(storageTests(create))("$name", ({ run }) => expect(run()).resolves.toBeUndefined());
