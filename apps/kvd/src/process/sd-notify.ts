// What systemd, or whoever else gave a $NOTIFY_SOCKET, wants to know: that this process serves, and that it
// stops. The socket takes datagrams, which Node.js cannot send to a path, so a small program of systemd's does
// it. The message then comes from a child: the unit needs `NotifyAccess=all`.

import { execFile, spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import type { Clock } from "@kv/server";
import type { Logger } from "./logger.ts";
import { reasonOf } from "./reasons.ts";

const PROGRAM = "systemd-notify";

/** A start may take long, as with a large log: each time it gets so much longer, before the last span is over. */
const EXTEND_EVERY_MS = 30_000;
const EXTENSION = "EXTEND_TIMEOUT_USEC=90000000";

/**
 * Before systemd 246 its program does not wait until a message was read, and one whose sender has gone is dropped. A
 * member that is not taken for ready is ended when the time for its start is over, so it is said again.
 */
const READY_AGAIN_MS = [1_000, 5_000, 15_000];

/** Who has started this process and waits for news; without a $NOTIFY_SOCKET nobody does. */
export class ServiceManager {
  #isListening: boolean;
  #isFailureTold = false;
  readonly #logger: Logger;
  readonly #clock: Pick<Clock, "after">;
  readonly #unit: () => string | null;
  #cancelNext: () => void = () => undefined;

  constructor(
    environment: NodeJS.ProcessEnv,
    deps: {
      readonly logger: Logger;
      readonly clock: Pick<Clock, "after">;
      readonly unit?: () => string | null;
    },
  ) {
    this.#isListening = (environment["NOTIFY_SOCKET"] ?? "") !== "";
    this.#logger = deps.logger;
    this.#clock = deps.clock;
    this.#unit = deps.unit ?? ownUnit;
  }

  /** The start is under way, however long it takes. */
  starting(): void {
    if (!this.#isListening) return;
    this.#cancelNext = this.#clock.after(EXTEND_EVERY_MS, () => {
      this.#send(EXTENSION);
      this.starting();
    });
  }

  /** This process serves. */
  ready(): void {
    this.#tellReady(READY_AGAIN_MS);
  }

  #tellReady([delayMs, ...later]: readonly number[]): void {
    this.#cancelNext();
    this.#send("--ready");
    if (!this.#isListening) return;
    if (delayMs === undefined) this.#lookWhetherHeard();
    else this.#cancelNext = this.#clock.after(delayMs, () => this.#tellReady(later));
  }

  /** Units made for etcd, which sends its messages itself, do not let a child do it; and nobody says that it was in vain. */
  #lookWhetherHeard(): void {
    const unit = this.#unit();
    if (unit === null) return;
    try {
      execFile("systemctl", ["show", "--property=ActiveState", unit], (error, state) => {
        if (error !== null || !state.includes("=activating") || !this.#isListening) return;
        this.#logger.warn(
          `systemd does not hear that this server is ready, and will end it when the time for its start is over: ${unit} needs NotifyAccess=all in [Service]`,
        );
      });
    } catch {
      // Without memory for another process nobody can look, and nothing depends on it.
    }
  }

  /** This process ends; the last message. */
  stopping(): void {
    this.#cancelNext();
    this.#send("STOPPING=1");
    this.#isListening = false;
  }

  #send(message: string): void {
    if (!this.#isListening) return;
    try {
      const child = spawn(PROGRAM, [message], { stdio: "ignore" });
      child.once("error", (error) => this.#failed(reasonOf(error)));
      child.once("exit", (code) => {
        if (code !== 0) this.#failed(`${PROGRAM} ended with status ${code}`);
      });
      child.unref();
    } catch (error) {
      // Of some failures Node.js tells in this way, such as too little memory for a second process as large as this one.
      this.#failed(reasonOf(error));
    }
  }

  /** Told once. The next message may get through: memory is free again, or systemd has time. */
  #failed(reason: string): void {
    if (!this.#isListening || this.#isFailureTold) return;
    this.#isFailureTold = true;
    this.#logger.error(
      `failed to notify systemd for readiness: ${reason}; a unit of Type=notify needs the program ${PROGRAM}, else use Type=exec`,
    );
  }
}

/** The unit to which this process belongs; null: none, or it cannot be told. */
function ownUnit(): string | null {
  try {
    return /\/([^/\n]+\.service)$/m.exec(readFileSync("/proc/self/cgroup", "utf8"))?.[1] ?? null;
  } catch {
    return null; // a system without /proc
  }
}
