// Settled replay, for recordings of an implementation with different timing. Drains the node at each recorded
// Ready, then compares the term, vote, commit index, log, configuration, and the election and acknowledgement
// messages.

import { firstDifference, type Comparer } from "./compare.ts";
import { MessageType, type Message } from "../../../src/message.ts";
import { messageToTrace, type TraceEvent, type TraceMessage, type TraceState } from "./trace-format.ts";
import type { TracedNode } from "./traced-node.ts";

const STATE_FIELDS = ["term", "vote", "commit", "lastIndex", "lastTerm", "state", "lead", "cs", "log"];

const COMPARED_TYPES: ReadonlySet<MessageType> = new Set([
  MessageType.Prop,
  MessageType.AppResp,
  MessageType.Vote,
  MessageType.VoteResp,
  MessageType.Heartbeat,
  MessageType.HeartbeatResp,
]);

/** More Readys than any single event can produce. */
const DRAIN_LIMIT = 10_000;

/** `events` are the node's own events. The comparison happens after the last of consecutive Readys. */
export function settledComparer(node: TracedNode, events: readonly TraceEvent[]): Comparer {
  const lastReadys = new Set(events.filter(({ ev }, i) => ev === "ready" && events[i + 1]?.ev !== "ready"));
  const state: Record<string, unknown> = {};
  const expected: TraceMessage[] = [];
  const actual: TraceMessage[] = [];
  const adopt = (changes: TraceState): null => {
    node.raw.setRandomizedElectionTimeout(Number(Object.assign(state, changes)["rt"]));
    return null;
  };
  return {
    start: adopt,
    step(event, received) {
      if (event.ev === "ready") {
        expected.push(...(event.rd?.msgs ?? []));
        const fault = drain(node, actual);
        if (fault !== null) return fault;
      } else if (event.ev !== "compact" || node.raw.applied >= (event.index ?? 0)) {
        node.input(event, received);
        if (event.ev === "restart") expected.length = actual.length = 0;
      }
      adopt(event.st ?? {});
      if (!lastReadys.has(event)) return null;
      const [wanted, got] = [multiset(expected.splice(0)), multiset(actual.splice(0))];
      const difference = firstDifference(state, node.state(), STATE_FIELDS);
      return difference ?? firstDifference({ messages: wanted }, { messages: got }, ["messages"]);
    },
  };
}

/** Processes all Readys and adds their messages to `sent`. Returns a description of invalid output, or null. */
function drain(node: TracedNode, sent: TraceMessage[]): string | null {
  for (let i = 0; node.raw.hasReady(); i++) {
    if (i === DRAIN_LIMIT) return "the node keeps producing Readys";
    for (const message of node.ready().ready.messages) {
      const fault = validateAppend(node, message);
      if (fault !== null) return fault;
      sent.push(messageToTrace(message));
    }
  }
  return null;
}

/** Checks an append message against its sender's log. Returns the mismatch, or null. */
function validateAppend(node: TracedNode, message: Message): string | null {
  if (message.type !== MessageType.App) return null;
  const { firstIndex, lastIndex, commit, term } = node.raw.status();
  // The log may have changed since a message from an earlier term was created.
  if (message.term !== term) return null;
  if (message.commit > commit) return `an append carries commit ${message.commit}, the sender has ${commit}`;
  const last = message.index + message.entries.length;
  if (last > lastIndex) return `an append reaches to ${last}, the log to ${lastIndex}`;
  if (message.index >= firstIndex) {
    const previous = node.raw.entries(message.index, message.index + 1)[0];
    if (previous?.term !== message.logTerm) return `an append has a wrong term before ${message.index + 1}`;
  }
  for (const [i, entry] of message.entries.entries()) {
    if (entry.index !== message.index + 1 + i) return "an append has gaps";
    if (entry.index < firstIndex) continue;
    const own = node.raw.entries(entry.index, entry.index + 1)[0];
    if (own?.term !== entry.term || own.data !== entry.data)
      return `an append differs from the log at ${entry.index}`;
  }
  return null;
}

/** Returns the compared messages in an order that is independent of when they were sent. */
function multiset(messages: readonly TraceMessage[]): unknown[] {
  return messages
    .filter((message) => COMPARED_TYPES.has(message.type))
    .map((message) => JSON.stringify(comparable(message)))
    .toSorted();
}

/** Returns the fields that both implementations set the same way. */
function comparable(message: TraceMessage): unknown[] {
  const { type, to, term = 0, index = 0, commit = 0, reject = false, entries = [] } = message;
  const from = type === MessageType.Prop ? "" : message.from;
  const logTerm = reject ? 0 : (message.logTerm ?? 0);
  return [to, type, from, term, index, commit, reject, logTerm, entries];
}
