// The change stream shared by all tabs. It runs in a SharedWorker, or in the tab if that is unavailable.

import { KvError } from "@kv/client";
import { authorize, client, Code, isCode, requestJson } from "../session/api.ts";
import type { Me } from "../session/me.ts";
import { eventOf } from "../session/wire.ts";
import type { FromStream, Listener, StreamState, ToStream } from "./messages.ts";
import { watchedDirectories } from "./patterns.ts";

/** The pause before a new watch, after an error from which the client does not reconnect by itself. */
const RETRY_MS = 1_000;

/** Watches for changes while at least one tab is listening. */
export class ChangeStream {
  readonly #listeners = new Set<Listener>();
  /** What a tab that joins now is told to expect. Null while the stream cannot continue without a new start. */
  #start: Extract<FromStream, { type: "start" }> | null = null;
  #state: StreamState = "connecting";
  #header: string | null = null;
  #hasLoggedIn = false;
  #run: AbortController | null = null;

  /** Handles a message from a tab. */
  receive(listener: Listener, message: ToStream): void {
    if (message.type === "join") this.#join(listener);
    else if (message.type === "leave") this.#leave(listener);
    else if (message.type === "restart") this.#restart();
    else if (message.type === "login" || !this.#hasLoggedIn) this.#login(message.authorization);
  }

  #join(listener: Listener): void {
    this.#listeners.add(listener);
    listener.post({ type: "login", authorization: this.#header });
    if (this.#run === null) return this.#restart();
    listener.post({ type: "state", state: this.#state });
    if (this.#start !== null) listener.post(this.#start);
  }

  #leave(listener: Listener): void {
    this.#listeners.delete(listener);
    if (this.#listeners.size === 0) this.#restart();
  }

  #login(header: string | null): void {
    this.#hasLoggedIn = true;
    if (header === this.#header && this.#state !== "refused") return;
    this.#header = header;
    authorize(header);
    this.#post({ type: "login", authorization: header });
    this.#restart();
  }

  /** Cancels the watch, and starts another if a tab is listening. */
  #restart(): void {
    this.#run?.abort();
    this.#run = this.#listeners.size === 0 ? null : new AbortController();
    this.#become("connecting");
    if (this.#run !== null) void this.#follow(this.#run.signal);
  }

  async #follow(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      try {
        await this.#watch(signal);
      } catch (error) {
        if (signal.aborted) return;
        if (!(error instanceof KvError)) throw error;
        this.#become(isCode(error, Code.Unauthorized) ? "refused" : "broken");
      }
      await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
    }
  }

  /** Forwards the changes of the readable directories. Returns if there are none. */
  async #watch(signal: AbortSignal): Promise<void> {
    const { read, index } = await requestJson<Me>("/ui/api/me", { signal });
    signal.throwIfAborted();
    const directories = watchedDirectories(read);
    if (directories.length === 0) return this.#become("refused");
    let start = { type: "start", index, directories } as const;
    this.#post((this.#start = start));
    const items = client().feed("/", {
      consumer: "changes",
      keys: directories.map((directory) => `${directory}/`),
      recursive: true,
      from: index + 1,
      seen: true,
      signal,
      onDisconnect: (reason) => this.#become(reason === "no-leader" ? reason : "broken"),
    });
    for await (const item of items) {
      signal.throwIfAborted();
      if (item.type !== "changes" && item.type !== "progress" && item.type !== "gap") continue;
      start = { ...start, index: item.type === "gap" ? item.through : item.index };
      if (item.type === "gap" || this.#start === null) this.#post(start);
      else if (item.type === "changes") this.#post({ type: "events", events: item.events.map(eventOf) });
      this.#start = start;
      if (item.type === "progress" || this.#state !== "live") this.#become("live");
    }
  }

  #become(state: StreamState): void {
    this.#state = state;
    if (state !== "live") this.#start = null;
    this.#post({ type: "state", state });
  }

  #post(message: FromStream): void {
    for (const listener of this.#listeners) listener.post(message);
  }
}
