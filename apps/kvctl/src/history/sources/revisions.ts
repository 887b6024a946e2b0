// Joins the records of a history into revisions: one for each write, transaction, ended lease or run of `apply` or
// `import`.
//
// A run's mark follows the changes that it joins, so revisions wait in a buffer before the visitor gets them.

import type { Node } from "@kv/client";
import { CURRENT_RUN } from "@kv/server/internal/history";
import { isMarkKey } from "@kv/server/internal/history";
import type { HistoryRecord, RunMark } from "@kv/server/internal/history";
import type { NodeExtern } from "@kv/store";
import { isWithin, parentOf } from "../../tree/key-path.ts";
import { isRemoval, versionOf } from "../past.ts";
import type { HistoryVisitor, KeyChange, Revision, Version } from "../past.ts";

/** The size of the buffer, which exceeds what a run writes between two marks. A change counts 256 bytes more. */
const BUFFER_BYTES = 32 * 1024 * 1024;
const CHANGE_BYTES = 256;

const CONDITIONAL_ACTIONS = new Set(["create", "compareAndSwap", "compareAndDelete"]);

export type AnyRecord = HistoryRecord<Node | NodeExtern>;

interface Draft {
  index: number;
  undoIndex: number;
  readonly changes: KeyChange[];
  hiddenCount: number;
  isPartial: boolean;
  isShared: boolean;
  runDirectory: string | undefined;
  sizeBytes: number;
  /** Undefined until the next timestamp. */
  unixMs: number | null | undefined;
}

/** A run whose latest mark is at the index `through`. */
interface Run {
  through: number;
  readonly draft: Draft;
}

/** Passes revisions to a visitor, oldest first. Call `end` after the last record. */
export class RevisionBuilder {
  readonly #visitor: HistoryVisitor;
  readonly #namespace: string;
  #drafts: Draft[] = [];
  #sizeBytes = 0;
  #start = 0;
  /** The contents of the latest removal. */
  #contents = new Map<string, Version>();
  /** By directory. The key of an import also has its first index. */
  readonly #runs = new Map<string, Run>();

  /** `namespace` precedes each key of the records. */
  constructor(visitor: HistoryVisitor, namespace: string = "") {
    this.#visitor = visitor;
    this.#namespace = namespace;
  }

