// What a member does while its start waits for its peers: it responds to their queries, and pauses between its own.

import type { HttpHandler } from "@kv/rafthttp";
import { JSON_TYPE, messageResponse } from "../http/encoding/responses.ts";
import type { StartContext } from "./context.ts";
import { JOIN_PATH, type JoinReport } from "../cluster/peer-reports.ts";

const POLL_INTERVAL_MS = 250;

/** Creates the peer handler of a member that has not started. Without a report, it rejects every request. */
export function waitingHandler(report?: () => JoinReport): HttpHandler {
  return ({ method, path }) =>
    report !== undefined && method === "GET" && path === JOIN_PATH
      ? { status: 200, headers: [JSON_TYPE], body: `${JSON.stringify(report())}\n` }
      : messageResponse(503, "member is waiting for its cluster");
}

/** Waits between two rounds of queries. @throws The abort reason of `signal`. */
export async function pause(
  { clock, signal }: StartContext,
  delayMs: number = POLL_INTERVAL_MS,
): Promise<void> {
  await new Promise<void>((resolve) => void clock.after(delayMs, resolve));
  signal?.throwIfAborted();
}
