// The response body of a watch: one JSON line per event, and one chunk per line unless the value is very
// large. The body ends when the watcher has ended and its queue is empty.
//
// If events were missed, it sends an error line and aborts the connection, so that the response does not look
// complete. A long poll with a waitIndex is aborted without the error line, because behind a proxy that hides
// the abort the error looks like an event and crashes some clients. Such a client gets the error on its retry
// if the next member also lacks the events.
//
// If the caller loses its permission, the body ends normally, and the client's next request gets error 110.

import type { StoreEvent, Watcher } from "@kv/store";
import { WATCHER_BYTES, type MemoryHolder } from "../../../memory/memory-holder.ts";
import type { OpenWatch, Reauthorizer } from "../../../streams/reauthorizer.ts";
import type { FanOut, Sleeper } from "./fan-out.ts";
import { keyErrorJson } from "../../encoding/responses.ts";
import { isVeryLong, type LargeValues } from "./large-values.ts";

type Line = IteratorResult<string | Uint8Array, undefined>;

/** Events that a new watch may send from the history before it queues up in the fan-out. */
const FIRST_QUOTA = 64;

const END: Line = { done: true, value: undefined };

/** How a watch learns that its caller has lost the permission to read. */
export interface WatchAccess {
  readonly reauthorizer: Reauthorizer;
  /** Checks the permissions again. Never rejects. */
  readonly isAllowed: () => Promise<boolean>;
}

/**
 * Adapts a watcher to a response body. `return` closes the watcher; engines call it on disconnect, even if
 * the body was never read. Thousands can be open at a time, so the state is kept minimal.
 */
export class WatchBody
  implements AsyncIterableIterator<string | Uint8Array, undefined>, Sleeper, MemoryHolder, OpenWatch
{
  readonly #watcher: Watcher;
  readonly #fanOut: FanOut;
  readonly #largeValues: LargeValues;
  /** Events that may still be sent before other work gets to run. */
  #quota = FIRST_QUOTA;
  /** Whether the fan-out is going to call `wake`. */
  #isWakeDue = false;
  /** The remaining chunks of the current line, in reverse order. */
  #rest: (string | Uint8Array)[] | null = null;
  /** Keeps the current line available to other watchers. */
  #shared: ReturnType<LargeValues["sharedBody"]> | null = null;
  #resolve: ((line: Line | Promise<Line>) => void) | null = null;
  #hasSentError = false;
  readonly #isPoll: boolean;
  readonly #access: WatchAccess;
  /** Whether the accounts have changed since the last check began. */
  #isCheckDue = false;
  #isChecking = false;

  /** `isPoll` is true for a long poll with a waitIndex, which the client will retry from that index. */
  constructor(
    watcher: Watcher,
    fanOut: FanOut,
    largeValues: LargeValues,
    access: WatchAccess,
    isPoll: boolean = false,
  ) {
    this.#access = access;
    this.#watcher = watcher;
    this.#isPoll = isPoll;
    this.#largeValues = largeValues;
    this.#fanOut = fanOut;
    watcher.onReady = (): void => this.#requestWake();
    watcher.setDraining?.(false);
    access.reauthorizer.add(this);
  }

  /** Whether the last line has been returned. */
  get isOver(): boolean {
    return this.#rest === null && this.#watcher.isOver === true;
  }

  get reservedBytes(): number {
    return this.#watcher.ended ? 0 : WATCHER_BYTES;
  }

  /** While `next` is pending, the queue waits for the fan-out and not for the client. */
  get retainedBytes(): number {
    return this.#resolve === null ? (this.#watcher.queuedBytes ?? 0) : 0;
  }

  get buffer(): readonly (string | Uint8Array)[] | null {
    return this.#rest;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  /** Returns the next line. Calls must not overlap. */
  next(): Promise<Line> {
    const line = this.#take();
    if (line !== null) return Promise.resolve(line);
    // Engines request the next line only while the socket has capacity.
    this.#watcher.setDraining?.(true);
    return new Promise<Line>((resolve) => {
      this.#resolve = resolve;
    });
  }

  return(): Promise<Line> {
    this.#close();
    this.#settle(END);
    return Promise.resolve(END);
  }

  reauthorize(): void {
    this.#isCheckDue = true;
    this.#requestWake();
  }

  /** Called by the fan-out when the watcher has an event or has ended. */
  wake(quota: number): void {
    this.#isWakeDue = false;
    this.#quota = quota;
    if (this.#isCheckDue && !this.#isChecking) void this.#check();
    if (this.#resolve === null) return;
    const line = this.#take();
    if (line !== null) this.#settle(line);
  }

  #requestWake(): void {
    if (this.#isWakeDue) return;
    this.#isWakeDue = true;
    this.#fanOut.add(this);
  }

  async #check(): Promise<void> {
    this.#isCheckDue = false;
    this.#isChecking = true;
    if (!(await this.#access.isAllowed())) this.#close();
    this.#isChecking = false;
    this.#requestWake();
  }

  #close(): void {
    this.#watcher.close();
    this.#access.reauthorizer.delete(this);
  }

  #take(): Line | Promise<Line> | null {
    const chunk = this.#rest?.pop();
    if (chunk !== undefined) return { done: false, value: chunk };
    this.#rest = this.#shared = null;
    if (this.#isCheckDue || this.#isChecking) return null;
    if (this.#quota === 0) {
      this.#requestWake();
      return null;
    }
    const event = this.#watcher.take();
    if (event !== null) this.#quota--;
    const isDrained = event === null ? this.#watcher.ended : this.#watcher.isOver === true;
    if (isDrained) this.#access.reauthorizer.delete(this);
    if (event !== null && isVeryLong(event)) return this.#begin(event);
    if (event !== null) return { done: false, value: this.#largeValues.lines.lineOf(event) };
    if (!this.#watcher.ended) return null;
    const { error } = this.#watcher;
    if (error === undefined || error === null) return END;
    // Defer the rejection, so that the previous line is written before the connection is aborted.
    if (this.#hasSentError || this.#isPoll) return new Promise((_, reject) => setImmediate(reject, error));
    this.#hasSentError = true;
    return { done: false, value: keyErrorJson(error) };
  }

  /** Starts a very long line. Its chunks are shared by all watchers of the event. */
  async #begin(event: StoreEvent): Promise<Line> {
    this.#shared = this.#largeValues.sharedBody(event);
    const body = await this.#shared;
    if (typeof body === "string") return { done: false, value: body };
    this.#rest = body.toReversed();
    return { done: false, value: this.#rest.pop() ?? "" };
  }

  #settle(line: Line | Promise<Line>): void {
    const resolve = this.#resolve;
    this.#resolve = null;
    this.#watcher.setDraining?.(false);
    resolve?.(line);
  }
}
