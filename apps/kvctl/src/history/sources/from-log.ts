// Reads history from one member's change log, over `GET /kv/history`. A past state is the current one with each later
// change undone.

import { constants } from "node:buffer";
import type { Node } from "@kv/client";
import { keyPath, nodeOf, readLines } from "@kv/client/internal";
import type { WireNode } from "@kv/client/internal";
import { isMarkKey } from "@kv/server/internal/history";
import type { HistoryRecord } from "@kv/server/internal/history";
import { bytesToText } from "@kv/store";
import type { Session } from "../../connection/session.ts";
import { failure } from "../../errors/kvctl-error.ts";
import { onOneLine } from "../../io/escape.ts";
import { isHidden, isWithin } from "../../tree/key-path.ts";
import { TimeSearch } from "./clock.ts";
import { formatTime } from "../moment.ts";
import type { Moment } from "../moment.ts";
import { checkNotInside, inExportOrder, OutOfReach, versionOf, wasExpiring } from "../past.ts";
import type { HistoryVisitor, PastState } from "../past.ts";
import type { Present, Root } from "../present.ts";
import { RevisionBuilder } from "./revisions.ts";

type LogRecord = HistoryRecord<Node>;

/** The fields of all kinds of line. */
interface Line extends Pick<WireNode, "key" | "keyBase64"> {
  readonly type?: LogRecord["type"] | "end";
  readonly index: number;
  readonly startIndex: number;
  readonly hidden: boolean;
  readonly writable?: readonly string[];
  readonly indexes: readonly number[];
  readonly through: number;
  readonly time: string | null;
  readonly action: Extract<LogRecord, { type: "change" }>["action"];
  readonly node: WireNode;
  readonly prevNode?: WireNode;
  readonly lacksContents?: boolean;
  readonly isShared?: boolean;
  readonly mark: Extract<LogRecord, { type: "run" }>["mark"];
}

/** The change log of one member, for one subtree. */
export interface MemberLog {
  readonly session: Session;
  readonly endpoint: string;
  readonly root: Root;
  /** Whether to read the root's descendants from the start. A permission for one key does not allow it. */
  readonly isRecursive: boolean;
  readonly isFiltered: boolean;
  readonly onlyCompares: boolean;
}

interface Records {
  readonly records: readonly LogRecord[];
  /** The store index after the last record. */
  readonly index: number;
  /** The member's clock, or null if the log has no times. */
  readonly nowMs: number | null;
}

/** Returns the index after which the member's log is complete, whether it names hidden keys, and the member's clock. */
export async function readHead(
  log: MemberLog,
): Promise<Pick<Line, "startIndex" | "hidden" | "writable" | "time">> {
  const lines: Line[] = [];
  for await (const chunk of linesOf(log, Number.MAX_SAFE_INTEGER)) lines.push(...chunk);
  if (typeof lines[0]?.startIndex !== "number") throw incomplete(log);
  return { ...lines[0], time: lines.at(-1)?.time ?? null };
}

/** Visits the revisions that the member remembers. */
export async function historyFromLog(log: MemberLog, visitor: HistoryVisitor): Promise<void> {
  const builder = new RevisionBuilder(visitor);
  const { records, nowMs } = await readRecords(log, 1, builder);
  for (const record of records) builder.add(record);
  builder.end(nowMs);
}

/**
 * Returns the state at a moment. `present` holds the subtree's nodes, and must have been read before the call.
 *
 * @throws {OutOfReach} if the log does not determine the state
 */
export async function stateFromLog(log: MemberLog, present: Present, moment: Moment): Promise<PastState> {
  const root = log.root.key;
  const read = await readRecords(log, "index" in moment ? moment.index + 1 : 1);
  const index = "index" in moment ? moment.index : indexAt(read, moment.unixMs);
  const nodes = new Map(present.nodes);
  const unknown: (LogRecord & { readonly type: "change" })[] = [];
  /** Going backwards, a removal's contents come before the removal itself. */
  const contents: Node[] = [];
  for (const record of read.records.toReversed()) {
    if (record.type === "start" && record.index > index)
      throw new OutOfReach(`the change log of ${onOneLine(root || "/")} starts at index ${record.index}`);
    if (record.type === "removed") contents.push(record.node);
    if (record.type !== "change") continue;
    const { node, prevNode } = record;
    const removed = contents.splice(0);
    checkNotInside({ index: record.through, undoIndex: record.index - 1 }, index);
    if (record.index <= index) continue;
    if (prevNode === null) nodes.delete(node.key);
    else for (const restored of [prevNode, ...removed]) nodes.set(restored.key, restored);
    if (node.createdIndex > index || prevNode?.dir !== true) continue;
    if (record.lacksContents) unknown.push(record);
  }
  // Only root learns which hidden key a change has written.
  const hasUnnamedChange = read.records.some((record) => record.type === "hidden" && record.index > index);
  const hasHidden = present.hasHidden && !hasUnnamedChange;
  const isOmitted = (key: string, { dir }: Node): boolean =>
    hasHidden ? !dir && isMarkKey(key) : isHidden(key);
  // The creation of a parent directory has no event.
  const existing = [...nodes].filter(
    ([key, node]) => isWithin(key, root) && !(node.dir && node.createdIndex > index),
  );
  const past = inExportOrder(
    existing
      .filter(([key, node]) => !isOmitted(key.slice(root.length), node))
      .map(([key, node]) => [key.slice(root.length), versionOf(node)] as const),
  );
  for (const { node, index: removedAt } of unknown)
    if (!wasExpiring(past, node.key.slice(root.length)))
      throw new OutOfReach(
        `the change log lacks the contents of ${onOneLine(node.key)}, which was deleted at index ${removedAt}`,
      );
  return { index, clusterId: null, nodes: past, hasHidden };
}

