// The configuration of a member. kvd builds it from flags and environment variables, with stricter
// validation.

import type { Store } from "@kv/store";
import type { PeerNetwork, PeerTlsSource } from "@kv/rafthttp";
import type { FetchOptions } from "@kv/rafthttp/internal";
import {
  BASE_LEVEL,
  FEATURE_LEVELS,
  MAX_FEATURE_LEVEL,
  selectedLevel,
  type SelectedLevel,
} from "./feature-level.ts";

/** The default peer URLs. A single member needs no peer listener. */
export const NO_PEER_URLS: readonly string[] = ["http://127.0.0.1:0"];

/** The settings of one member. Durations are in milliseconds. Names and defaults follow etcd's flags. */
export interface ServerConfig {
  readonly name: string;
  readonly dataDir: string;
  /** The WAL directory. Default: null, which means `<dataDir>/member/wal`. */
  readonly walDir: string | null;
  /** The number of applied entries that triggers a snapshot; at least 1. Default: 10,000. */
  readonly snapshotCount: number;
  /**
   * The number of entries that stay in memory after a snapshot, so that a slow follower can catch up without
   * it. Default: 5,000.
   */
  readonly snapshotCatchUpEntries?: number;
  /** The size at which the WAL starts a new segment. Default: 64 MB, or less if memory is limited. */
  readonly walSegmentBytes?: number | null;
  /**
   * The memory for the events from which `/kv/watch` can resume. The memory budget may lower it. With 0, only the
   * 1,000 events of the v2 history are kept. Default: 32 MiB, and 64 MiB from feature level 3 on.
   */
  readonly watchHistoryBytes?: number;
  /**
   * Whether level 3 raises `watchHistoryBytes` to its own default. Default: true unless `watchHistoryBytes` is set.
   *
   * @internal
   */
  readonly raisesWatchHistory?: boolean;
  readonly heartbeatMs: number;
  readonly electionMs: number;
  /**
   * The number of snapshot files to retain; 0 retains all. Default: 5, and at feature level 3 also one per WAL
   * segment, within 256 MB.
   */
  readonly maxSnapshots: number;
  /**
   * Whether level 3 retains a snapshot per WAL segment. Default: true unless `maxSnapshots` is set.
   *
   * @internal
   */
  readonly keepsHistory?: boolean;
  /**
   * The number of WAL segments to retain; 0 retains all. A segment that is still needed is kept. Default: 5, and
   * at feature level 3 at least 320 MB.
   */
  readonly maxWals: number;
  /**
   * Whether level 3 retains WAL segments by size. Default: true unless `maxWals` is set.
   *
   * @internal
   */
  readonly keepsWalHistory?: boolean;
  /**
   * The initial members, as `name=url,name=url`. Used only if there is no WAL yet. Default: this member
   * alone.
   */
  readonly initialCluster: string;
  /**
   * What a member without data does: `new` bootstraps, `existing` joins after it has been added, and `auto`
   * bootstraps, joins or replaces itself, depending on its peers. `auto` requires a feature level above 0 and
   * `ServerDeps.onWaiting`. Default: like `new`, but above level 0 the member serves only once all members have started.
   */
  readonly initialClusterState?: "new" | "existing" | "auto" | undefined;
  readonly initialClusterToken: string;
  readonly initialAdvertisePeerUrls: readonly string[];
  /** The client URLs that are published to the cluster at every start. */
  readonly advertiseClientUrls: readonly string[];
  /** TLS settings for connections to peers. Default: Node's default CAs and no client certificate. */
  readonly peerTls?: PeerTlsSource | null;
  /** Carries all outgoing peer traffic, for example in a simulation. Default: the operating system's network. */
  readonly peerNetwork?: PeerNetwork | null;
  /** Rejects additions and removals that would cause quorum loss, at every feature level. Default: false. */
  readonly strictReconfigCheck: boolean;
  /**
   * At feature level 3, rejects changes that would cause quorum loss even without `strictReconfigCheck`.
   * Default: true, unless `strictReconfigCheck` is explicitly false.
   */
  readonly strictRemovalCheck?: boolean;
  /** How often the leader compares the members' state hashes; 0 turns this off. Default: 24 hours. */
  readonly verifyIntervalMs?: number;
  /** Removes all other members at startup. For disaster recovery only. Default: false. */
  readonly forceNewCluster: boolean;
  /** Allows a data directory with v3 data, which is neither served nor modified. Default: false. */
  readonly takeOverV3Data: boolean;
  /** @internal Converts etcd 3's data, and selects etcd 3's behavior where kv has another. Default: false. */
  readonly replaceEtcd3?: boolean;
  /** @internal Whether etcd has served its v2 data. A takeover of such data requires the option. */
  readonly enableV2?: boolean;
  /** @internal The flags without which a port has a trusted CA, but requires no certificates. Default: none. */
  readonly missingCertAuth?: string;
  /**
   * Announces an etcd 3 version, so that the member can serve v2 data in an etcd 3 cluster. Default: false.
   */
  readonly etcd3Peers: boolean;
  /**
   * The feature level that this member raises the cluster to while it is the leader, once every member is
   * connected and supports it. Raising the level cannot be undone, and etcd reads only level 0's data.
   * The values 1 and 2 mean 3, and only 4 takes existing data to level 4. By default, and with 0, existing data keeps its level.
   */
  readonly featureLevel?: 0 | 1 | 2 | 3 | 4 | undefined;
  /**
   * The feature level of a cluster that this member creates. 0 creates a cluster that etcd 2 can join, and every other
   * value means 4. Default: `featureLevel` if that is set, 0 with `etcd3Peers`, and otherwise 4.
   */
  readonly initialFeatureLevel?: 0 | 1 | 2 | 3 | 4 | undefined;
  /** @internal Raises the operations in a v3 transaction, up to a ceiling. Default: 128. */
  readonly maxTxnOps?: number | undefined;
  /** @internal Raises the size of a v3 request, up to a ceiling. Default: 1.5 MiB. */
  readonly maxRequestBytes?: number | undefined;
}

