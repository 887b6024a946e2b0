// The dependencies that a program can inject into a member.

import type { Logger } from "@kv/http";
import type { HttpHandler } from "@kv/rafthttp";
import type { FileSystem } from "@kv/wal";
import type { MemberState } from "../diagnostics/checks.ts";
import type { Check } from "../diagnostics/runner.ts";
import type { AuditLogOptions } from "../http/call/audit-log.ts";
import type { Clock } from "../runtime/clock.ts";

/** The server's injectable dependencies. */
export interface ServerDeps {
  readonly logger: Logger;
  /**
   * Default: the system clock. Pass the same time source to `clientHandler` as `now`, or TTLs will be wrong.
   */
  readonly clock?: Clock;
  /** Default: the real file system. */
  readonly fileSystem?: FileSystem;
  /** Returns a random integer in [0, n), for election timeouts and IDs. Default: `crypto.randomInt`. */
  readonly random?: (n: number) => number;
  /**
   * Called at most once, if the start depends on the member's peers. Serve `peerHandler` on the peer URLs until
   * `createServer` resolves, which can take indefinitely. Required with `initialClusterState: "auto"`.
   */
  readonly onWaiting?: (peerHandler: HttpHandler) => void;
  /** Cancels a start that waits for its peers: `createServer` rejects with the abort reason. */
  readonly signal?: AbortSignal;
  /** The version of the program that runs this member, which the console shows. Default: none. */
  readonly programVersion?: string;
  /** Records the membership changes of `initialClusterState: "auto"`. For client requests, use `withAuditLog`. @internal */
  readonly auditLog?: AuditLogOptions | undefined;
  /** Additional diagnostic checks. Each replaces the built-in check with the same code. */
  readonly checks?: readonly Check<MemberState>[];
}
