// Queues append requests for the disk. Requests that arrive during a save form the next batch (group commit).
// Hot path.

import { ENTRY_BYTES, payloadSizeBytes } from "../entry-size.ts";
import { NO_ENTRIES, type Message } from "../message.ts";
import { pushed } from "../push.ts";
import type { AppendRequest, Ready } from "../ready.ts";
import type { Entry, HardState } from "../types.ts";
import type { SaveBatch } from "./interfaces.ts";

/** The memory of a request and its responses, without its entries. */
const REQUEST_BYTES = 640;

/** A queue of this length is behind a stalled disk. Each heartbeat adds a request without entries, so those are merged. */
const MERGING_LENGTH = 1_024;

/** A batch to save, and the messages to deliver in order once it is durable. */
export interface AppendBatch {
  readonly save: SaveBatch;
  /** False if there is nothing to write and the responses only waited for earlier saves. */
  readonly isWritten: boolean;
  readonly responses: readonly Message[];
}

interface Append {
  readonly request: AppendRequest;
  readonly mustSync: boolean;
}

/** Append requests in Ready order. */
export class AppendQueue {
  #appends: Append[] = [];
  #queuedBytes = 0;
  #takenBytes = 0;

  /** The estimated memory of the queued requests, and of the batch that is being saved. */
  get unsavedBytes(): number {
    return this.#queuedBytes + this.#takenBytes;
  }

  get isEmpty(): boolean {
    return this.#appends.length === 0;
  }

  /** Whether the queue holds exactly one request with one entry. */
  get hasSingleEntry(): boolean {
    return this.#appends.length === 1 && this.#appends[0]!.request.entries.length === 1;
  }

  add({ appendRequest: request, mustSync }: Ready): void {
    if (request === null) return;
    const appends = this.#appends;
    if (appends.length >= MERGING_LENGTH && hasNoLog(request) && hasNoLog(appends.at(-1)!.request)) {
      appends.push(merged(appends.pop()!, { request, mustSync }));
      return;
    }
    this.#appends = pushed(appends, { request, mustSync });
    this.#queuedBytes += memoryOf(request);
  }

  /** Call it when the batch from `take` is durable or needs no write. */
  saved(): void {
    this.#takenBytes = 0;
  }

  /** Takes the next batch. A snapshot starts a new batch. `isQuiet` means that nothing else needs the event loop. */
  take(isQuiet: boolean): AppendBatch {
    const appends = this.#appends;
    const count = this.#batchCount();
    this.#appends = count === appends.length ? [] : appends.splice(count);
    const restBytes = this.#appends.reduce((sum, { request }) => sum + memoryOf(request), 0);
    this.#takenBytes = this.#queuedBytes - restBytes;
    this.#queuedBytes = restBytes;
    let hardState: HardState | null = null;
    const snapshot = appends[0]?.request.snapshot ?? null;
    let mustSync = snapshot !== null; // a snapshot is acknowledged like entries
    for (const append of appends) {
      hardState = append.request.hardState ?? hardState;
      mustSync ||= append.mustSync;
    }
    const entries = joinEntries(appends);
    const mayBlock = isQuiet && entries.length === 1;
    return {
      save: { hardState, entries, snapshot, mustSync, mayBlock },
      isWritten: hardState !== null || entries.length > 0 || snapshot !== null,
      responses: joinResponses(appends),
    };
  }

  #batchCount(): number {
    for (let i = 1; i < this.#appends.length; i++) if (this.#appends[i]!.request.snapshot !== null) return i;
    return this.#appends.length;
  }
}

function memoryOf({ entries }: AppendRequest): number {
  return REQUEST_BYTES + ENTRY_BYTES * entries.length + payloadSizeBytes(entries);
}

function hasNoLog({ entries, snapshot }: AppendRequest): boolean {
  return entries.length === 0 && snapshot === null;
}

// Keeps the latest response of each type to each node. Raft treats the others as lost messages.
function merged(earlier: Append, later: Append): Append {
  const { hardState, responses } = later.request;
  const kept = earlier.request.responses.filter(
    ({ type, to }) => !responses.some((response) => response.type === type && response.to === to),
  );
  return {
    request: {
      ...later.request,
      hardState: hardState ?? earlier.request.hardState,
      responses: [...kept, ...responses],
    },
    mustSync: earlier.mustSync || later.mustSync,
  };
}

// Concatenates the entries. A later request overwrites earlier ones from its first index on. Thousands of
// requests can queue up during a slow write, so this avoids copying the result for each request.
function joinEntries(appends: readonly Append[]): readonly Entry[] {
  if (appends.length === 1) return appends[0]!.request.entries;
  const parts = appends.map(({ request }) => request.entries).filter(({ length }) => length > 0);
  if (parts.length < 2) return parts[0] ?? NO_ENTRIES;
  const joined: Entry[] = [];
  for (const entries of parts) {
    const keptCount = joined.length === 0 ? 0 : entries[0]!.index - joined[0]!.index;
    if (keptCount < joined.length) joined.length = Math.max(0, keptCount);
    for (let i = 0; i < entries.length; i++) joined.push(entries[i]!);
  }
  return joined;
}

function joinResponses(appends: readonly Append[]): readonly Message[] {
  return appends.length === 1
    ? appends[0]!.request.responses
    : appends.flatMap(({ request }) => request.responses);
}
