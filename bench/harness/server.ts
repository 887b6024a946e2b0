// The types that the scenarios and the server launchers share.

import type { ServerProcess } from "../../testing/harness/server-process.ts";
import type { Peer, Program } from "./programs.ts";

/** One process of a server. */
export interface ServerMember {
  readonly process: ServerProcess;
  /** The plain client URL. Setup requests use it even if the load uses TLS. */
  readonly url: string;
  /** The client URL for the load: a second, TLS listener if one was requested, and otherwise `url`. */
  readonly loadUrl: string;
}

/** The members that a launcher has started. */
export interface Cluster {
  readonly members: readonly ServerMember[];
  /** Returns whether the member at this client URL is the leader. */
  isLeader(url: string): Promise<boolean>;
}

/** A running server or cluster. Disposing of it stops it. */
export interface Server extends AsyncDisposable {
  readonly program: Program;
  readonly members: readonly ServerMember[];
  /** The IDs of all its processes. */
  readonly pids: readonly number[];
  leader(): Promise<ServerMember>;
  /** Returns the leader's plain client URL. */
  url(): Promise<string>;
}

/** How servers are started. */
export interface ServerOptions {
  readonly members: number;
  /** A taskset CPU list for the servers and wrk, or null for all CPUs. */
  readonly cpus: string | null;
  /** The command line of each peer. */
  readonly commands: Readonly<Record<Peer, string>>;
  /** kvd's lowest feature level. Default: 0. */
  readonly featureLevel?: 3 | undefined;
  /** Adds a TLS client listener. Default: false. */
  readonly hasTls?: boolean;
  /** Leaves each program its own snapshot interval. Default: false. */
  readonly hasDefaultSnapshots?: boolean;
  /** Additional flags for kvd and etcd. */
  readonly flags?: readonly string[];
}

/** The settings that all scenarios of a run share. */
export interface Settings extends Pick<ServerOptions, "cpus" | "commands"> {
  /** The selected programs that are installed. */
  readonly programs: readonly Program[];
  /** Whether the `etcd` peer is another kvd build, which also serves the /kv/ routes. */
  readonly isEtcdKvd: boolean;
  readonly rounds: number;
  readonly seconds: number;
}
