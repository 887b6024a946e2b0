// The quiet span of a range of flat keys. See ../history/quiet-span.ts.

import { compareText } from "@kv/shared/byte-strings";
import type { StoreEvent } from "../event.ts";
import type { ChangeLog } from "../history/change-log.ts";
import { namesOfKeys, namesTouching, type Names } from "../history/names.ts";
import {
  findQuietSpan,
  type Evidence,
  type QuietSpan,
  type Scope,
  type Search,
} from "../history/quiet-span.ts";
import type { ChangedRange } from "../history/range-summary.ts";
import { deletedKeyOf } from "../history/tombstones.ts";
import type { StoreNode } from "../node.ts";
import type { Rules } from "../preconditions.ts";
import { boundsTouchedBy, deletionOf, keyValueOfExtern, walkRemoved, type KeyChange } from "./key-changes.ts";
import { keyValueOf } from "./key-values.ts";
import { keyOfStorePath } from "../key-space/key-mapping.ts";
import { fileOf, overlaps, sliceBudget, spansIn, walkKeys } from "./key-walk.ts";
import type { KeyValue } from "./requests.ts";
import { createRevisionOf, modRevisionOf } from "../key-space/revisions.ts";
import type { Bounds } from "../key-space/bounds.ts";

/** The most puts of an evicted revision that are rebuilt: those of the largest ordinary transaction. */
const REBUILT_PUTS_MAX = 128;

export interface QuietKeys extends QuietSpan {
  /** The changes of the revision `after`, in key order and without previous values, if they could be rebuilt. */
  readonly lastChanges: readonly KeyChange[] | null;
}

/**
 * Returns a span without changes within `bounds`. It includes `since` unless a later change may be evicted.
 *
 * If only the next revision is evicted, its changes are rebuilt. etcd's Go client resumes a watch that has had no event
 * at the revision of its creation, instead of after it, and that revision has often written the watched key.
 */
export function* findQuietKeys(
  rules: Rules,
  log: ChangeLog,
  bounds: Bounds,
  since: number,
): Search<QuietKeys> {
  const limit = since + 1;
  const scope = new KeyScope(rules, log, bounds, limit);
  const { after, through, lastTombstones } = yield* findQuietSpan(rules, log, { scope, limit });
  return {
    after,
    through,
    lastChanges: after === limit && lastTombstones ? scope.rebuild(lastTombstones) : null,
  };
}

/** Reports whether the log may have evicted a delete within `bounds` after the revision `since`. */
export function hasLostDelete(rules: Rules, log: ChangeLog, bounds: Bounds, since: number): boolean {
  if (since < log.tombstones.unknownThrough) return true;
  const file = isOneKey(bounds) ? fileOf(rules, bounds.from) : null;
  if (file !== null && createRevisionOf(file) <= since) return false;
  return log.tombstones.evicted([namesOfKeys(bounds)], since + 1, log.startIndex).length > 0;
}

function isOneKey({ from, to }: Bounds): boolean {
  return to === `${from}\0`;
}

class KeyScope implements Scope {
  readonly names: readonly Names[];
  readonly eventNames: readonly Names[];
  readonly #rules: Rules;
  readonly #log: ChangeLog;
  readonly #bounds: Bounds;
  readonly #isOneKey: boolean;
  readonly #revision: number;
  /** The keys that were written at `#revision`, or null if some are unknown. */
  #puts: Map<string, KeyValue> | null = new Map();

  constructor(rules: Rules, log: ChangeLog, bounds: Bounds, revision: number) {
    this.names = [namesOfKeys(bounds)];
    this.eventNames = namesTouching(bounds);
    this.#rules = rules;
    this.#log = log;
    this.#bounds = bounds;
    this.#isOneKey = isOneKey(bounds);
    this.#revision = revision;
  }

  *visitTree(evidence: Evidence): Search<void> {
    const { from: first, to } = this.#bounds;
    const file = (key: string, node: StoreNode): true => this.#visitFile(evidence, key, node);
    const only = this.#isOneKey ? fileOf(this.#rules, first) : null;
    if (only !== null) file(first, only);
    for (let from = this.#isOneKey ? null : first; from !== null;) {
      const budget = sliceBudget();
      const { left } = budget;
      from = walkKeys(spansIn(this.#rules, { from, to }), budget, { file });
      yield left - budget.left;
    }
  }

  isTouchedBy(event: StoreEvent): boolean {
    return boundsTouchedBy(event).some((bounds) => overlaps(bounds, this.#bounds));
  }

  *visitEvent(evidence: Evidence, event: StoreEvent, removed: StoreNode | null): Search<void> {
    const { node, prevNode } = event;
    if (removed !== null) {
      const file = (key: string, one: StoreNode): true => {
        evidence.endBefore(event.groupFrom);
        return this.#visitFile(evidence, key, one);
      };
      yield* walkRemoved(removed, node.key, this.#bounds, file);
      return;
    }
    evidence.endBefore(event.groupFrom);
    if (prevNode === null || !this.#visitWrite(evidence, prevNode.modRevision ?? prevNode.modifiedIndex))
      return;
    if (this.#log.isLost(event)) this.#puts = null;
    else this.#addPut(keyValueOfExtern(keyOfStorePath(node.key) ?? "", prevNode));
  }

  /** Returns the changes of the revision, given its tombstones. Null means that they are not known exactly. */
  rebuild(tombstones: readonly ChangedRange[]): KeyChange[] | null {
    if (this.#puts === null || this.#revision <= this.#log.tombstones.unversionedThrough) return null;
    const changes = Array.from(this.#puts.values(), (kv): KeyChange => ({
      isDelete: false,
      kv,
      prevKv: null,
    }));
    for (const key of new Set(tombstones.map(deletedKeyOf))) {
      if (key === null || this.#puts.has(key)) return null;
      changes.push(deletionOf(key, this.#revision, null));
    }
    return changes.toSorted((a, b) => compareText(a.kv.key, b.kv.key));
  }

  #visitFile(evidence: Evidence, key: string, file: StoreNode): true {
    if (this.#visitWrite(evidence, modRevisionOf(file))) this.#addPut(keyValueOf(key, file));
    return true;
  }

  /** Returns whether the write is to be rebuilt. */
  #visitWrite(evidence: Evidence, revision: number): boolean {
    evidence.changedAt(revision);
    if (this.#isOneKey) evidence.existedAt(revision);
    return revision === this.#revision;
  }

  #addPut(kv: KeyValue): void {
    if (this.#puts !== null && this.#puts.set(kv.key, kv).size > REBUILT_PUTS_MAX) this.#puts = null;
  }
}