/** The options of `createServer`. Only `name` and `dataDir` are required. */
export type ServerOptions = Partial<ServerConfig> & Pick<ServerConfig, "name" | "dataDir">;

/**
 * Validates the options and fills in etcd's defaults, which describe a single-member cluster.
 *
 * @throws {TypeError} If `name` or `dataDir` is missing or an option is invalid.
 */
export function withDefaults({
  name,
  dataDir,
  walDir = null,
  snapshotCount = 10_000,
  snapshotCatchUpEntries = CATCH_UP.keepEntries,
  walSegmentBytes = null,
  watchHistoryBytes = WATCH_HISTORY_BYTES,
  watchHistoryBytes: explicitHistoryBytes,
  raisesWatchHistory = explicitHistoryBytes === undefined,
  heartbeatMs = 100,
  electionMs = 1_000,
  maxSnapshots = 5,
  maxSnapshots: explicitMaxSnapshots,
  keepsHistory = explicitMaxSnapshots === undefined,
  maxWals = 5,
  maxWals: explicitMaxWals,
  keepsWalHistory = explicitMaxWals === undefined,
  initialAdvertisePeerUrls = NO_PEER_URLS,
  initialCluster = initialAdvertisePeerUrls.map((url) => `${name}=${url}`).join(","),
  initialClusterState,
  initialClusterToken = DEFAULT_CLUSTER_TOKEN,
  advertiseClientUrls = [],
  peerTls = null,
  peerNetwork = null,
  strictReconfigCheck = false,
  strictReconfigCheck: explicitCheck,
  strictRemovalCheck = explicitCheck !== false,
  verifyIntervalMs = VERIFY_INTERVAL_MS,
  forceNewCluster = false,
  takeOverV3Data = false,
  replaceEtcd3 = false,
  enableV2,
  missingCertAuth,
  etcd3Peers = false,
  featureLevel,
  initialFeatureLevel,
  maxTxnOps,
  maxRequestBytes,
}: ServerOptions): ServerConfig {
  // JavaScript callers have no compiler to catch these.
  for (const [option, value] of Object.entries({ name, dataDir })) {
    if (typeof value !== "string") throw new TypeError(`the option ${option} is missing`);
  }
  for (const [option, urls] of Object.entries({ initialAdvertisePeerUrls, advertiseClientUrls })) {
    const isList = Array.isArray(urls) && urls.every((url) => typeof url === "string");
    check(isList, `${option} must be a list of strings`);
  }
  // The string "false" from an environment variable would be truthy.
  for (const [option, value] of Object.entries({
    strictReconfigCheck,
    strictRemovalCheck,
    forceNewCluster,
    takeOverV3Data,
    replaceEtcd3,
    etcd3Peers,
  }))
    check(typeof value === "boolean", `${option} must be true or false`);
  for (const [option, value] of Object.entries({ heartbeatMs, electionMs }))
    check(Number.isFinite(value), `${option} must be a number`);
  for (const [option, value] of Object.entries({
    snapshotCount,
    snapshotCatchUpEntries,
    maxSnapshots,
    maxWals,
    watchHistoryBytes,
    verifyIntervalMs,
  }))
    check(value >= 0, `${option} must be a non-negative number`);
  check(walSegmentBytes === null || walSegmentBytes > 0, "walSegmentBytes must be above 0");
  check(heartbeatMs > 0, "heartbeatMs must be above 0");
  check(electionMs >= 2 * heartbeatMs, "electionMs must be at least twice heartbeatMs");
  check(
    ["new", "existing", "auto"].includes(initialClusterState ?? "new"),
    'initialClusterState must be "new", "existing" or "auto"',
  );
  for (const [option, level] of Object.entries({ featureLevel, initialFeatureLevel })) {
    check(FEATURE_LEVELS.includes(level ?? 0), `${option} must be ${FEATURE_LEVELS.join(" or ")}`);
    check(!level || !etcd3Peers, `${option} must be 0 with etcd3Peers`);
  }
  check(
    initialClusterState !== "auto" ||
      initialLevelOf({ featureLevel, initialFeatureLevel, etcd3Peers, replaceEtcd3 }) > 0,
    'initialClusterState "auto" requires a feature level above 0',
  );
  return {
    name,
    dataDir,
    walDir,
    snapshotCount,
    snapshotCatchUpEntries,
    walSegmentBytes,
    watchHistoryBytes,
    raisesWatchHistory,
    heartbeatMs,
    electionMs,
    maxSnapshots,
    keepsHistory,
    maxWals,
    keepsWalHistory,
    initialCluster,
    initialClusterState,
    initialClusterToken,
    initialAdvertisePeerUrls,
    advertiseClientUrls,
    peerTls,
    peerNetwork,
    strictReconfigCheck,
    strictRemovalCheck,
    verifyIntervalMs,
    forceNewCluster,
    takeOverV3Data,
    etcd3Peers,
    featureLevel,
    initialFeatureLevel,
    ...(replaceEtcd3 && { replaceEtcd3 }),
    ...(enableV2 !== undefined && { enableV2 }),
    ...(missingCertAuth !== undefined && { missingCertAuth }),
    ...(maxTxnOps !== undefined && { maxTxnOps }),
    ...(maxRequestBytes !== undefined && { maxRequestBytes }),
  };
}

