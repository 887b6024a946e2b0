// `data inspect --log` lists each WAL entry with its position and a summary, without values.

import { summarize } from "@kv/server/stored";
import { summarizeRequest, type TxnSummary } from "@kv/server/internal/stored";
import type { Entry } from "@kv/raft";
import { nodeFileSystem, readAfterCorruption, scanLog } from "@kv/wal";
import type { FramePosition, SnapshotPosition } from "@kv/wal";
import { readSnapshots } from "@kv/wal/snap";
import type { Call } from "../cli/command.ts";
import { ExitCode } from "../errors/exit-codes.ts";
import { lineOf } from "./entry-text.ts";
import { LineBuffer } from "./line-buffer.ts";
import { findMember } from "./locate.ts";
import type { MemberPaths } from "./locate.ts";

/** One line of `-o json` output. Fields may be added but never renamed. */
interface ListedEntry extends Partial<TxnSummary> {
  readonly index: number;
  readonly term: number;
  readonly segment: string;
  readonly offset: number;
  /** Whether the entry follows a corrupt record, so that no server would read it. */
  readonly isLost: boolean;
  readonly kind: "empty" | "request" | "membership" | "v3";
  /** For requests: `PUT`, `POST`, `DELETE`, `QGET`, `SYNC`, or `TXN` and `V3`, which have `operations` instead. */
  readonly method?: string;
  readonly path?: string;
  readonly valueBytes?: number;
  readonly expiration?: string | null;
  readonly change?: string;
  readonly memberId?: string;
}

export async function listLog({ words, flags, globals, printer }: Call): Promise<ExitCode> {
  const [directory = ""] = words;
  const place = await findMember(directory, flags.text("wal-dir") ?? "");
  const { wal } = place;
  const lines = new LineBuffer(printer);
  const print = (entry: Entry, at: FramePosition, isLost: boolean): void => {
    if (globals.output === "json") lines.add(JSON.stringify(listed(entry, at, isLost)));
    else lines.add(lineOf(entry, at, isLost ? "LOST " : ""));
  };
  const visitor = { onEntry: (entry: Entry, at: FramePosition) => print(entry, at, false) };
  const from = await startOf(place);
  const { error, oldError } = await scanLog(wal, { at: from, fileSystem: nodeFileSystem, visitor });
  lines.end();
  if (oldError !== null) printer.note(`Warning:  ${oldError.message}; that segment is no longer needed`);
  if (error === null) return ExitCode.Success;
  printer.note(`Error:  ${error.message}`);
  if (error.at !== null) {
    for await (const { entry, at } of readAfterCorruption(wal, error.at, nodeFileSystem))
      print(entry, at, true);
  }
  lines.end();
  return ExitCode.Unhealthy;
}

/** Returns the position of the newest valid snapshot, where a server starts reading the WAL. */
async function startOf({ snap }: MemberPaths): Promise<SnapshotPosition> {
  for await (const { snapshot } of readSnapshots(snap, nodeFileSystem))
    if (snapshot !== null) return snapshot.meta;
  return { index: 0, term: 0 };
}

function listed(entry: Entry, at: FramePosition, isLost: boolean): ListedEntry {
  const { index, term } = entry;
  const common = { index, term, segment: at.segment, offset: at.offset, isLost };
  const request = summarizeRequest(entry);
  if (request !== null) return { ...common, kind: "request", ...request };
  const summary = summarize(entry);
  if (summary.kind === "membership") {
    return { ...common, kind: summary.kind, change: summary.change, memberId: summary.memberId };
  }
  return { ...common, kind: summary.kind };
}
