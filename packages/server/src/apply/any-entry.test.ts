// Property tests for the applier. Any committed entry, whether kv or etcd accepted it, must apply without a
// crash, and with the same result on a member that restarted from a snapshot.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { sampled } from "../../../../testing/support/sampled.mjs";
import { ConfChangeType, EntryType, parseNodeId } from "@kv/raft";
import { encodeRequest } from "../entries/v2/request-codec.ts";
import { newRequest, REQUEST_METHODS, type Request } from "../entries/v2/request.ts";
import { A, B, Replica } from "../../test/support/applier.ts";

const BIGGEST = 2n ** 64n - 1n;

const name = fc.oneof(
  fc.constantFrom(
    "a",
    "b",
    "0",
    "members",
    "attributes",
    "raftAttributes",
    "_hidden",
    "c",
    "é",
    "\udc80",
    ".",
  ),
  fc.constantFrom("version", "removed_members", "ffffffffffffffff", "..", "", "users"),
  fc.constantFrom("n".repeat(300), "n".repeat(140_000)),
);
const path = fc.oneof(
  { weight: 5, arbitrary: fc.array(name, { maxLength: 5 }).map((names) => `/1/${names.join("/")}`) },
  fc.array(name, { maxLength: 5 }).map((names) => `/0/${names.join("/")}`),
  fc.constantFrom(
    "",
    "/",
    "/0",
    "/1",
    "/2/users/root",
    "/0/members/a/attributes",
    "/0/members/a/raftAttributes",
  ),
  fc.constantFrom("/1/0/members/b/attributes", "/1/x/0/members/a/attributes/b/x", "/0/removed_members/b"),
  fc.constantFrom(10, 1_001, 1_500).map((depth) => `/1${"/d".repeat(depth)}`),
);
const text = fc.oneof(
  fc.constantFrom(
    "",
    "v",
    "{}",
    '{"name":"n"}',
    '{"name":7,"clientURLs":{}}',
    '{"peerURLs":["x"]}',
    "[",
    "null",
  ),
  fc.string({ unit: "binary", maxLength: 20 }),
  fc.constantFrom("\udc80\udcff", "2.3.0", "2.x", "v".repeat(20_000)),
);
const uint64 = fc.oneof(fc.constantFrom(0, 1, 2, 3, Number.MAX_SAFE_INTEGER, BIGGEST), fc.nat({ max: 30 }));
const int64 = fc.oneof(
  fc.constantFrom(0n, 1n, -1n, 2n ** 63n - 1n, -(2n ** 63n), 1_700_000_000_000_000_000n),
  fc.bigInt({ min: 946_684_800_000_000_000n, max: 2n ** 63n - 1n }),
);

const request: fc.Arbitrary<Request> = fc
  .record({
    method: fc.constantFrom(...REQUEST_METHODS, "PUT" as const, "PUT" as const),
    path,
    val: text,
    dir: fc.boolean(),
    prevValue: fc.oneof(fc.constant(""), text),
    prevIndex: fc.oneof(fc.constant(0), uint64),
    prevExist: fc.constantFrom(null, null, true, false),
    expiration: fc.oneof(fc.constant(0n), int64),
    since: uint64,
    recursive: fc.boolean(),
    sorted: fc.boolean(),
    time: int64,
    refresh: fc.constantFrom(null, null, true, false),
  })
  .map((fields) => ({ ...newRequest(fields.method, fields.path), ...fields }));

const member = (id: string, peerUrls: unknown): Uint8Array =>
  Buffer.from(JSON.stringify({ id: 0, peerURLs: peerUrls }).replace(":0", `:${BigInt(`0x${id}`)}`));

