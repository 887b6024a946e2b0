// Replays recorded executions of two real Raft implementations event by event, and checks that the replay
// detects differences.

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import { describe, expect, test } from "vitest";
import { judge, replay } from "../test/support/traces/replay.ts";
import {
  parseTrace,
  type Trace,
  type TraceEvent,
  type TraceState,
} from "../test/support/traces/trace-format.ts";

const OWN = join(import.meta.dirname, "../../../conformance/raft-traces");
const directory = process.env["KV_RAFT_TRACES"] ?? OWN;
/** `npm test` replays one trace in ten; CI replays all of them. */
const STEP = process.env["KV_CASES"] === "all" ? 1 : 10;
const files = readdirSync(directory)
  .filter((file) => file.endsWith(".jsonl.gz"))
  .filter((_, at) => at % STEP === 0);

function load(file: string, from = directory): Trace {
  return parseTrace(gunzipSync(readFileSync(join(from, file))).toString());
}

test.for(files)("matches the recording %s", (file) => {
  const verdict = judge(load(file));

  expect(verdict.isPassed, verdict.text).toBe(true);
});

/** Returns the trace with `change` applied to the tenth-last event that it affects. */
function alter(trace: Trace, change: (event: TraceEvent) => TraceEvent | null): Trace {
  const candidates = trace.events.flatMap((event, i) => (change(event) === null ? [] : [i]));
  const chosen = candidates.at(-10);
  if (chosen === undefined) throw new Error("there is nothing to alter in this recording");
  return {
    ...trace,
    events: trace.events.map((event, i) => (i === chosen ? (change(event) ?? event) : event)),
  };
}

function withOtherCommit(event: TraceEvent): TraceEvent | null {
  const commit = event.st?.["commit"];
  return typeof commit === "number" ? { ...event, st: { ...event.st, commit: commit + 1 } } : null;
}

/** Drops AppResp, VoteResp and HeartbeatResp, which both comparison modes check. */
function withoutResponse(event: TraceEvent): TraceEvent | null {
  const messages = event.rd?.msgs ?? [];
  const kept = messages.filter((message) => ![4, 6, 9].includes(message.type));
  return kept.length === messages.length ? null : { ...event, rd: { ...event.rd, msgs: kept } };
}

function longer(state: TraceState): TraceState {
  return { ...state, rt: Number(state["rt"]) + 5 };
}

/** Returns the trace with a longer election timeout for the first node that campaigns. */
function withOtherTimeout(trace: Trace): Trace {
  const { events } = trace;
  const campaign = events.findIndex(
    (event) => event.ev === "tick" && (event.st?.["state"] === 1 || event.st?.["state"] === 3),
  );
  const node = events[campaign]?.n;
  if (node === undefined) throw new Error("no node campaigns after a timeout in this recording");
  const drawn = events.findLastIndex(
    (event, i) => i < campaign && event.n === node && "rt" in (event.st ?? {}),
  );
  const nodes = trace.header.nodes.map((one) =>
    drawn < 0 && one.id === node ? { ...one, st: longer(one.st) } : one,
  );
  return {
    header: { ...trace.header, nodes },
    events: events.map((event, i) => (i === drawn ? { ...event, st: longer(event.st ?? {}) } : event)),
  };
}

describe.for(["m-012-crash", "m-020-flow", "v2-017-partition5", "v2-023-crash"])("replaying %s", (name) => {
  const trace = load(`${name}.jsonl.gz`, OWN);

  test("fails if a commit index is altered", () => {
    const { matched, difference } = replay(alter(trace, withOtherCommit));

    expect(difference).toContain("commit: recorded");
    expect(matched).toBeGreaterThan(1_000);
  });

  test("fails if a message is missing", () => {
    expect(replay(alter(trace, withoutResponse)).difference).toMatch(/(msgs|messages): recorded/);
  });

  test("fails if an election timeout is altered", () => {
    expect(replay(withOtherTimeout(trace)).difference).not.toBeNull();
  });
});
