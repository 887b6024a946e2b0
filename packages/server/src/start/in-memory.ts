// Bootstraps a single-member cluster that lives only in memory, with the same state as a first start on disk.

import { MemoryStable, type SnapshotFiles } from "@kv/raft/node";
import { emptyState } from "./open-storage.ts";
import type { Bootstrapped } from "../replication/bootstrapped.ts";
import { withDefaults, type ServerConfig } from "../config/config.ts";
import { MAX_FEATURE_LEVEL } from "../config/feature-level.ts";
import { clusterId, encodeMemberContext, memberId, newMember } from "../cluster/member.ts";
import { slowHistogram, type DurationHistogram } from "../stats/metrics.ts";
import type { MemberStorage } from "../replication/disk/storage.ts";

/** The configuration of an in-memory member. */
export interface MemoryServerConfig {
  readonly name: string;
  /** The client URLs to publish. */
  readonly advertiseClientUrls: readonly string[];
  /** The feature level. Every value above 0 means 4, as for any new cluster. Default: 4. */
  readonly featureLevel?: 0 | 1 | 2 | 3 | 4;
}

// Part of the member ID, and shown by the members API. Port 0 means no listener.
const PEER_URLS = ["http://127.0.0.1:0"];

/** In-memory stable storage. It has no files to purge. */
class InMemoryStorage extends MemoryStable implements MemberStorage {
  readonly fsyncDurations: DurationHistogram = slowHistogram();
  /** Snapshots only compact the raft log. Their data is dropped, because no restart or peer will need it. */
  readonly snapshotFiles: SnapshotFiles = {
    save: (meta) => this.saveSnapshot({ meta, data: null }),
    source: (_, sizeBytes) => ({ sizeBytes, read: noSnapshotData }),
  };

  raiseFormat(): Promise<void> {
    return Promise.resolve();
  }

  purge(): Promise<readonly string[]> {
    return Promise.resolve([]);
  }

  hasLog(): Promise<boolean> {
    return Promise.resolve(true);
  }
}

/** Returns the initial state of an in-memory member. */
export function bootstrapInMemory(config: MemoryServerConfig, now: () => bigint): Bootstrapped {
  const id = memberId(PEER_URLS, "", null);
  const member = newMember(id, PEER_URLS, config.name);
  return {
    ...emptyState(now),
    id,
    clusterId: clusterId([id]),
    storage: new InMemoryStorage(),
    peers: [{ id, context: encodeMemberContext(member) }],
    known: [],
  };
}

/** Fills in the defaults of a member on disk. */
export function memoryServerConfig(config: MemoryServerConfig): ServerConfig {
  const { name, advertiseClientUrls, featureLevel } = config;
  return withDefaults({
    name,
    advertiseClientUrls,
    featureLevel: featureLevel === 0 ? 0 : MAX_FEATURE_LEVEL,
    dataDir: "",
    initialAdvertisePeerUrls: PEER_URLS,
  });
}

function noSnapshotData(): never {
  throw new Error("an in-memory member has no peer to send a snapshot to");
}
