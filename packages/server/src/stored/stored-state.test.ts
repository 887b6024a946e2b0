import { EntryType, ConfChangeType, parseNodeId, type Entry, type NodeId } from "@kv/raft";
import { encodeConfChange } from "@kv/raft/codec";
import { expect, test } from "vitest";
import { encodeMemberContext, newMember } from "../cluster/member.ts";
import { encodeRequest } from "../entries/v2/request-codec.ts";
import { newRequest, type Request } from "../entries/v2/request.ts";
import { summarize } from "./entry-summary.ts";
import { StoredState } from "./stored-state.ts";

const [A, B] = [parseNodeId("a"), parseNodeId("b")];

/** Builds a raft log. */
class Log {
  readonly entries: Entry[] = [];

  put(path: string, rest: Partial<Request> = {}): void {
    this.#add(EntryType.Normal, encodeRequest({ ...newRequest("PUT", path), ...rest }));
  }

  change(type: ConfChangeType, nodeId: NodeId): void {
    const context = encodeMemberContext(newMember(nodeId, [`http://${nodeId}:1`]));
    this.#add(EntryType.ConfChange, encodeConfChange({ id: "1", type, nodeId, context }));
  }

  #add(type: EntryType, data: Uint8Array): void {
    this.entries.push({ type, term: 1, index: this.entries.length + 1, data });
  }
}

test("a state has the keys, the members and the voters of its entries", () => {
  const log = new Log();
  log.change(ConfChangeType.AddNode, A);
  log.change(ConfChangeType.AddNode, B);
  log.change(ConfChangeType.AddNode, B); // rejected: already a member
  log.put("/1/x", { val: "1" });
  log.put("/0/version", { val: "3.5.0" });
  log.put("/0/members/a/attributes", { val: '{"name":"first"}' });
  const state = new StoredState(() => 0n);

  for (const entry of log.entries) state.apply(entry);

  expect(state).toMatchObject({ index: 6, voters: [A, B], clusterVersion: "3.5.0" });
  expect(state.members.map(({ id, name }) => [id, name])).toEqual([
    [A, "first"],
    [B, ""],
  ]);
  expect(state.store.peek("/1/x")).toBe("1");
  expect(state.isRemoved(B)).toBe(false);

  const removal = new Log();
  removal.change(ConfChangeType.RemoveNode, B);
  state.apply({ ...removal.entries[0]!, index: 7 });
  expect(state.voters).toEqual([A]);
  expect(state.isRemoved(B)).toBe(true);
});

test("summarize describes an entry and never throws", () => {
  const log = new Log();
  log.put("/1/x", { val: "value" });
  log.change(ConfChangeType.RemoveNode, B);
  const [put, change] = log.entries;

  expect(summarize(put!)).toMatchObject({ kind: "request", request: { method: "PUT", path: "/1/x" } });
  expect(summarize(change!)).toEqual({
    kind: "membership",
    change: "remove",
    memberId: B,
    peerUrls: ["http://b:1"],
  });
  expect(summarize({ ...put!, data: null })).toEqual({ kind: "empty" });
  expect(summarize({ ...put!, data: Buffer.from("no protobuf") })).toEqual({ kind: "v3" });
  expect(summarize({ ...change!, data: Buffer.from("no protobuf") })).toEqual({ kind: "v3" });
});

test.each([
  ["3.4.0", null],
  ["3.5.0", "1"],
])("an update sets no directory TTL if that etcd version rejected it: %s", (version, left) => {
  const log = new Log();
  log.put("/0/version", { val: version });
  log.put("/1/app/port", { val: "0" });
  log.put("/1/app/port", { val: "1", prevExist: true });
  log.put("/1/app", { dir: true, prevExist: true, expiration: 10n ** 18n });
  const state = new StoredState(() => 0n);

  for (const entry of log.entries) state.apply(entry);
  state.store.deleteExpired(2n * 10n ** 18n);

  expect(state.store.peek("/1/app/port")).toBe(left);
});

test("an upgrade to etcd 3.5 drops earlier directory updates until the cluster version changes again", () => {
  const log = new Log();
  log.put("/0/version", { val: "3.4.0" });
  log.put("/1/app/port", { val: "1" });
  log.put("/1/app", { dir: true, prevExist: true });
  log.put("/0/version", { val: "3.5.0" });
  const [asWritten, asServed] = [new StoredState(() => 0n), new StoredState(() => 0n, { isEtcd35: true })];

  for (const state of [asWritten, asServed]) for (const entry of log.entries) state.apply(entry);

  expect([asWritten.revisedAt, asServed.revisedAt]).toEqual([4, 4]);
  expect(asServed.store.index).toBe(asWritten.store.index - 1);
  log.put("/0/version", { val: "2.3.0" });
  asWritten.apply(log.entries.at(-1)!);
  expect(asWritten.revisedAt).toBeNull();
});