/** Returns the feature level of a cluster that a member with these settings creates. */
export function initialLevelOf(
  config: Pick<ServerConfig, "featureLevel" | "initialFeatureLevel" | "etcd3Peers" | "replaceEtcd3">,
): SelectedLevel {
  const { featureLevel, initialFeatureLevel, etcd3Peers, replaceEtcd3 } = config;
  const setting = initialFeatureLevel ?? featureLevel ?? (etcd3Peers ? 0 : MAX_FEATURE_LEVEL);
  if (setting > 0) return MAX_FEATURE_LEVEL;
  if (featureLevel) return selectedLevel(featureLevel);
  return replaceEtcd3 ? BASE_LEVEL : 0;
}

function check(isUsable: boolean, rule: string): void {
  if (!isUsable) throw new TypeError(`the option ${rule}`);
}

/** The version that a member announces and the oldest cluster version it supports. Peers check both. */
export interface Release {
  readonly version: string;
  readonly minCluster: string;
}

/**
 * How much of the raft log stays in memory after a snapshot, so that a slow follower can catch up without
 * one. The byte limit applies to large entries. More is kept while a snapshot is being sent to a follower.
 */
export const CATCH_UP: { readonly keepEntries: number; readonly keepBytes: number } = {
  keepEntries: 5_000,
  keepBytes: 128 * 1024 * 1024,
};

