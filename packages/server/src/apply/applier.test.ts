import { beforeEach, expect, test, vi } from "vitest";
import { ConfChangeType, EntryType, NONE, parseNodeId, type ConfChange } from "@kv/raft";
import { encodeMemberContext, newMember } from "../cluster/member.ts";
import { encodeRequest } from "../entries/v2/request-codec.ts";
import { newRequest, type Request } from "../entries/v2/request.ts";
import { A, B, Replica } from "../../test/support/applier.ts";

const FILE = { dir: false, value: "v", expiration: null, refresh: false };

let replica: Replica;
beforeEach(() => {
  replica = new Replica();
});

test.each<[string, Partial<Request>, string]>([
  ["no condition", {}, "set"],
  ["prevExist false", { prevExist: false }, "Key already exists"],
  ["prevExist true", { prevExist: true }, "update"],
  ["prevIndex", { prevIndex: 1 }, "compareAndSwap"],
  ["prevValue", { prevValue: "old" }, "compareAndSwap"],
  ["prevExist true with prevIndex", { prevExist: true, prevIndex: 1 }, "compareAndSwap"],
  ["prevExist false with prevValue", { prevExist: false, prevValue: "old" }, "Key already exists"],
])("maps a PUT with %s to the same operation as etcd 2.3", async (_name, fields, outcome) => {
  replica.apply({ method: "PUT", path: "/1/k", val: "old" });
  const request = { ...newRequest("PUT", "/1/k"), ...fields };
  const suffix = replica.ids.nextSuffix();
  request.idHigh = replica.ids.high(suffix);
  request.idLow = suffix;
  const response = replica.requests.register(suffix, request, 0);

  replica.applyData(encodeRequest(request));

  const got = await response.then(
    (result) => result.event?.action,
    (error: unknown) => (error instanceof Error ? error.message : error),
  );
  expect(got).toBe(outcome);
  expect(replica.requests.size).toBe(0);
});

test.each<[string, Partial<Request>, number]>([
  ["a delete", { method: "DELETE" }, 2],
  ["a compare-and-delete that fails", { method: "DELETE", prevValue: "other" }, 1],
  ["a quorum read", { method: "QGET" }, 1],
  ["a SYNC that expires nothing", { method: "SYNC", time: 5n }, 1],
  ["an in-order key", { method: "POST" }, 1],
])("%s advances the store index as in etcd", (_name, fields, index) => {
  replica.apply({ method: "PUT", path: "/1/k", val: "v" });

  replica.apply({ method: "PUT", path: "/1/k", ...fields });

  expect(replica.store.index).toBe(index);
  expect(replica.applier.index).toBe(2);
});

test("records a SYNC's time, rounded up, with the index after its expirations", () => {
  const time = 1_700_000_000_000_000_001n;
  replica.store.set("/1/k", { dir: false, value: "v", expiration: time, refresh: false });

  for (const at of [time, 0n]) replica.apply({ method: "SYNC", path: "", time: at });

  expect([...replica.store.changes.timestamps()]).toEqual([{ index: 2, unixMs: 1_700_000_000_001 }]);
});

test("serves reads that share an entry from the state at that entry", async () => {
  replica.apply({ method: "PUT", path: "/1/k", val: "before" });
  const suffix = replica.ids.nextSuffix();
  const request = newRequest("QGET", "/1/missing");
  request.idHigh = replica.ids.high(suffix);
  request.idLow = suffix;
  const missing = replica.requests.register(suffix, request, 0);
  const noted = expect(missing).rejects.toMatchObject({ errorCode: 100 });
  const there = replica.requests.join(suffix, newRequest("QGET", "/1/k"), 0);

  replica.applyData(encodeRequest(request));
  replica.apply({ method: "PUT", path: "/1/k", val: "after" });

  await noted;
  expect((await there).event?.node.value).toBe("before");
  expect(replica.requests.size).toBe(0);
});

test("counts but does not execute a read without a local waiter", () => {
  for (let i = 0; i < 2_000; i++) replica.store.set(`/1/d/${i}`, FILE);
  const read = vi.spyOn(replica.store, "read");

  replica.apply({ method: "QGET", path: "/1/d" });
  replica.apply({ method: "QGET", path: "/1/missing" });

  expect(read).not.toHaveBeenCalled();
  expect(replica.store.stats()).toMatchObject({ getsSuccess: 1, getsFail: 1 });
});

test("lists a large directory as of the read's entry", async () => {
  for (let i = 0; i < 2_000; i++) replica.store.set(`/1/d/${i}`, FILE);
  const suffix = replica.ids.nextSuffix();
  const request = newRequest("QGET", "/1/d");
  request.idHigh = replica.ids.high(suffix);
  request.idLow = suffix;
  const response = replica.requests.register(suffix, request, 0);

  replica.applyData(encodeRequest(request));
  replica.apply({ method: "PUT", path: "/1/k", val: "after" });

  const { event, listing } = await response;
  expect(event).toBeNull();
  expect(listing).toMatchObject({ path: "/1/d", index: 2_000 });
  listing?.close();
});

