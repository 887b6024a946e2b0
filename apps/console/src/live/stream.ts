// The change stream shared by all tabs. It runs in a SharedWorker, or in the tab if that is unavailable.

import { ApiError, request, requestJson, authorize, Code } from "../session/api.ts";
import { encodeKey } from "../keys/path.ts";
import type { Me } from "../session/me.ts";
import { linesOf } from "./lines.ts";
import type { FromStream, KeyEvent, Listener, Position, StreamState, ToStream } from "./messages.ts";
import { watchedDirectories } from "./patterns.ts";

/** Events retained for tabs that rejoin. This matches the server's event history. */
const KEPT_EVENTS = 1_000;
/** Bounds the total length of retained values. */
const KEPT_UNITS = 8_000_000;
const PAUSE_MIN_MS = 100;
const PAUSE_MAX_MS = 2_000;
const CATCH_UP_MS = 2_000;

/** Watches for changes while at least one tab is listening. */
export class ChangeStream {
  readonly #listeners = new Set<Listener>();
  #kept: KeyEvent[] = [];
  #keptUnits = 0;
  /** Every event after this index is in `#kept`. */
  #keptAfter = 0;
  #runs = 0;
  /** The index of the last event or of the stream's start. 0 before the start. */
  #lastIndex = 0;
  /** The watched directories and each stream's last index. */
  #directories = new Map<string, number>();
  #state: StreamState = "connecting";
  #header: string | null = null;
  #run: AbortController | null = null;

  /** Handles a message from a tab. */
  receive(listener: Listener, message: ToStream): void {
    if (message.type === "join") this.#join(listener, message.after);
    else if (message.type === "leave") this.#leave(listener);
    else this.#login(message.authorization);
  }

