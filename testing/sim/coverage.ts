// The faults and rare paths that a simulation counts. A long run fails if a counter stays at 0, because a
// scenario that never occurs tests nothing.

/** The names of the counters. */
export const COVERED = [
  // Faults of the plan
  "restart",
  "restartAll",
  "crashInDiskOperation",
  "loseMachine",
  "pause",
  "hungDisk",
  "fullDisk",
  "slowDisk",
  "isolate",
  "firewall",
  "partition",
  "cutLink",
  "cutOneWay",
  "resetConnections",
  "clockJump",
  "clockResetAtBoot",
  "addMember",
  "removeMember",
  "updateMember",
  "raiseLevel",
  "loseDisk",
  "recreate",
  "startUnadded",
  "backup",
  "restore",
  "forceNewCluster",
  "duringAgreement",
  // Their effects
  "crashAtDiskOperation",
  "unsyncedLost",
  "unsyncedTorn",
  "unsyncedKept",
  "stoppedByFullDisk",
  "retransmitted",
  "memberAdded",
  "memberRemoved",
  "memberUpdated",
  "removedMemberStopped",
  "joinRetried",
  "levelRaised",
  "levelNotRaised",
  "servedWithoutLostMachine",
  "permittedWrite",
  "revokedWriteAtLaggingMember",
  "diskLostWithNew",
  "diskLostWithExisting",
  "diskLostWithAuto",
  "staleDiskReturned",
  "staleMemberStopped",
  "strayRejected",
  "replacedByOperator",
  "replacedUnattended",
  "grownUnattended",
  "restoredOne",
  "restoredAll",
  "restoredTwice",
  "restoredOlder",
  "restoreInterrupted",
  "forced",
  "forcedLagging",
  "agreementDisturbed",
  // Paths in the server
  "snapshotSaved",
  "snapshotLoaded",
  "snapshotRestored",
  "filePurged",
  "walRepaired",
  "leaderDiskStall",
  "proposalPosted",
  // What clients saw
  "requestSucceeded",
  "requestRejected",
  "requestFailed",
  "clientTimedOut",
  "writeAbandoned",
  "unknownWriteApplied",
  "keyExpired",
  "expiryCheckedOnTime",
  "transferred",
  "transferConflict",
  "leaseRenewed",
  "leasedKeyExpired",
  "leaseCheckedOnTime",
  "barrierRead",
  "watchResumed",
  "watchGap",
  "streamResumed",
  "streamClosed",
  "streamGap",
  "statesCompared",
  "tokenAfterRecovery",
  // The v3 API
  "v3KeysCompared",
  "v3CompareSucceeded",
  "v3CompareFailed",
  "v3Transferred",
  "v3ReadOfPast",
  "v3ReadCompacted",
  "v3LeaseGranted",
  "v3WatchResumed",
  "v3WatchGroup",
  "v3WatchProgress",
  "v3WatchCompacted",
  "v3WatchSkippedEvicted",
  "tinyLogChecked",
  "keyMoved",
  "keyMovedBack",
  "leasedKeyMoved",
  "keyMovedDuringSnapshot",
  "movedKeyInSentSnapshot",
] as const;

/** The counters of a takeover from etcd 3. */
export const TAKEOVER_COVERED = [
  "crashBeforeStaged",
  "crashWhileStaged",
  "crashWhileFenced",
  "crashWhileMoving",
  "crashAfterTakeover",
  "stoppedByFullDisk",
  "etcdRanWhilePartlyFenced",
  "takeoverRejected",
] as const;

/** The counters of a simulation with a sick member. */
export const SICK_COVERED = [
  "hungDisk",
  "slowDisk",
  "corruptSnapshot",
  "slowLinks",
  "isolate",
  "restart",
  "restartAll",
  "unsyncedLost",
  "memberAdded",
  "levelRaised",
  "snapshotUnreadable",
  "progressChecked",
  "writeFailedOver",
  "acknowledgedBeforeOwnFsync",
] as const;

/** The counters of a simulation with a cautious operator. */
export const OPERATOR_COVERED = [
  "hungDisk",
  "slowDisk",
  "leaderSickened",
  "stopAllowed",
  "stopDenied",
  "removalAllowed",
  "removalDenied",
  "additionAllowed",
  "additionDenied",
] as const;

/** The counters of a rolling upgrade. */
export const UPGRADE_COVERED = [
  "raisedUnderOldLeader",
  "raisedWithMemberDown",
  "rolledBack",
  "snapshotRestored",
  "statesCompared",
] as const;

/** The counters of a simulation of repeated writes. */
export const RETRY_COVERED = [
  "callReturned",
  "outcomeUnknown",
  "requestLost",
  "responseLost",
  "outcomeRepeated",
  // A copy arrives after its session has ended, or after its client has moved on.
  "copyRejectedAfterEviction",
  "copyRejectedAfterLaterWrite",
  // Two copies are in flight together.
  "copiesRaced",
  // A quota or a revocation would reject the copy of an applied write.
  "repeatedDespiteRestriction",
  // An ID is reused.
  "otherUserDenied",
  "otherRequestDenied",
  // An outcome has too many bytes of values.
  "outcomeAbridged",
  // A snapshot contains the sessions, and a recovered cluster does not.
  "repeatedFromSnapshot",
  "copyRejectedAfterRecovery",
  "restoredAll",
  "forced",
  "statesCompared",
  // A member has lost power after it applied a write, and before its fsync.
  "repeatedAfterReplay",
  // The ID has no effect, because of the feature level or a proxy.
  "writeWithoutIdAtLevel3",
  "sessionAfterRise",
  "writeIdDropped",
] as const;

/** The additional counters of a simulation with applications. */
export const CLIENT_COVERED = [
  "badGateway",
  "hungStreamDisk",
  "lateRefresh",
  "tlsProxyOutage",
  "passwordChange",
  "slowResponses",
  "blockEventLoop",
  "isolateClient",
  "evict",
  "recreate",
  "keyRecreated",
  "badGatewayReturned",
  "tlsProxyFailed",
  "passwordLookupFailed",
  "streamBuffered",
  "viewAdvanced",
  "viewRolledBack",
  "viewDisconnected",
  "lockAcquired",
  "lockAcquiredAfterRecovery",
  "holderLost",
  "evictionNoticed",
  "releasedAfterPresumedLoss",
] as const;

export type Covered = (
  | typeof COVERED
  | typeof TAKEOVER_COVERED
  | typeof SICK_COVERED
  | typeof OPERATOR_COVERED
  | typeof UPGRADE_COVERED
  | typeof RETRY_COVERED
  | typeof CLIENT_COVERED
)[number];

/** The counters that a log message increments, by the message's code, or by its text if it has none. */
export const LOGGED: ReadonlyMap<string, Covered> = new Map([
  ["saved snapshot", "snapshotSaved"],
  ["recovered store from snapshot", "snapshotLoaded"],
  ["recovered store from a snapshot of the leader", "snapshotRestored"],
  ["raised the feature level", "levelRaised"],
  ["purged file", "filePurged"],
  ["snapshot-unreadable", "snapshotUnreadable"],
  ["wal-torn-write", "walRepaired"],
  ["leader-disk-stall", "leaderDiskStall"],
]);
