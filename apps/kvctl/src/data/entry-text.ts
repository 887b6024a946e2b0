// Formats one-line summaries of WAL entries. Values are never shown.

import { summarize } from "@kv/server/stored";
import { summarizeRequest, type RequestSummary, type TxnSummary } from "@kv/server/internal/stored";
import type { Entry } from "@kv/raft";
import type { FramePosition } from "@kv/wal";
import { onOneLine } from "../io/escape.ts";
import { pluralize } from "../io/pluralize.ts";

/** Formats the index, term, position and summary, separated by tabs. `prefix` precedes the summary. */
export function lineOf(entry: Entry, at: FramePosition, prefix = ""): string {
  return `${entry.index}\t${entry.term}\t${formatPosition(at)}\t${prefix}${wordsOf(entry)}`;
}

/** Formats a position as `data cut --at` expects it: the segment number and offset, such as `0:3147`. */
export function formatPosition({ segment, offset }: FramePosition): string {
  return `${Number.parseInt(segment.slice(0, 16), 16)}:${offset}`;
}

function wordsOf(entry: Entry): string {
  const request = summarizeRequest(entry);
  if (request !== null) return `${request.method} ${requestWords(request)}`.trimEnd();
  const summary = summarize(entry);
  if (summary.kind === "empty") return "empty entry (new leader)";
  if (summary.kind === "membership") {
    return `${summary.change} member ${summary.memberId} ${summary.peerUrls.join(",")}`.trimEnd();
  }
  return "v3 request";
}

function requestWords(request: RequestSummary): string {
  if ("operations" in request) return txnWords(request);
  return onOneLine(request.path) + (request.valueBytes === 0 ? "" : ` (${request.valueBytes} bytes)`);
}

function txnWords({ checkCount, operations }: TxnSummary): string {
  const parts = [
    ...(checkCount === 0 ? [] : [pluralize(checkCount, "check")]),
    ...operations.map(({ op, target }) => `${op} ${onOneLine(target)}`),
  ];
  return parts.join(", ");
}
