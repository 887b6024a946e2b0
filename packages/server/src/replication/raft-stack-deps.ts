// What a raft stack needs from the server, and the events that it reports back.

import type { Message, NodeId } from "@kv/raft";
import type { HttpRequest, RaftReceiver } from "@kv/rafthttp";
import type { Clock } from "../runtime/clock.ts";
import type { Logger } from "../runtime/logger.ts";
import type { Stats } from "../stats/stats.ts";
import type { RaftStack } from "./raft-stack.ts";

/** The events that a raft stack reports to the server. */
export interface RaftStackEvents {
  /** Called once after a fatal error, when the raft stack has stopped participating in raft. */
  readonly onFatal: (error: unknown) => void;
  /** This member was removed, according to its own raft log or its peers. May be called more than once. */
  readonly onRemoved: (by: "log" | "peers") => void;
  /** An entry asks for a hash of the state. Not called during WAL replay. */
  readonly onHashRequest: () => void;
  readonly onLeader: (leader: NodeId, term: number) => void;
  /** The cluster version was set. `previous` is null the first time. */
  readonly onVersion: (version: string, previous: string | null) => void;
}

/** Checks each peer before raft receives its messages, while a member starts without data. */
export interface SenderCheck {
  /** Whether the member must serve nothing, because a listed peer belongs to another running cluster. */
  readonly isWaiting: boolean;
  /** Records where the sender of a transport request can be queried. */
  observe(request: HttpRequest): void;
  /** Returns false if raft may receive the message now. Otherwise it is delivered later or dropped. Hot path. */
  holds(message: Message): boolean;
  /** Ends the check once a leader is known. Await it before publishing. Never rejects. */
  finish(): Promise<void>;
  /** Stops querying peers, and resolves when the data directory is no longer in use. */
  stop(): Promise<void>;
}

export interface RaftStackDeps {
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
    stack: Pick<RaftStack, "cluster" | "loggedMembers">,
    deliver: (message: Message) => void,
  ) => SenderCheck | null;
  /** Keeps out peers whose raft log differs. See start/checks/log-divergence.ts. */
  readonly divergence: {
    readonly logId: {
      readonly value: string | null;
      isRelated(other: string): boolean;
      settle(): Promise<void>;
    };
    learnLogId(snapshotIndex: number): void;
    readonly guard: Pick<SenderCheck, "holds"> & Required<Pick<RaftReceiver, "handshake">>;
  };
  readonly events: RaftStackEvents;
}
