import { ConfChangeType, EMPTY_CONF_STATE, EntryType, parseNodeId, type Entry } from "@kv/raft";
import { encodeConfChange } from "@kv/raft/codec";
import { expect, test } from "vitest";
import { ConfChangeFold } from "./conf-change-fold.ts";

const TYPES = { "+": ConfChangeType.AddNode, "-": ConfChangeType.RemoveNode, "~": ConfChangeType.AddLearner };

/** `+b` adds a voter, `~b` adds a learner, `-b` removes a member; anything else is undecodable. */
function entryOf(text: string, index: number): Entry {
  const type = Object.entries(TYPES).find(([sign]) => text.startsWith(sign))?.[1];
  const data =
    type === undefined
      ? Uint8Array.of(0xff)
      : encodeConfChange({ id: "7", type, nodeId: parseNodeId(text.slice(1)), context: null });
  return { type: EntryType.ConfChange, term: 1, index, data };
}

test.each([
  ["+b ~c -a", "b", "c", "a"],
  ["~b +b", "ab", "", ""],
  ["-a", "a", "", "a"],
  ["-b +b", "ab", "", ""],
  ["garbage +b", "ab", "", ""],
])("from voter a, %s leaves voters %j, learners %j and removed %j", (changes, ...expected) => {
  const fold = new ConfChangeFold({ ...EMPTY_CONF_STATE, voters: [parseNodeId("a")] });

  const { voters, learners, removed } = fold.applyEntries(changes.split(" ").map(entryOf));

  expect([voters, learners, removed].map((ids) => [...ids].join(""))).toEqual(expected);
});