/** The default of `watchHistoryBytes`: about 60,000 small events. */
const WATCH_HISTORY_BYTES: number = 32 * 1024 * 1024;

/** The default from feature level 3 on: 12,000 writes of 4 KB. */
const LEVEL_3_HISTORY_BYTES = 64 * 1024 * 1024;

/** Applies the configured limit to a store's change log. */
export function limitChangeLog({ changes }: Store, config: ServerConfig): void {
  changes.configure({ level3LimitBytes: config.raisesWatchHistory === true ? LEVEL_3_HISTORY_BYTES : 0 });
  changes.limit(config.watchHistoryBytes ?? WATCH_HISTORY_BYTES);
}

/** How often the leader proposes a SYNC entry with its time, which expires keys. */
export const SYNC_INTERVAL_MS = 500;

/** How often the leader checks the versions of all members. */
export const VERSION_CHECK_INTERVAL_MS = 4_000;

/** The default interval between state comparisons. */
export const VERIFY_INTERVAL_MS: number = 24 * 3_600_000;

/** How often old WAL segments and snapshots are purged. */
export const PURGE_INTERVAL_MS = 30_000;

/** How long a removed member keeps serving reads before it stops. */
export const REMOVED_STOP_DELAY_MS = 1_000;

/** The maximum number of unacknowledged appends per follower. */
export const MAX_INFLIGHT_APPENDS = 512;

/** The release announced to clients and peers. */
export const RELEASE: Release = { version: "2.3.8", minCluster: "2.2.0" };

/**
 * The etcd version that clients see at feature level 3. kubeadm requires 3.5.24 or later, and from 3.5.28 on etcd
 * requires a login for calls that kvd serves without one.
 */
export const V3_VERSION = "3.5.27";

/** The release announced with `etcd3Peers`: the etcd version that this mode was tested against. */
const ETCD3_RELEASE: Release = { version: "3.4.23", minCluster: "3.0.0" };

/** Returns the release that this member announces. */
export function releaseOf(config: Pick<ServerConfig, "etcd3Peers">): Release {
  return config.etcd3Peers ? ETCD3_RELEASE : RELEASE;
}

/** The settings that determine how a member connects to its peers. */
export type DialConfig = Pick<ServerConfig, "peerTls" | "peerNetwork">;

/** Returns the connection options that every peer query needs. */
export function dialOptions(config: DialConfig): Pick<FetchOptions, "tls" | "network"> {
  return { tls: config.peerTls ?? null, network: config.peerNetwork ?? null };
}

/** Returns the proposal timeout: 5 s plus two election timeouts. */
export function requestTimeoutMs(config: Pick<ServerConfig, "electionMs">): number {
  return 5_000 + 2 * config.electionMs;
}

/** The token of a member that was started without `--initial-cluster-token`. */
export const DEFAULT_CLUSTER_TOKEN = "etcd-cluster";
