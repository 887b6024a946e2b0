// Stops a member: gracefully, after its removal from the cluster, or after a fatal error.

import type { LifecycleLog } from "./lifecycle-log.ts";
import type { Clock } from "../runtime/clock.ts";
import { REMOVED_STOP_DELAY_MS } from "../config/config.ts";
import type { RaftStack } from "../replication/raft-stack.ts";

/** Why a member stopped: it was closed, or it was removed from the cluster. */
export type StopReason = "closed" | "removed";

export interface ShutdownDeps {
  readonly clock: Clock;
  readonly log: LifecycleLog;
  readonly stack: () => Pick<RaftStack, "close" | "cluster" | "membership" | "prepareShutdown" | "proposals">;
  /** Cancels all periodic work. May be called more than once. */
  readonly stopTasks: () => void;
  /** Releases the requests that wait for the member to become ready. */
  readonly stopReadiness: () => void;
  /** Called once a removed member has closed its storage. */
  readonly setAsideIfReplaced: () => Promise<boolean>;
}

/** The shutdown state of one member. */
export class Shutdown {
  /** Resolves when the member has stopped, or rejects with the fatal error. */
  readonly stopped: Promise<StopReason>;
  /** Whether the member has moved its data aside after a removal, so that its next start rejoins. */
  mayRejoin = false;
  readonly #deps: ShutdownDeps;
  readonly #stop: PromiseWithResolvers<StopReason> = Promise.withResolvers();
  #closing: Promise<void> | null = null;
  #isRemoved = false;

  constructor(deps: ShutdownDeps) {
    this.#deps = deps;
    this.stopped = this.#stop.promise;
    this.stopped.catch(() => {}); // already logged; callers that await `stopped` still get the error
  }

  get isClosing(): boolean {
    return this.#closing !== null;
  }

  get isRemoved(): boolean {
    return this.#isRemoved;
  }

  /** Stops the member because a check has failed. */
  abort(error: unknown): void {
    if (this.#closing !== null) return;
    this.fatal(error);
    void this.close("closed"); // unlike after other fatal errors, the stack is still running
  }

  /**
   * Stops after a removal: immediately if peers reported it, or after a delay for reads if it was applied
   * locally.
   */
  removed(by: "log" | "peers"): void {
    // Every rejected stream reports the removal again.
    if (!this.#isRemoved)
      this.#deps.log.removed(by, by === "log" && this.#deps.stack().cluster.members().length === 0);
    this.#isRemoved = true;
    this.#deps.clock.after(by === "log" ? REMOVED_STOP_DELAY_MS : 0, () => void this.close("removed"));
  }

  /** Handles a fatal error. Pending requests get no response, because their outcome is unknown. */
  fatal(error: unknown): void {
    this.#deps.log.fatal(error);
    this.#deps.stopTasks();
    this.#stop.reject(error);
  }

  /** Idempotent. Never rejects: `stopped` reports a failure. */
  close(reason: StopReason): Promise<void> {
    this.#closing ??= this.#stopComponents(reason);
    return this.#closing;
  }

  async #stopComponents(reason: StopReason): Promise<void> {
    const stack = this.#deps.stack();
    if (reason === "closed") await stack.prepareShutdown();
    this.#deps.stopTasks();
    this.#deps.stopReadiness();
    stack.proposals.stop();
    stack.membership.stop();
    try {
      await stack.close();
      if (reason === "removed") this.mayRejoin = await this.#deps.setAsideIfReplaced();
      this.#stop.resolve(reason);
    } catch (error) {
      this.#stop.reject(error);
    }
  }
}