/** @throws {OutOfReach} if the timestamps do not determine the state at that time */
function indexAt({ records, index, nowMs }: Records, unixMs: number): number {
  const search = new TimeSearch(unixMs);
  // The member omits timestamps between two changes of the subtree. Those that it sends there share a position.
  let position: number | null = null;
  for (const record of records) {
    if (record.type === "change" || record.type === "start") position = null;
    if (record.type === "time" && record.unixMs !== null)
      search.add({ position: (position ??= record.index), unixMs: record.unixMs });
  }
  const { from, to } = search;
  if (nowMs === null) throw new OutOfReach("the change log has no times");
  if (from === null) throw new OutOfReach(`the change log does not reach back to ${formatTime(unixMs)}`);
  if (to === null && unixMs > nowMs)
    throw failure(`${formatTime(unixMs)} is in the future; the cluster's time is ${formatTime(nowMs)}`);
  if (to !== null && search.isExact) return from.position;
  const through = to?.position ?? index;
  for (const record of records)
    if (
      (record.type === "change" || record.type === "start") &&
      record.index > from.position &&
      record.index <= through
    )
      throw new OutOfReach(
        `the history does not show whether the change at index ${record.index} preceded that time`,
      );
  return from.position;
}

/**
 * Reads the records from an index on. If the root turns out to have been a directory, it includes the descendants. A
 * recursive read never starts over, so it passes its records to `builder` instead of keeping them.
 */
async function readRecords(log: MemberLog, from: number, builder?: RevisionBuilder): Promise<Records> {
  const records: LogRecord[] = [];
  let index = 0;
  let end: Line | undefined;
  for await (const lines of linesOf(log, from))
    for (const line of lines) {
      const record = recordOf(line, log.onlyCompares);
      if (line.type === undefined) index = line.index;
      if (line.type === "end") end = line;
      if (record === null) continue;
      if (!log.isRecursive && showsDirectory(record, log.root.key))
        return readRecords({ ...log, isRecursive: true }, from, builder);
      if (builder !== undefined && log.isRecursive) builder.add(record);
      else records.push(record);
    }
  if (end === undefined) throw incomplete(log);
  return { records, index, nowMs: end.time === null ? null : Date.parse(end.time) };
}

function showsDirectory(record: LogRecord, root: string): boolean {
  if (record.type === "removed") return record.node.dir;
  if (record.type !== "change") return false;
  return record.node.key === root && (record.node.dir || record.prevNode?.dir === true);
}

async function* linesOf(log: MemberLog, from: number): AsyncGenerator<Line[], void, void> {
  const { session, endpoint, root, isRecursive } = log;
  const path = `/kv/history${keyPath(root.key || "/")}?recursive=${isRecursive}&hidden=true&from=${from}`;
  const chunks = session.client.download(log.isFiltered ? `${path}&readable=true` : path, {
    endpoint,
    signal: session.signal,
  });
  for await (const lines of readLines(chunks, constants.MAX_STRING_LENGTH))
    yield lines.map((line): Line => {
      try {
        return JSON.parse(line);
      } catch (cause) {
        throw new OutOfReach(`${endpoint} did not send a history`, "", cause);
      }
    });
}

/** Returns null for the first and the last line, and for kinds of line that a later release adds. */
function recordOf(line: Line, onlyCompares: boolean): LogRecord | null {
  const { type, index, through } = line;
  if (type === "start") return { type, index };
  if (type === "hidden") return { type, index, through };
  if (type === "time") return { type, index, unixMs: line.time === null ? null : Date.parse(line.time) };
  if (type === "removed") return { type, node: decode(line.node, onlyCompares) };
  if (type === "run" || type === "import") {
    const { key } = decode({ ...line, dir: false, createdIndex: 0, modifiedIndex: 0 });
    return type === "run"
      ? { type, through, key, mark: line.mark }
      : { type, through, key, indexes: line.indexes };
  }
  if (type !== "change") return null;
  const { action, lacksContents = false, isShared = false } = line;
  const prevNode = line.prevNode === undefined ? null : decode(line.prevNode, onlyCompares);
  return {
    type,
    index,
    through,
    action,
    node: decode(line.node, onlyCompares),
    prevNode,
    lacksContents,
    isShared,
  };
}

/** Decodes a binary value itself, because the client's portable decoder is too slow for a whole change log. */
function decode(wire: WireNode, onlyCompares = false): Node {
  const { key, keyBase64, valueBase64, ttl, expiration, lease, createdIndex, modifiedIndex } = wire;
  let { value } = wire;
  // No text has an unpaired surrogate, so none equals the marked base64.
  if (valueBase64 !== undefined)
    value = onlyCompares ? `\ud800${valueBase64}` : bytesToText(Buffer.from(valueBase64, "base64"));
  return nodeOf(
    { key, keyBase64, value, dir: wire.dir ?? false, ttl, expiration, lease, createdIndex, modifiedIndex },
    "",
  );
}

function incomplete({ endpoint }: MemberLog): Error {
  return new OutOfReach(`${endpoint} sent an incomplete history`);
}