  add(record: AnyRecord): void {
    const isMark = "node" in record && !record.node.dir && isMarkKey(record.node.key);
    if (isMark && this.#visitor.omitsMarks === true) return;
    if (record.type === "start") this.#restart(record.index);
    else if (record.type === "time") this.#stamp(record.unixMs);
    else if (record.type === "removed") this.#addRemoved(record.node);
    else if (record.through <= this.#start) return; // the rest of a transaction that has a gap
    else if (record.type === "run") this.#joinRun(record);
    else if (record.type === "import") this.#joinImport(record);
    else if (record.type === "hidden") this.#draftOf(record).hiddenCount++;
    else this.#addChange(record);
  }

  /** Flushes the buffer. Changes after the last timestamp get the time `unixMs`. */
  end(unixMs: number | null = null): void {
    this.#stamp(unixMs);
    this.#flush(this.#drafts.length);
  }

  #restart(index: number): void {
    if (index < this.#start) return;
    if (this.#drafts.at(-1)?.index === index && index > this.#start)
      this.#sizeBytes -= this.#drafts.pop()?.sizeBytes ?? 0;
    this.end();
    this.#runs.clear();
    this.#start = index;
    this.#visitor.onStart(index);
  }

  #stamp(unixMs: number | null): void {
    for (let at = this.#drafts.length - 1; at >= 0 && this.#drafts[at]!.unixMs === undefined; at--)
      this.#drafts[at]!.unixMs = unixMs;
    if (this.#sizeBytes <= 2 * BUFFER_BYTES) return;
    // A draft leaves once the later ones fill the buffer.
    let laterBytes = this.#sizeBytes;
    this.#flush(this.#drafts.findIndex(({ sizeBytes }) => (laterBytes -= sizeBytes) <= BUFFER_BYTES));
  }

  #flush(count: number): void {
    for (const draft of this.#drafts.splice(0, count)) {
      this.#sizeBytes -= draft.sizeBytes;
      if (draft.runDirectory !== undefined)
        for (const [directory, run] of this.#runs) if (run.draft === draft) this.#runs.delete(directory);
      if (draft.changes.length > 0 || this.#visitor.wantsUnnamed === true)
        this.#visitor.onRevision(draft, draft.unixMs ?? null);
    }
  }

  #draftOf({ index, through }: { readonly index: number; readonly through: number }): Draft {
    const last = this.#drafts.at(-1);
    const draft = last?.index === through ? last : newDraft(index - 1, through);
    if (draft !== last) this.#drafts.push(draft);
    this.#grow(draft, CHANGE_BYTES);
    return draft;
  }

  #grow(draft: Draft, sizeBytes: number): void {
    draft.sizeBytes += sizeBytes;
    this.#sizeBytes += sizeBytes;
  }

  #addChange(record: AnyRecord & { readonly type: "change" }): void {
    const { index, action, node, prevNode, lacksContents } = record;
    const draft = this.#draftOf(record);
    draft.isShared ||= record.isShared;
    const key = node.key.slice(this.#namespace.length);
    const before = prevNode === null ? null : versionOf(prevNode);
    const change = { index, action, key, before, after: isRemoval(action) ? null : versionOf(node) };
    this.#grow(draft, (node.value?.length ?? 0) + (prevNode?.value?.length ?? 0));
    if (change.after !== null || before?.value !== null) return void draft.changes.push(change);
    this.#contents = new Map();
    const removal = { createdIndex: node.createdIndex, contents: lacksContents ? null : this.#contents };
    draft.changes.push({ ...change, removal });
  }

  #addRemoved(node: Node | NodeExtern): void {
    const draft = this.#drafts.at(-1);
    if (draft === undefined) return;
    this.#contents.set(node.key.slice(this.#namespace.length), versionOf(node));
    this.#grow(draft, CHANGE_BYTES + (node.value?.length ?? 0));
  }

  #joinImport({ key, through, indexes }: Omit<AnyRecord & { readonly type: "import" }, "type">): void {
    const directory = parentOf(key.slice(this.#namespace.length));
    const [first = 0, ...later] = indexes;
    const name = first === CURRENT_RUN ? directory : first + directory;
    const run = this.#runs.get(name) ?? {
      through,
      draft: { ...newDraft(through, 0), runDirectory: directory, isPartial: first <= this.#start },
    };
    const steps = new Set([through, ...indexes]);
    const oldest = Math.min(through, ...(this.#runs.has(name) ? later : indexes));
    this.#gather(run.draft, oldest, ({ index }) => steps.has(index));
    this.#runs.set(name, run);
  }

  #joinRun({ key, mark, through }: AnyRecord & { readonly type: "run" }): void {
    const directory = parentOf(key.slice(this.#namespace.length));
    const known = mark !== "start" ? this.#runs.get(directory) : undefined;
    const run = known ?? {
      through: mark !== "start" ? this.#start : through - 1,
      draft: { ...newDraft(through, 0), runDirectory: directory, isPartial: mark !== "start" },
    };
    this.#gather(run.draft, run.through + 1, (other) => other.index === through || isSingleStep(other, mark));
    run.through = through;
    this.#runs.set(directory, run);
  }

  /** Moves the selected steps from the index `from` on into their run, and the run to the last one's place. */
  #gather(draft: Draft, from: number, selects: (step: Draft) => boolean): void {
    const isStep = (other: Draft): boolean =>
      other.index >= from &&
      other.runDirectory === undefined &&
      selects(other) &&
      other.changes.every(({ key }) => isWithin(key, draft.runDirectory ?? ""));
    const oldest = Math.min(from, draft.index || from);
    const tail = this.#drafts.splice(this.#drafts.findLastIndex(({ index }) => index < oldest) + 1);
    const others: Draft[] = [];
    for (const other of tail) {
      if (isStep(other)) absorb(draft, other);
      else if (other !== draft) others.push(other);
    }
    if (draft.index > 0)
      others.splice(others.findLastIndex(({ index }) => index < draft.index) + 1, 0, draft);
    for (const other of others) this.#drafts.push(other);
  }
}

/** Reports whether a revision looks like a write that a run sends outside a transaction. */
export function isSingleStep({ changes }: Revision, mark: RunMark): boolean {
  const [change] = changes;
  if (change === undefined || changes.length > 1) return change === undefined && mark === "files";
  const { action, after, removal } = change;
  if (removal !== undefined) return action === "delete" && (removal.contents?.size ?? 0) === 0;
  if (after?.value === null) return action === "create";
  return mark === "files" && CONDITIONAL_ACTIONS.has(action);
}

function newDraft(undoIndex: number, index: number): Draft {
  return {
    index,
    undoIndex,
    changes: [],
    hiddenCount: 0,
    isPartial: false,
    isShared: false,
    runDirectory: undefined,
    sizeBytes: 0,
    unixMs: undefined,
  };
}

function absorb(run: Draft, step: Draft): void {
  if (run.index === 0 || step.undoIndex < run.undoIndex) run.undoIndex = step.undoIndex;
  if (step.index > run.index) [run.index, run.unixMs] = [step.index, step.unixMs];
  run.isShared ||= step.isShared;
  run.hiddenCount += step.hiddenCount;
  run.sizeBytes += step.sizeBytes;
  for (const change of step.changes) run.changes.push(change);
}
