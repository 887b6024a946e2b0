// A member without a disk: the only one of its cluster, for the life of the process. What it starts from
// is what bootstrap.ts makes for a first start, with a memory log instead of a directory.

import { MemoryStable, type SnapshotFiles } from "@kv/raft/node";
import { emptyState, type Bootstrapped } from "./bootstrap.ts";
import { withDefaults, type ServerConfig } from "../config.ts";
import { clusterId, encodeMemberContext, memberId, newMember } from "../cluster/member.ts";
import { slowHistogram, type DurationHistogram } from "../stats/metrics.ts";
import type { MemberStorage } from "./storage.ts";

/** What a member in memory is told. */
export interface MemoryServerConfig {
  readonly name: string;
  /** Where clients reach it; published to the cluster. */
  readonly advertiseClientUrls: readonly string[];
}

// It is part of the member's id and printed by the members API. Port 0 says that nobody listens there.
const PEER_URLS = ["http://127.0.0.1:0"];

/** The raft's stable storage, which is all there is: nothing to remove. */
class MemberMemory extends MemoryStable implements MemberStorage {
  readonly fsyncDurations: DurationHistogram = slowHistogram();
  /** Nobody will ever start from them or ask for one, so a snapshot only shortens the log. */
  readonly snapshotFiles: SnapshotFiles = {
    save: (meta) => this.saveSnapshot({ meta, data: null }),
    source: (_, sizeBytes) => ({ sizeBytes, read: lost }),
  };

  purge(): Promise<readonly string[]> {
    return Promise.resolve([]);
  }

  hasLog(): Promise<boolean> {
    return Promise.resolve(true);
  }
}

/** What the first start of a lone member gives. */
export function bootstrapInMemory(config: MemoryServerConfig, now: () => bigint): Bootstrapped {
  const id = memberId(PEER_URLS, "", null);
  const member = newMember(id, PEER_URLS, config.name);
  return {
    ...emptyState(now),
    id,
    clusterId: clusterId([id]),
    storage: new MemberMemory(),
    peers: [{ id, context: encodeMemberContext(member) }],
    known: [],
  };
}

/** As for a member on a disk, where that means something without disk and peers. */
export function memoryServerConfig({ name, advertiseClientUrls }: MemoryServerConfig): ServerConfig {
  return withDefaults({ name, advertiseClientUrls, dataDir: "", initialAdvertisePeerUrls: PEER_URLS });
}

function lost(): never {
  throw new Error("a member in memory has nobody to send a snapshot to");
}