const change = fc.record({
  type: fc.constantFrom(...Object.values(ConfChangeType)),
  nodeId: fc.constantFrom(A, B, parseNodeId("c"), parseNodeId("0"), parseNodeId("ffffffffffffffff")),
  context: fc.oneof(
    fc.constant(null),
    fc.uint8Array({ maxLength: 20 }),
    fc
      .tuple(
        fc.constantFrom("a", "b", "c", "ffffffffffffffff"),
        fc.constantFrom<unknown>(
          ["http://10.0.0.256:2380"],
          ["nonsense"],
          [],
          null,
          7,
          [null],
          ["http://a:1"],
        ),
      )
      .map(([id, urls]) => member(id, urls)),
  ),
});

type Step = (replica: Replica) => void;

function stepOf(requests: fc.Arbitrary<Request>): fc.Arbitrary<Step> {
  return fc.oneof(
    {
      weight: 12,
      arbitrary: requests.map(
        (generated): Step =>
          (replica) =>
            replica.applyData(encodeRequest(generated)),
      ),
    },
    fc.uint8Array({ maxLength: 30 }).map(
      (bytes): Step =>
        (replica) =>
          replica.applyData(bytes),
    ),
    {
      weight: 2,
      arbitrary: change.map(
        (proposed): Step =>
          (replica) =>
            void replica.change(proposed),
      ),
    },
  );
}

/**
 * Requests that clients can send. Invalid UTF-8 is excluded because, as in etcd, a JSON snapshot does not
 * preserve it. Paths under /0 are excluded because only members write them.
 */
const clientRequest = request.map((generated) => ({
  ...generated,
  path: generated.path.toWellFormed().replace(/^\/+0(?=\/|$)/, "/1/0"),
  val: generated.val.toWellFormed(),
  prevValue: generated.prevValue.toWellFormed(),
}));

/** A member publishing its attributes. */
const publication = text.map((val): Step => (replica) => {
  if (replica.cluster.member(A) === null) return replica.applyData(null);
  replica.apply({ method: "PUT", path: "/0/members/a/attributes", val: val.toWellFormed() });
});

function snapshotOf({ store }: Replica): Buffer {
  return Buffer.concat([...store.freeze().slices()].filter((chunk) => chunk !== null));
}

/** Returns the store's state without its stats, which include each member's local reads. */
function stateOf(replica: Replica): string {
  return snapshotOf(replica)
    .toString()
    .replace(/"Stats":[^}]*}/, "");
}

/** Returns a replica that is restored from a snapshot of `from`. */
function restarted(from: Replica): Replica {
  const replica = new Replica({ index: from.applier.index, term: from.applier.term });
  replica.store.recover(snapshotOf(from));
  replica.cluster.recover();
  return replica;
}

test("applies arbitrary entries without throwing", async () => {
  await fc.assert(
    fc.property(fc.array(stepOf(request), { minLength: 1, maxLength: 30 }), (steps) => {
      const replica = new Replica();
      for (const apply of steps) apply(replica);

      expect(replica.applier.index).toBe(steps.length);
      replica.store.checkInvariants();
      restarted(replica).store.checkInvariants();
    }),
    { numRuns: sampled(60), seed: 20_240_610 },
  );
});

test("reaches the same state from the whole raft log as from a snapshot and the entries after it", async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.oneof({ weight: 5, arbitrary: stepOf(clientRequest) }, publication), {
        minLength: 1,
        maxLength: 30,
      }),
      fc.nat(30),
      (steps, at) => {
        const whole = new Replica();
        for (const apply of steps.slice(0, at)) apply(whole);
        const half = restarted(whole);
        for (const apply of steps.slice(at)) {
          apply(whole);
          apply(half);
        }

        expect(half.store.index).toBe(whole.store.index);
        expect(half.cluster.members()).toEqual(whole.cluster.members());
        expect(half.cluster.version).toBe(whole.cluster.version);
        expect(stateOf(half) === stateOf(restarted(whole))).toBe(true); // avoids a huge diff
      },
    ),
    { numRuns: sampled(60), seed: 20_240_611 },
  );
});

test("ignores an unsupported entry type", () => {
  const replica = new Replica();

  replica.applier.apply([{ type: EntryType.ConfChangeV2, term: 1, index: 1, data: new Uint8Array(3) }]);

  expect(replica.store.index).toBe(0);
});
