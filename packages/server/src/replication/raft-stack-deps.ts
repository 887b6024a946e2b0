// What a raft stack needs from the server, and the events that it reports back.

import type { Logger } from "@kv/http";
import type { NodeId } from "@kv/raft";
import type { RaftNode } from "@kv/raft/node";
import type { HttpTransport } from "@kv/rafthttp";
import type { ServerConfig } from "../config/config.ts";
import type { FirstContact } from "../guards/first-contact.ts";
import type { MemberMemory } from "../memory/member-memory.ts";
import type { Clock } from "../runtime/clock.ts";
import type { Stats } from "../stats/stats.ts";
import type { DivergenceCheck } from "../guards/log-divergence.ts";
import type { Bootstrapped } from "./bootstrapped.ts";
import type { Peers } from "./peers/peers.ts";
import type { Snapshots } from "./snapshots.ts";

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
  /** Returns the number of stale reads of the /kv/, v3 and Consul APIs, most of which `readCount` omits. */
  readonly staleReadCount: () => number;
  /** Keeps out peers whose raft log differs. */
  readonly divergence: DivergenceCheck;
  /** Stops the member with the error of a guard. */
  readonly abort: (error: unknown) => void;
  readonly events: RaftStackEvents;
}

/** The parts that an earlier part calls back. No constructor may call these functions. */
export interface LaterParts {
  readonly snapshots: () => Snapshots;
  readonly transport: () => HttpTransport;
  readonly peers: () => Peers;
  readonly memory: () => MemberMemory;
  readonly firstContact: () => FirstContact | undefined;
  readonly node: () => RaftNode;
}

/** What every step of the assembly gets. */
export interface StackContext extends RaftStackDeps {
  readonly config: ServerConfig;
  readonly started: Bootstrapped;
  readonly later: LaterParts;
}