  #join(listener: Listener, after: Position | null): void {
    const isNew = !this.#listeners.has(listener);
    this.#listeners.add(listener);
    if (isNew) listener.post({ type: "login", authorization: this.#header });
    if (this.#run === null) {
      this.#start();
      return;
    }
    listener.post({ type: "state", state: this.#state });
    if (this.#state !== "live" && this.#lastIndex === 0) return; // the start message will follow
    if (after?.run === this.#runs && after.index >= this.#keptAfter) {
      const events = this.#kept.filter(({ node }) => node.modifiedIndex > after.index);
      listener.post({ type: "events", events });
    } else listener.post(this.#startMessage());
  }

  #startMessage(): FromStream {
    const directories = [...this.#directories.keys()];
    return { type: "start", run: this.#runs, index: this.#lastIndex, directories };
  }

  #leave(listener: Listener): void {
    this.#listeners.delete(listener);
    if (this.#listeners.size === 0) this.#stop();
  }

  #login(header: string | null): void {
    if (header === this.#header && this.#state !== "refused") return;
    this.#header = header;
    authorize(header);
    this.#stop();
    this.#post({ type: "login", authorization: header });
    if (this.#listeners.size > 0) this.#start();
  }

  #start(): void {
    const run = new AbortController();
    this.#run = run;
    void this.#follow(run.signal);
  }

  #stop(): void {
    this.#run?.abort();
    this.#run = null;
    this.#lastIndex = 0;
    this.#become("connecting"); // so that later tabs get the transition to "live"
  }

  /** Watches and reconnects with backoff until aborted. */
  async #follow(signal: AbortSignal): Promise<void> {
    let pauseMs = PAUSE_MIN_MS;
    while (!signal.aborted) {
      try {
        if (this.#lastIndex === 0) await this.#begin(signal);
        const hadEvents = await this.#watch(signal);
        // Reconnect immediately: the server closes the stream of a slow reader.
        if (hadEvents) {
          pauseMs = PAUSE_MIN_MS;
          continue;
        }
      } catch (error) {
        if (signal.aborted) return;
        if (error instanceof ApiError && error.code === Code.HistoryGone) {
          this.#lastIndex = 0;
          continue;
        }
        const isDenied = error instanceof ApiError && error.status === 401;
        this.#become(isDenied ? "refused" : "broken");
        if (isDenied) this.#lastIndex = 0; // permissions changed
      }
      await pause(pauseMs, signal);
      pauseMs = Math.min(PAUSE_MAX_MS, pauseMs * 2);
    }
  }

  /** Starts a new generation at the server's current index. */
  async #begin(signal: AbortSignal): Promise<void> {
    const me: Me = await requestJson("/ui/api/me", { signal });
    signal.throwIfAborted();
    const directories = watchedDirectories(me.read);
    if (directories.length === 0)
      throw new ApiError(401, Code.Unauthorized, "No permission to watch any directory.");
    this.#directories = new Map(directories.map((directory) => [directory, me.index]));
    this.#kept = [];
    this.#keptUnits = 0;
    this.#keptAfter = me.index;
    this.#lastIndex = me.index;
    this.#runs++;
    this.#post(this.#startMessage());
  }

  /** Watches until any stream closes. Returns whether that stream delivered events. */
  async #watch(signal: AbortSignal): Promise<boolean> {
    const ended = new AbortController();
    const both = AbortSignal.any([signal, ended.signal]);
    const streams = [...this.#directories].map(([directory, index]) =>
      this.#read(directory, index + 1, both),
    );
    try {
      return await Promise.race(streams);
    } finally {
      ended.abort();
      await Promise.allSettled(streams);
    }
  }

  async #read(directory: string, from: number, signal: AbortSignal): Promise<boolean> {
    const query = `recursive=true&wait=true&stream=true&waitIndex=${from}`;
    const response = await request(`/ui/api/changes${encodeKey(directory)}/?${query}`, { signal });
    const isBehind = Number(response.headers.get("X-Etcd-Index")) < from - 1;
    if (isBehind && !(await this.#catchesUp(from - 1, signal)))
      throw new ApiError(400, Code.HistoryGone, "The server's index has moved backwards.");
    this.#become("live");
    let hadEvents = false;
    if (response.body === null) return false;
    for await (const lines of linesOf(response.body)) {
      const events = lines.map(parseEvent);
      const last = events.at(-1);
      if (last !== undefined) this.#directories.set(directory, last.node.modifiedIndex);
      this.#add(events);
      hadEvents = true;
    }
    return hadEvents;
  }

  /** Distinguishes a lagging member, which soon reaches `index`, from one restored from a backup. */
  async #catchesUp(index: number, signal: AbortSignal): Promise<boolean> {
    await pause(CATCH_UP_MS, signal);
    const me: Me = await requestJson("/ui/api/me", { signal });
    return me.index >= index;
  }

  #add(events: readonly KeyEvent[]): void {
    for (const event of events) {
      this.#kept.push(event);
      this.#keptUnits += unitsOf(event);
      this.#lastIndex = Math.max(this.#lastIndex, event.node.modifiedIndex);
    }
    this.#post({ type: "events", events });
    let dropped = 0;
    while (this.#kept.length - dropped > KEPT_EVENTS || this.#keptUnits > KEPT_UNITS) {
      const event = this.#kept[dropped++];
      if (event === undefined) break;
      this.#keptUnits -= unitsOf(event);
      this.#keptAfter = event.node.modifiedIndex;
    }
    if (dropped > 0) this.#kept = this.#kept.slice(dropped);
  }

  #become(state: StreamState): void {
    if (state === this.#state) return;
    this.#state = state;
    this.#post({ type: "state", state });
  }

  #post(message: FromStream): void {
    for (const listener of this.#listeners) listener.post(message);
  }
}

/** @throws {ApiError} if the server sent an error instead of an event. */
function parseEvent(line: string): KeyEvent {
  const parsed: KeyEvent | { readonly errorCode: number; readonly message: string } = JSON.parse(line);
  if ("errorCode" in parsed) throw new ApiError(400, parsed.errorCode, parsed.message);
  return parsed;
}

/** Returns the total length of an event's values. */
export function unitsOf({ node, prevNode }: KeyEvent): number {
  return (node.value?.length ?? 0) + (prevNode?.value?.length ?? 0);
}

function pause(delayMs: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    setTimeout(resolve, delayMs);
    signal.addEventListener("abort", () => resolve(), { once: true });
  });
}
