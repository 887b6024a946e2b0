// Queues append requests for the disk. Requests that arrive during a save form the next batch (group commit).
// Hot path.

import { NO_ENTRIES, type Message } from "../message.ts";
import { pushed } from "../push.ts";
import type { AppendRequest, Ready } from "../ready.ts";
import type { Entry, HardState } from "../types.ts";
import type { SaveBatch } from "./interfaces.ts";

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

  get isEmpty(): boolean {
    return this.#appends.length === 0;
  }

  /** Whether the queue holds exactly one request with one entry. */
  get hasSingleEntry(): boolean {
    return this.#appends.length === 1 && this.#appends[0]!.request.entries.length === 1;
  }

  add({ appendRequest: request, mustSync }: Ready): void {
    if (request !== null) this.#appends = pushed(this.#appends, { request, mustSync });
  }

  /** Takes the next batch. A snapshot starts a new batch. `isQuiet` means this iteration has sent nothing. */
  take(isQuiet: boolean): AppendBatch {
    const appends = this.#appends;
    const count = this.#batchCount();
    this.#appends = count === appends.length ? [] : appends.splice(count);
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
      save: { hardState, entries, snapshot, mustSync, mayBlock, isLone: mayBlock },
      isWritten: hardState !== null || entries.length > 0 || snapshot !== null,
      responses: joinResponses(appends),
    };
  }

  #batchCount(): number {
    for (let i = 1; i < this.#appends.length; i++) if (this.#appends[i]!.request.snapshot !== null) return i;
    return this.#appends.length;
  }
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
