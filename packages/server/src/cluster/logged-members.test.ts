import { EntryType, MemoryStorage, parseNodeId } from "@kv/raft";
import { expect, test } from "vitest";
import { encodeRequest } from "../entries/v2/request-codec.ts";
import { newRequest } from "../entries/v2/request.ts";
import { attributesPath } from "./cluster.ts";
import { hasUnappliedConfChange, loggedMembers } from "./logged-members.ts";
import { attributesJson, newMember } from "./member.ts";

const MEMBER = newMember(parseNodeId("b"), ["http://b:2380"]);

test.each([
  ["counts an uncommitted publication", "", ["http://b:2379"]],
  ["ignores a client's key with a similar path", "/1", []],
])("%s", (_name, prefix, clientUrls) => {
  const request = newRequest("PUT", prefix + attributesPath(MEMBER.id));
  request.val = attributesJson("b", ["http://b:2379"]);
  const log = new MemoryStorage();
  log.append([{ type: EntryType.Normal, term: 1, index: 1, data: encodeRequest(request) }]);

  expect(loggedMembers([MEMBER], 0, log)).toMatchObject([{ id: MEMBER.id, clientUrls }]);
});

test("a conf change counts as unapplied until the applied index reaches it", () => {
  const storage = new MemoryStorage();
  const types = [EntryType.Normal, EntryType.ConfChange, EntryType.Normal];
  storage.append(types.map((type, i) => ({ index: i + 1, term: 1, type, data: null })));

  expect([0, 1, 2, 3].map((index) => hasUnappliedConfChange(index, storage))).toEqual([
    true,
    true,
    false,
    false,
  ]);
});
