// Strict replay: after every event, the error, output and state must all match the recording. Used for all
// recordings with the modern profile.

import { byRecipient, firstDifference, type Comparer } from "./compare.ts";
import type { TraceMessage, TraceOutput, TraceState } from "./trace-format.ts";
import type { Output, TracedNode } from "./traced-node.ts";

const OUTPUT_FIELDS = [
  "soft",
  "hs",
  "entries",
  "snap",
  "committed",
  "reads",
  "mustSync",
  "msgs",
  "cc",
  "appendReq",
  "applyReq",
];

export function strictComparer(node: TracedNode): Comparer {
  const state: Record<string, unknown> = {};
  /** Merges the recorded state changes, forces the recorded election timeout, and compares the whole state. */
  const adopt = (changes: TraceState): string | null => {
    const { rt, ...compared } = Object.assign(state, changes);
    node.raw.setRandomizedElectionTimeout(Number(rt));
    return firstDifference(compared, node.state(), Object.keys(compared));
  };
  return {
    start: adopt,
    step(event, received) {
      let output: Output = {};
      if (event.ev === "ready") {
        if (!node.raw.hasReady()) return "nothing is ready";
        output = node.ready().output;
      } else if (event.ev === "append" || event.ev === "apply") {
        output = node[event.ev]();
      } else {
        const error = node.input(event, received);
        if (error !== (event.err ?? null))
          return `recorded ${event.err ?? "no error"}, got ${error ?? "no error"}`;
      }
      const difference = firstDifference(expectedOutput(event.rd ?? {}), comparable(output), OUTPUT_FIELDS);
      return difference ?? adopt(event.st ?? {});
    },
  };
}

function expectedOutput(recorded: TraceOutput): Output {
  const changes = Array.isArray(recorded["cc"]) ? recorded["cc"] : [];
  const cc = changes.map(({ index, result }: { index: number; result: unknown }) => ({ index, result }));
  return comparable({ ...recorded, cc });
}

/** Normalizes output by defaulting absent lists and grouping messages. */
function comparable(output: Output): Output {
  const request = output["appendReq"];
  return {
    ...output,
    entries: output["entries"] ?? [],
    committed: output["committed"] ?? [],
    reads: output["reads"] ?? [],
    mustSync: output["mustSync"] ?? false,
    cc: output["cc"] ?? [],
    applyReq: output["applyReq"] ?? [],
    appendReq: typeof request === "object" && request !== null ? comparableRequest(request) : null,
    msgs: byRecipient(isMessages(output["msgs"]) ? output["msgs"] : []),
  };
}

function comparableRequest(request: object): Output {
  const responses = "resp" in request && isMessages(request.resp) ? request.resp : [];
  return { ...request, resp: byRecipient(responses) };
}

function isMessages(value: unknown): value is readonly TraceMessage[] {
  return Array.isArray(value);
}
