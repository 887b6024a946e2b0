// What a replica needs from the server, and the events that it reports back.

import type { Message, NodeId } from "@kv/raft";
import type { FirstContact } from "../start/checks/first-contact.ts";
import type { Clock } from "../clock.ts";
import type { Logger } from "../logger.ts";
import type { Stats } from "../stats/stats.ts";
import type { Replica } from "./replica.ts";

/** The events that a replica reports to the server. */
export interface ReplicaEvents {
  /** Called once after a fatal error, when the replica has stopped participating in raft. */
  readonly onFatal: (error: unknown) => void;
  /** This member was removed, according to its own raft log or its peers. May be called more than once. */
  readonly onRemoved: (by: "log" | "peers") => void;
  /** An entry asks for a hash of the state. Not called during WAL replay. */
  readonly onHashRequest: () => void;
  readonly onLeader: (leader: NodeId, term: number) => void;
  /** The cluster version was set. `previous` is null the first time. */
  readonly onVersion: (version: string, previous: string | null) => void;
}

export interface ReplicaDeps {
  /** The server's logger. The transport logs to a child of `rootLogger`. */
  readonly logger: Logger;
  readonly rootLogger: Logger;
  readonly clock: Clock;
  /** Returns a random integer in [0, n). */
  readonly random: (n: number) => number;
  readonly stats: Stats;
  /** Returns the number of reads that this member has served. */
  readonly readCount: () => number;
  /** Called once, before raft starts. `deliver` passes a message that the check has held to raft. */
  readonly startFirstContact: (
    replica: Pick<Replica, "cluster" | "loggedMembers">,
    deliver: (message: Message) => void,
  ) => FirstContact | null;
  readonly events: ReplicaEvents;
}
