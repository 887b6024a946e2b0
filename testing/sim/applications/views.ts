// A Cache, a live directory and a live key follow a directory that only transactions change. Each transaction writes
// a new version number to all keys, and the number determines which keys exist, so a view's contents show whether
// the store ever had that state.

import { z } from "zod";
import { tolerateOutage, type Application, type Fleet } from "./fleet.ts";
import { Cache, TypedDirectory, TypedKey, type ViewStatus } from "./library.ts";

/** A stalled member closes its streams in 10 s, and the client leaves a silent stream after 15 s. */
export const SILENT_LIMIT_MS = 25_000;

const DIRECTORY = "/config";
/** The key that every version has. Version 0 is the empty directory. */
const FIRST_KEY = `${DIRECTORY}/a`;
const KEYS = [FIRST_KEY, `${DIRECTORY}/b`, `${DIRECTORY}/c`, `${DIRECTORY}/d/e`];

function keysOf(version: number): string[] {
  return version === 0 ? [] : KEYS.slice(0, 2 + (version % 3));
}

/** The writer and the views. */
export class Views {
  readonly #fleet: Fleet;
  readonly #views: View[];

  constructor(fleet: Fleet) {
    this.#fleet = fleet;
    this.#views = [
      new View(fleet, "cache", openCache),
      new View(fleet, "live-directory", openDirectory),
      new View(fleet, "live-key", openKey),
    ];
    const random = fleet.world.random("buffering");
    if (random.chance(0.25)) {
      const view = new View(fleet, "buffered-cache", openCache);
      view.application.buffers = random.pick(["body", "headers"] as const);
      this.#views.push(view);
    }
    void this.#write(fleet.start("writer"));
  }

  /** The names of the views that are disconnected or differ from the store. */
  get unsettled(): string[] {
    return this.#views.filter((view) => !view.isSettled).map(({ application }) => application.name);
  }

  sample(): void {
    for (const view of this.#views) view.sample();
  }

  async #write({ client, random, sleep }: Application): Promise<void> {
    for (let version = 1; !this.#fleet.isDraining; version++) {
      // The check stops a delayed transaction from overwriting a later version.
      const value = this.#fleet.committed(FIRST_KEY);
      const txn = client.txn().check({ key: FIRST_KEY, ...(value === null ? { exists: false } : { value }) });
      const keys = keysOf(version);
      if (random.chance(0.3)) txn.delete(DIRECTORY, { recursive: true });
      else for (const key of KEYS.slice(keys.length)) txn.delete(key);
      for (const key of keys) txn.set(key, `${version}`);
      await txn.commit({ timeoutMs: 1_000 }).catch(tolerateOutage);
      await sleep(random.below(random.pick([10, 2_000])));
    }
  }
}

/** Opens a view, and returns a function that checks its current contents. */
type Open = (view: View) => Promise<() => void>;

/** Checks what one view shows and reports. */
class View {
  readonly application: Application;
  readonly #fleet: Fleet;
  #inspect = (): void => {};
  #version = 0;
  #status: ViewStatus["type"] | null = null;
  /** Whether the view has reported a gap since it last changed. */
  #hasGap = false;
  /** The last time at which the view was current, changed or admitted that it may be stale. */
  #honestAtMs = 0;
  /** The generation of the cluster that last sent this view an event on a stream. */
  #streamedIn = -1;

  constructor(fleet: Fleet, name: string, open: Open) {
    this.#fleet = fleet;
    const application = (this.application = fleet.start(name));
    application.onChunk = (path) => {
      if (path.startsWith("/kv/watch")) this.#streamedIn = fleet.cluster.generation;
    };
    application.onRequest = (path) => {
      if (path.includes("wait=true") && this.#streamedIn >= 0)
        this.#violate("view-downgraded", "sends a long poll after it has used a stream");
    };
    application.process.after(application.random.below(4_000), () => {
      void open(this).then((inspect) => (this.#inspect = inspect));
    });
  }

  get isSettled(): boolean {
    return this.#status === "connected" && this.#isCurrent;
  }

  get #isCurrent(): boolean {
    return this.#version === Number(this.#fleet.committed(FIRST_KEY));
  }

  readonly onStatus = ({ type }: ViewStatus): void => {
    const { world } = this.#fleet;
    world.record(`${this.application.name} reports ${type}`);
    this.#status = type;
    this.#honestAtMs = world.nowMs;
    if (type === "gap") this.#hasGap = true;
    if (type === "disconnected") world.count("viewDisconnected");
  };

  readonly onError = (error: unknown): void => this.#violate("exception", `reports ${String(error)}`);

  readonly onFiles = (files: ReadonlyMap<string, number>): void => {
    const version = files.get(FIRST_KEY) ?? 0;
    const keys = keysOf(version);
    if (files.size !== keys.length || keys.some((key) => files.get(key) !== version))
      this.#violate("view-atomicity", `shows ${JSON.stringify([...files])}`);
    this.onVersion(version);
  };

  readonly onVersion = (version: number): void => {
    if (version === this.#version) return;
    const { world, cluster } = this.#fleet;
    world.record(`${this.application.name} shows version ${version}`);
    world.count(version > this.#version ? "viewAdvanced" : "viewRolledBack");
    if (version < this.#version && !(this.#hasGap && cluster.generation > 0))
      this.#violate("view-order", `went from version ${this.#version} to ${version}`);
    this.#version = version;
    this.#hasGap = false;
    this.#honestAtMs = world.nowMs;
  };

  sample(): void {
    const { nowMs } = this.#fleet.world;
    this.#inspect();
    if (this.#isCurrent || this.#status === "disconnected" || this.#status === "gap")
      this.#honestAtMs = nowMs;
    if (nowMs - Math.max(this.#honestAtMs, this.application.process.pausedUntilMs) > SILENT_LIMIT_MS)
      this.#violate("silent-staleness", `has been stale since ${this.#honestAtMs} ms without a report`);
  }

  #violate(invariant: string, text: string): void {
    this.#fleet.world.violate(invariant, `${this.application.name} ${text}`);
  }
}

async function openCache({ application, onStatus, onError, onFiles }: View): ReturnType<Open> {
  const cache = await Cache.open(application.client, DIRECTORY, { onStatus });
  const inspect = (): void => {
    if (cache.stopped.aborted) onError(cache.stopped.reason);
    onFiles(new Map([...cache.files].map(([key, { value }]) => [key, Number(value)])));
  };
  cache.onChange(inspect);
  return inspect;
}

async function openDirectory({ application, onStatus, onError, onFiles }: View): ReturnType<Open> {
  const directory = new TypedDirectory(application.client, DIRECTORY, z.int());
  const live = await directory.live({ onStatus, onError, onChange: onFiles });
  return () => onFiles(live.value);
}

async function openKey({ application, onStatus, onError, onVersion }: View): ReturnType<Open> {
  const key = new TypedKey(application.client, FIRST_KEY, z.int().default(0));
  const live = await key.live({ onStatus, onError, onChange: onVersion });
  return () => onVersion(live.value);
}
