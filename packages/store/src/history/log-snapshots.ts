// Selects what a snapshot gets of a change log. These functions only read the log.
//
// At feature level 3, a member's snapshot has the whole log (`freezeLog`). At lower levels, it has the v2 history, to
// which earlier releases added a `SavedLog` at levels 1 and 2.

import type { StoreEvent } from "../event.ts";
import type { EventHistory } from "../event-history.ts";
import type { StoreNode } from "../node.ts";
import { FrozenLog, type SavedEvent } from "./frozen-log.ts";
import type { LogContents } from "./log-contents.ts";
import type { TombstoneSummary } from "./tombstones.ts";

/** What a snapshot has of a log besides the v2 history. It may differ between members, so no comparison hashes it. */
export interface SavedLog {
  /** The tombstones from before the v2 history, or null if the snapshot has none. Any key may then have changed. */
  readonly tombstones: TombstoneSummary | null;
  /** The directories that events of the v2 history have removed, by index. */
  readonly directories: ReadonlyMap<number, { readonly path: string; readonly directory: StoreNode }>;
  /** From feature level 3 on, the whole log that a snapshot had. The other fields are then empty. */
  readonly loaded?: LoadedLog | undefined;
}

/** The whole log of a snapshot, as far as it fits into the limits of the member that has read it. */
export interface LoadedLog {
  readonly history: EventHistory;
  readonly contents: LogContents;
}

/** Returns a view of the whole log. `isLost` selects the events of the v2 history that it has without their values. */
export function freezeLog(
  contents: LogContents,
  recent: EventHistory,
  { isLost, close }: { readonly isLost: (event: StoreEvent) => boolean; readonly close: () => void },
): FrozenLog {
  const { older, startIndex, untimedThrough } = contents;
  const recentEvents = Array.from(recent.from(0), (event): SavedEvent => {
    const content = contents.recentPayloads.get(event)?.content;
    return {
      event,
      removed: content?.kind === "directory" ? content.directory : null,
      isLost: isLost(event),
    };
  });
  const start = {
    firstIndex: Math.min(startIndex, recent.startIndex, older.length > 0 ? older.indexAt(0) : Infinity),
    startIndex,
    untimedThrough,
    tombstones: contents.tombstones.summaryBefore(startIndex),
  };
  return new FrozenLog({ start, timestamps: contents.timestamps.copy(), close }, older, recentEvents);
}

/** Returns the directories that the events of `history` have removed, as far as the log has them. */
export function directoriesIn(contents: LogContents, history: EventHistory): SavedLog["directories"] {
  const directories = [...contents.recentPayloads].flatMap(([{ etcdIndex, node }, { content }]) =>
    content?.kind === "directory" && etcdIndex >= history.startIndex
      ? [[etcdIndex, { path: node.key, directory: content.directory }] as const]
      : [],
  );
  return new Map(directories);
}

/** Returns the index from which a history has every event and only whole groups. */
export function startOf(history: EventHistory): number {
  const [oldest] = history.from(0);
  const isPartial = oldest !== undefined && oldest.groupFrom < oldest.etcdIndex;
  return Math.max(1, history.startIndex, isPartial ? oldest.groupThrough + 1 : 0);
}
