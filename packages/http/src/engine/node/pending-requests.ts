// Holds the requests that node:http has parsed on one connection until the scheduler has time for them.

import type { Socket } from "node:net";
import type { RequestScheduler } from "../request-scheduler.ts";
import { TaskQueue, type Task } from "../../runtime/scheduler.ts";
import { BUDGETED_BODY_BYTES } from "../limits.ts";

/** The requests of one connection, served in the order in which they arrived. */
export class PendingRequests {
  readonly #socket: Socket;
  readonly #requestScheduler: RequestScheduler;
  readonly #requests = new TaskQueue({ order: "fifo" });
  #isFirstRequest = true;

  /** node:http must have added its listeners to `socket` already. */
  constructor(socket: Socket, requestScheduler: RequestScheduler) {
    this.#socket = socket;
    this.#requestScheduler = requestScheduler;
    this.#delayHalfClose();
  }

  /** Whether the next request may be served immediately. If not, the caller must `add` it. */
  schedule(): boolean {
    if (!this.#requests.isEmpty || !this.#requestScheduler.mayServe()) return false;
    this.#isFirstRequest = false;
    return true;
  }

  /** Calls `serve` after the earlier requests of this connection, unless the connection closes first. */
  add(serve: Task, bodyBytes: number): void {
    if (this.#requests.isEmpty) this.#enqueue();
    this.#requests.push(serve);
    if (bodyBytes >= BUDGETED_BODY_BYTES && !this.#requestScheduler.holdBody(this)) this.flush();
  }

  /** Serves all waiting requests immediately. */
  flush(): void {
    while (!this.#requests.isEmpty) this.#serveOldest();
  }

  /** Serves waiting requests before node:http sees a half-close, because it then aborts them and stops writing. */
  #delayHalfClose(): void {
    const socket = this.#socket;
    const listeners = socket.listeners("end");
    const notify = (): void => {
      if (!socket.destroyed) for (const listener of listeners) listener.call(socket);
    };
    socket.allowHalfOpen = true; // a TLS socket would close by itself; node:http's listener closes it instead
    socket.removeAllListeners("end").once("end", () => {
      if (this.#requests.isEmpty) {
        notify();
        return;
      }
      this.flush();
      setImmediate(notify);
    });
  }

  #enqueue(): void {
    this.#requestScheduler.enqueue(() => {
      this.#serveOldest();
      if (!this.#requests.isEmpty) this.#enqueue();
    }, this.#isFirstRequest);
    this.#isFirstRequest = false;
  }

  #serveOldest(): void {
    const serve = this.#requests.take();
    this.#requestScheduler.releaseBody(this);
    if (this.#socket.writable) serve?.();
  }
}