test("advances only the raft index for an empty entry", () => {
  replica.applyData(null);
  replica.applyData(new Uint8Array());

  expect(replica.applier.index).toBe(2);
  expect(replica.store.index).toBe(0);
});

test("skips and reports a v3 entry", () => {
  replica.applyData(new Uint8Array([0x08, 0x07, 0x1a, 0x02, 0x0a, 0x00]));

  expect(replica.notifications).toEqual(["foreign 1"]);
  expect(replica.store.index).toBe(0);
});

test("asserts that entries have no gaps", () => {
  replica.applyData(null);

  expect(() => replica.applier.apply([{ type: EntryType.Normal, term: 1, index: 3, data: null }])).toThrow(
    "without gaps",
  );
});

test("adds, publishes, updates and removes a member at the same store indexes as etcd", () => {
  replica.add(newMember(A, ["http://a:1"]));
  expect(replica.store.index).toBe(1);
  expect(replica.value("/0/members/a/raftAttributes")).toBe('{"peerURLs":["http://a:1"]}');

  replica.apply({
    method: "PUT",
    path: "/0/members/a/attributes",
    val: '{"name":"n","clientURLs":["http://a:2"]}',
  });
  expect(replica.cluster.members()).toEqual([
    { id: "a", name: "n", peerUrls: ["http://a:1"], clientUrls: ["http://a:2"] },
  ]);

  const context = encodeMemberContext(newMember(A, ["http://a:9"]));
  replica.change({ type: ConfChangeType.UpdateNode, nodeId: A, context });
  expect(replica.cluster.member(A)).toMatchObject({ name: "n", peerUrls: ["http://a:9"] });
  expect(replica.store.index).toBe(3);

  replica.change({ type: ConfChangeType.RemoveNode, nodeId: A });
  expect(replica.store.index).toBe(5); // one index for the deletion, one for the tombstone
  expect(replica.cluster.isRemoved(A)).toBe(true);
  expect(replica.notifications).toEqual(["added a", "updated a http://a:9", "removed a"]);
});

test.each<[string, () => ConfChange, string]>([
  ["a duplicate ID", () => replica.add(newMember(A, ["http://x:1"])), "E_ID_EXISTS"],
  [
    "a peer URL that is taken",
    () => replica.add(newMember(parseNodeId("d"), ["http://a:1"])),
    "E_PEER_URL_EXISTS",
  ],
  ["an id that was removed", () => replica.add(newMember(B, ["http://b:1"])), "E_ID_REMOVED"],
  [
    "the removal of an unknown member",
    () => replica.change({ type: ConfChangeType.RemoveNode, nodeId: parseNodeId("e") }),
    "E_ID_NOT_FOUND",
  ],
  [
    "the update of an unknown member",
    () =>
      replica.change({
        type: ConfChangeType.UpdateNode,
        nodeId: parseNodeId("e"),
        context: encodeMemberContext(newMember(parseNodeId("e"), ["http://e:1"])),
      }),
    "E_ID_NOT_FOUND",
  ],
  [
    "an addition without a context",
    () => replica.change({ type: ConfChangeType.AddNode, nodeId: parseNodeId("e") }),
    "E_BAD_CONTEXT",
  ],
])("turns %s into a no-op and reports the error to the proposer", (_name, change, code) => {
  replica.add(newMember(A, ["http://a:1"]));
  replica.add(newMember(B, ["http://b:1"]));
  replica.change({ type: ConfChangeType.RemoveNode, nodeId: B });
  const before = replica.store.index;
  let outcome: unknown;
  replica.confChanges.set("0", (value) => {
    outcome = value;
  });

  expect(change().nodeId).toBe(NONE);

  expect(outcome).toMatchObject({ code });
  expect(replica.store.index).toBe(before);
  expect(replica.confChanges.size).toBe(0);
});

test("passes a forced removal of an already removed member to raft, which keeps its last voter", () => {
  replica.add(newMember(B, ["http://b:1"]));
  replica.change({ type: ConfChangeType.RemoveNode, nodeId: B });

  expect(replica.change({ type: ConfChangeType.RemoveNode, nodeId: B }).nodeId).toBe(B);
});

test("adds and promotes an etcd 3 learner once, at the same store indexes as etcd", () => {
  const step = (id: string, context: string): ConfChange =>
    replica.change({
      id: "7", // the request ID; only a forced start uses 0
      type: context.includes("isLearner") ? ConfChangeType.AddLearner : ConfChangeType.AddNode,
      nodeId: parseNodeId(id),
      context: Buffer.from(context),
    });
  const stored = (): string | null => replica.value("/0/members/a/raftAttributes");
  const promotion = '{"id":10,"peerURLs":null,"isPromote":true}';

  expect(step("a", '{"id":10,"peerURLs":["http://a:1"],"isLearner":true,"isPromote":false}').nodeId).toBe(A);
  expect(stored()).toBe('{"peerURLs":["http://a:1"],"isLearner":true}');
  // only one learner at a time
  expect(step("b", '{"id":11,"peerURLs":["http://b:1"],"isLearner":true}').nodeId).toBe(NONE);
  expect(step("b", promotion.replace("10", "11")).nodeId).toBe(NONE);
  expect(replica.store.index).toBe(1);

  expect(step("a", promotion)).toMatchObject({ type: ConfChangeType.AddNode, nodeId: A });
  expect(stored()).toBe('{"peerURLs":["http://a:1"]}');
  expect(step("a", promotion).nodeId).toBe(NONE);

  expect(replica.store.index).toBe(2);
  expect(replica.cluster.members()).toStrictEqual([newMember(A, ["http://a:1"])]);
  expect(replica.notifications).toStrictEqual(["added a"]);
});

