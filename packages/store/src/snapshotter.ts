// Selects what each kind of snapshot contains at the store's feature level, and installs a snapshot that has been read.

import { RAW_VALUES_LEVEL } from "./binary-value.ts";
import { EventHistory } from "./event-history.ts";
import { DURABLE_LOG_LEVEL } from "./history/frozen-log.ts";
import type { Journal } from "./journal.ts";
import type { Rules } from "./preconditions.ts";
import { SESSIONS_LEVEL, SessionTable } from "./sessions/session-table.ts";
import type { SnapshotState } from "./snapshot-reader.ts";
import { FrozenStore, type FrozenParts } from "./snapshot-writer.ts";
import type { Tree } from "./tree.ts";

/** Implements the snapshot methods of `Store`, which documents them. */
export class Snapshotter {
  featureLevel = 0;
  readonly sessions: SessionTable = new SessionTable();
  readonly #rules: Rules;
  readonly #journal: Journal;
  /** The snapshot format version, stored as `CurrentVersion`. */
  #version = 2;

  constructor(rules: Rules, journal: Journal) {
    this.#rules = rules;
    this.#journal = journal;
  }

  freezeAt(skipTo: number | undefined, allowsRawValues: boolean): FrozenStore {
    const history = skipTo === undefined ? this.#journal.history : EventHistory.after(skipTo);
    const index = skipTo ?? this.#journal.reachedIndex();
    return this.freeze(history, {
      index,
      allowsRawValues,
      sessions: skipTo === undefined ? undefined : this.sessions.saveEnded(skipTo),
    });
  }

  freezeWithLog(historyBytes: number): FrozenStore {
    const { changes, history } = this.#journal;
    if (!changes.isDurable) return this.freeze(history, {});
    const newest = history.newest(changes.savedHistoryBytes(historyBytes));
    return this.freeze(newest, { wholeLog: changes.freeze(newest.startIndex) });
  }

  freeze(history: EventHistory, parts: Partial<FrozenParts>): FrozenStore {
    return new FrozenStore(this.#rules.tree, {
      index: this.#journal.reachedIndex(),
      version: this.#version,
      featureLevel: this.featureLevel,
      history: history.state(),
      liveStartIndex: () => this.#journal.history.startIndex,
      stats: { ...this.#rules.stats },
      allowsRawValues: true,
      ...parts,
      sessions: this.featureLevel >= SESSIONS_LEVEL ? (parts.sessions ?? this.sessions.save()) : undefined,
    });
  }

  restore(state: SnapshotState): void {
    this.#rules.stats = state.stats;
    this.#version = state.version;
    this.featureLevel = state.featureLevel;
    this.applyLevel(state.tree);
    this.sessions.load(state.sessions);
    this.#journal.replace(state.tree, new EventHistory(state.history), state.index, state.log);
  }

  /** Configures a tree and the change log for `featureLevel`. */
  applyLevel(tree: Tree): void {
    const isRaw = this.featureLevel >= RAW_VALUES_LEVEL;
    tree.keepRawValues(isRaw);
    this.#journal.changes.configure({
      countsOneValue: isRaw,
      isDurable: this.featureLevel >= DURABLE_LOG_LEVEL,
    });
  }
}
