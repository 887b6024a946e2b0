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
] as const;

export type Covered = (typeof COVERED)[number];

/** The counters that a log message increments, by the message's code, or by its text if it has none. */
export const LOGGED: ReadonlyMap<string, Covered> = new Map([
  ["saved snapshot", "snapshotSaved"],
  ["recovered store from snapshot", "snapshotLoaded"],
  ["recovered store from a snapshot of the leader", "snapshotRestored"],
  ["raised the feature level", "levelRaised"],
  ["purged file", "filePurged"],
  ["wal-torn-write", "walRepaired"],
  ["leader-disk-stall", "leaderDiskStall"],
]);