test("allows a forced promotion of a member that is not marked as a learner", () => {
  replica.add(newMember(A, ["http://a:1"]));
  const context = Buffer.from('{"id":10,"peerURLs":null,"isPromote":true}');

  expect(replica.change({ id: "0", type: ConfChangeType.AddNode, nodeId: A, context }).nodeId).toBe(A);
  expect(replica.cluster.members()).toStrictEqual([newMember(A, ["http://a:1"])]);
});

test("drops a removed member's attributes without advancing the store index", () => {
  replica.add(newMember(A, ["http://a:1"]));
  replica.change({ type: ConfChangeType.RemoveNode, nodeId: A });
  const before = replica.store.index;

  replica.apply({ method: "PUT", path: "/0/members/a/attributes", val: "{}" });

  expect(replica.store.index).toBe(before);
});

test.each<[string, string, number]>([
  ["looks like what a removed member publishes", "/1/x/0/members/b/attributes", 0],
  ["has its id where 2.3.8 looks for it", "/1/0/members/a/attributes/B/x", 0],
  ["looks like what a present member publishes", "/1/x/0/members/a/attributes", 1],
  ["has another last directory", "/1/x/0/members/b/attributes/c/x", 1],
])("advances the store index as etcd 2.3 does for a client key that %s", (_name, path, cost) => {
  replica.add(newMember(A, ["http://a:1"]));
  replica.add(newMember(B, ["http://b:1"]));
  replica.change({ type: ConfChangeType.RemoveNode, nodeId: B });
  const before = replica.store.index;

  replica.apply({ method: "PUT", path, val: '{"name":"mine"}' });

  expect(replica.store.index - before).toBe(cost);
  expect(replica.cluster.member(A)?.name).toBe("");
});

test("rejects the waiter of a dropped request", async () => {
  replica.add(newMember(B, ["http://b:1"]));
  replica.change({ type: ConfChangeType.RemoveNode, nodeId: B });
  const request = newRequest("PUT", "/1/0/members/b/attributes");
  const suffix = replica.ids.nextSuffix();
  request.idHigh = replica.ids.high(suffix);
  request.idLow = suffix;
  const response = replica.requests.register(suffix, request, 0);
  const rejected = expect(response).rejects.toMatchObject({ errorCode: 300, index: 0 });

  replica.applyData(encodeRequest(request));

  await rejected;
});

test("treats an invalid version as undecided and ignores invalid attributes", () => {
  replica.add(newMember(A, ["http://a:1"]));
  replica.apply({ method: "PUT", path: "/0/version", val: "2.3.0" });

  replica.apply({ method: "PUT", path: "/0/version", val: "soon" });
  replica.apply({ method: "PUT", path: "/0/members/a/attributes", val: "{" });

  expect(replica.cluster.version).toBeNull();
  expect(replica.cluster.members()).toEqual([newMember(A, ["http://a:1"])]);
  expect(replica.store.index).toBe(4);
});

test("reports the cluster version and throws on one above its own", () => {
  replica.apply({ method: "PUT", path: "/0/version", val: "2.3.0" });
  expect(replica.cluster.version).toBe("2.3.0");
  expect(replica.versions).toEqual(["2.3.0"]);

  expect(() => replica.apply({ method: "PUT", path: "/0/version", val: "3.0.0" })).toThrow(
    expect.objectContaining({ fields: expect.objectContaining({ code: "cluster-downgrade" }) }),
  );
});

test("recovers the membership from a store snapshot", async () => {
  replica.add(newMember(A, ["http://a:1", "http://a:2"]));
  replica.add(newMember(B, ["http://b:1"]));
  replica.apply({
    method: "PUT",
    path: "/0/members/a/attributes",
    val: '{"name":"n","clientURLs":["http://a:3"]}',
  });
  replica.apply({ method: "PUT", path: "/0/version", val: "2.3.0" });
  replica.change({ type: ConfChangeType.RemoveNode, nodeId: B });
  const chunks: Uint8Array[] = [];
  for await (const chunk of replica.store.freeze().encode({ pause: () => Promise.resolve() }))
    chunks.push(chunk);

  const other = new Replica();
  other.store.recover(Buffer.concat(chunks));
  other.cluster.recover();

  expect(other.cluster.members()).toEqual(replica.cluster.members());
  expect(other.cluster.isRemoved(B)).toBe(true);
  expect(other.cluster.version).toBe("2.3.0");
});
