// The change stream shared by all tabs. It runs in a SharedWorker, or in the tab if that is unavailable.

import { ApiError, requestJson, authorize, Code } from "../session/api.ts";
import type { Me } from "../session/me.ts";
import type { FromStream, KeyEvent, Listener, Position, StreamState, ToStream } from "./messages.ts";
import { watchedDirectories } from "./patterns.ts";
import { StreamClosedError, watch } from "./watch.ts";

/** Events retained for tabs that rejoin. */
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
  /** Every change up to this index has been received. Null before a generation starts. */
  #lastIndex: number | null = null;
  #directories: readonly string[] = [];
  #state: StreamState = "connecting";
  #header: string | null = null;
  #hasLoggedIn = false;
  #run: AbortController | null = null;

  /** Handles a message from a tab. */
  receive(listener: Listener, message: ToStream): void {
    if (message.type === "join") this.#join(listener, message.after);
    else if (message.type === "leave") this.#leave(listener);
    else if (message.type === "login" || !this.#hasLoggedIn) this.#login(message.authorization);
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
    if (this.#lastIndex === null) return; // the start message will follow
    if (after?.run === this.#runs && after.index >= this.#keptAfter) {
      const events = this.#kept.filter(({ node }) => node.modifiedIndex > after.index);
      listener.post({ type: "events", events });
    } else listener.post(this.#startMessage(this.#lastIndex));
  }

  #startMessage(index: number): FromStream {
    return { type: "start", run: this.#runs, index, directories: this.#directories };
  }

  #leave(listener: Listener): void {
    this.#listeners.delete(listener);
    if (this.#listeners.size === 0) this.#stop();
  }

  #login(header: string | null): void {
    this.#hasLoggedIn = true;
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
    this.#lastIndex = null;
    this.#become("connecting"); // so that later tabs get the transition to "live"
  }

  /** Watches and reconnects with backoff until aborted. */
  async #follow(signal: AbortSignal): Promise<void> {
    let pauseMs = PAUSE_MIN_MS;
    while (!signal.aborted) {
      let next: StreamState = "connecting";
      try {
        await this.#watch(await this.#resumeIndex(signal), signal);
      } catch (error) {
        if (signal.aborted) return;
        next = stateAfter(error);
        if (next === "refused") this.#lastIndex = null; // permissions changed
      }
      if (this.#state === "live") pauseMs = PAUSE_MIN_MS;
      this.#become(next);
      await pause(pauseMs, signal);
      pauseMs = Math.min(PAUSE_MAX_MS, pauseMs * 2);
    }
  }

  /** Returns the index after which to watch. Starts a new generation unless the current one can resume. */
  async #resumeIndex(signal: AbortSignal): Promise<number> {
    let me: Me = await requestJson("/ui/api/me", { signal });
    // A lagging member soon reaches the last index, but a member that was restored from a backup does not.
    if (me.index < (this.#lastIndex ?? 0)) {
      await pause(CATCH_UP_MS, signal);
      me = await requestJson("/ui/api/me", { signal });
    }
    signal.throwIfAborted();
    if (this.#lastIndex !== null && me.index >= this.#lastIndex) return this.#lastIndex;
    const directories = watchedDirectories(me.read);
    if (directories.length === 0)
      throw new ApiError(401, Code.Unauthorized, "No permission to watch any directory.");
    this.#directories = directories;
    this.#kept = [];
    this.#keptUnits = 0;
    this.#keptAfter = me.index;
    this.#lastIndex = me.index;
    this.#runs++;
    this.#post(this.#startMessage(me.index));
    return me.index;
  }

  /** Forwards changes until the server reports a gap. Throws if the stream ends. */
  async #watch(after: number, signal: AbortSignal): Promise<void> {
    for await (const message of watch(this.#directories, { from: after + 1, recursive: true, signal })) {
      signal.throwIfAborted();
      this.#lastIndex = message.type === "gap" ? null : message.index;
      if (message.type === "gap") return;
      this.#become("live");
      if (message.type === "changes") this.#add(message.events);
    }
  }

  #add(events: readonly KeyEvent[]): void {
    for (const event of events) {
      this.#kept.push(event);
      this.#keptUnits += unitsOf(event);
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

/** Returns the total length of an event's values. */
export function unitsOf({ node, prevNode }: KeyEvent): number {
  return (
    ((node.value ?? node.valueBase64)?.length ?? 0) +
    ((prevNode?.value ?? prevNode?.valueBase64)?.length ?? 0)
  );
}

function stateAfter(error: unknown): StreamState {
  if (error instanceof StreamClosedError && error.reason === "no-leader") return "no-leader";
  return error instanceof ApiError && error.status === 401 ? "refused" : "broken";
}

function pause(delayMs: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      clearTimeout(timer);
      signal.removeEventListener("abort", end);
      resolve();
    };
    const timer = setTimeout(end, delayMs);
    signal.addEventListener("abort", end);
  });
}
