// The kinds of requests of the differential test. Each scenario sends one or more requests to both servers.

import { expect } from "vitest";
import type { Message, Method } from "./messages.ts";
import { FAR, prefix, type Dice, type Requests } from "./requests.ts";
import { COMPACTED, type ServerPair } from "./server-pair.ts";
import { WatchPair } from "./watch-pair.ts";

export interface Run {
  readonly pair: ServerPair;
  readonly dice: Dice;
  readonly make: Requests;
  /** A stream that stays open across scenarios. */
  stream: WatchPair;
}

export const ALL_KEYS = { key: "\0", range_end: "\0" };

/** No run lasts this many seconds, so only the expiry scenario sees a lease expire. */
const LONG_TTL = 3_600;

/** How often each scenario occurs in a run, and its requests. */
export const SCENARIOS: Record<string, [times: number, (run: Run) => Promise<unknown>]> = {
  put: [750, ({ pair, make }) => pair.call("Put", make.put())],
  delete: [170, ({ pair, make }) => pair.call("DeleteRange", make.delete())],
  range: [650, ({ pair, make, dice }) => pair.call("Range", make.range(dice.maybe(0.05, -1)))],
  "past range": [450, ({ pair, make }) => readPast(pair, "Range", make.range(make.past()))],
  "future range": [
    30,
    ({ pair, make, dice }) => pair.call("Range", make.range(pair.revision + dice.pick([1, FAR]))),
  ],
  "writing transaction": [650, ({ pair, make }) => pair.call("Txn", make.writingTxn())],
  "reading transaction": [200, readingTxn],
  "past range in a writing transaction": [20, pastRangeInWrite],
  "large directory": [
    12,
    async ({ pair, make }) => {
      for (const txn of make.fill()) await pair.call("Txn", txn);
    },
  ],
  "invalid request": [100, invalidRequest],
  "oversized request": [
    2,
    ({ pair, dice }) =>
      pair.call("Put", { key: "/big", value: "x".repeat(dice.pick([1_600_000, 2_200_000])) }, "gRPC"),
  ],
  "future compaction": [30, ({ pair }) => pair.call("Compact", { revision: pair.revision + FAR })],
  "lease grant": [
    110,
    ({ pair, make, dice }) =>
      pair.call("LeaseGrant", { ID: make.lease(), TTL: dice.pick([LONG_TTL, 2 ** 31, 9e9, 9e9 + 1]) }),
  ],
  "lease with a random ID": [10, randomLease],
  "lease revoke": [40, ({ pair, make }) => pair.call("LeaseRevoke", { ID: make.lease() })],
  "lease keep-alive": [50, ({ pair, make }) => pair.call("LeaseKeepAlive", { ID: make.lease() })],
  "lease TTL": [90, ({ pair, make, dice }) => timeToLive(pair, { ID: make.lease(), keys: dice.chance(0.8) })],
  "lease list": [40, ({ pair }) => pair.call("LeaseLeases", {})],
  "lease expiry": [1, expiry],
  watch: [
    60,
    ({ pair, stream, make, dice }) =>
      stream.create(make.watch(dice.maybe(0.3, pair.revision + dice.pick([1, 1, FAR])))),
  ],
  "past watch": [
    40,
    async ({ pair, stream, make }) => {
      if (pair.horizon < pair.revision) await stream.create(make.watch(make.past(pair.horizon + 1)));
    },
  ],
  "watch from the oldest revision": [4, oldestWatch],
  "watch cancel": [90, ({ stream, dice }) => stream.cancel(dice.pick([...stream.watches.keys(), 404n]))],
  "watch progress": [30, ({ stream }) => stream.settle()],
  "watch as JSON": [15, jsonWatch],
  "watch fragments": [1, fragments],
  lock: [25, lock],
  election: [20, election],
};

/** Accepts "compacted" only if a snapshot has replaced a change after the oldest revision that is read. */
async function readPast(pair: ServerPair, method: Method, request: Message) {
  const [expected, actual] = await pair.send(method, request);
  const isLost = actual!["error"] === COMPACTED && oldestRead(request, expected!) < pair.horizon;
  if (isLost && "header" in expected!) pair.note("accepted: compacted read");
  else pair.check(method, request, [expected!, actual!]);
}

/** Follows the branches that etcd took. */
function oldestRead(request: Message, { responses = [], succeeded }: Message): number {
  const nested = responses.map((result: Message, at: number) => {
    const { request_range, request_txn } = request[succeeded ? "success" : "failure"][at];
    return oldestRead(request_range ?? request_txn, result["response_txn"] ?? {});
  });
  return Math.min(request["revision"] ?? Infinity, ...nested);
}

function readingTxn({ pair, make, dice }: Run) {
  const revision = () => dice.maybe(0.4, dice.chance(0.03) ? pair.revision + 1 : make.past());
  const request = make.txn(() => ({ request_range: make.range(revision()) }));
  return readPast(pair, "Txn", request);
}

async function pastRangeInWrite({ pair, make }: Run) {
  const put = { request_put: { key: make.key(), value: make.value() } };
  const read = (revision: number) => ({ request_range: make.range(revision) });
  await pair.call("Txn", { success: [read(pair.revision), put], failure: [read(make.past())] });
  // Only kvd gets the request that it rejects. If it wrote the key anyway, the read would differ.
  const rejected = pair.toKvd("Txn", { success: [put, read(pair.revision - 1)] });
  expect(await pair.kvd.call("Txn", rejected)).toStrictEqual({ status: 11, error: COMPACTED });
  await pair.call("Range", { key: put.request_put.key });
}

function invalidRequest({ pair, make, dice }: Run) {
  const key = make.key();
  const put = { request_put: { key } };
  const reads = (count: number) => Array.from({ length: count }, () => ({ request_range: { key } }));
  const [method, name, request] = dice.pick<[Method, string, Message]>([
    ["Range", "request_range", { range_end: key }],
    ["Put", "request_put", { value: "v" }],
    ["Put", "request_put", { key, value: "v", ignore_value: true }],
    ["Put", "request_put", { key, lease: make.lease(), ignore_lease: true }],
    ["Put", "request_put", { key: "/missing", lease: 404n, ignore_value: true }],
    ["DeleteRange", "request_delete_range", { range_end: "\0" }],
    ["Txn", "request_txn", { compare: [{}], success: [put, put] }],
    ["Txn", "request_txn", { compare: [{ key, result: dice.between(3, 5), target: dice.between(4, 6) }] }],
    ["Txn", "request_txn", { failure: [{}] }],
    ["Txn", "request_txn", { failure: [put, { request_txn: { success: [put], failure: [put] } }] }],
    ["Txn", "request_txn", { success: [put, { request_delete_range: prefix(key) }] }],
    ["Txn", "request_txn", { success: reads(dice.between(127, 129)) }],
    [
      "Txn",
      "request_txn",
      { success: [...reads(63), { request_txn: { failure: reads(dice.between(63, 65)) } }] },
    ],
  ]);
  if (dice.chance(0.6)) return pair.call(method, request);
  return pair.call("Txn", { [dice.pick(["success", "failure"])]: [{ [name]: request }] });
}

/** It runs last, because it ends all past reads. */
export async function compact({ pair }: Run) {
  const key = "/compacted";
  for (const value of ["a", "b", "c", "d"]) await pair.call("Put", { key, value });
  const floor = pair.revision - 1;
  for (const revision of [0, 0, -1, floor, floor, floor - 1])
    await pair.call("Compact", { revision, physical: true });
  for (const revision of [floor - 1, floor, floor + 1]) {
    const request_range = { key, revision };
    await pair.call("Range", request_range);
    await pair.call("Txn", { success: [{ request_range }] });
    await pair.call("Txn", { failure: [{ request_range }] });
    const calls = pair.open(
      "Watch",
      { create_request: { key, prev_kv: true, start_revision: revision } },
      "gRPC",
    );
    await pair.next("Watch", calls);
    await pair.next("Watch", calls);
    for (const call of calls) call.cancel();
  }
}

/** kvd chooses the ID, and etcd is then given the same one. */
async function randomLease({ pair, make }: Run) {
  const granted = await pair.kvd.call("LeaseGrant", { TTL: LONG_TTL });
  const { ID } = granted;
  expect(ID).toBeGreaterThan(0n);
  pair.check("LeaseGrant", {}, [await pair.etcd.call("LeaseGrant", { ID, TTL: LONG_TTL }), granted]);
  await pair.call("Put", { key: make.key(), lease: ID });
  await pair.call("LeaseRevoke", { ID });
}

/** The remaining TTL depends on timing. It may lie below the granted TTL by the age of the servers. */
async function timeToLive(pair: ServerPair, request: Message) {
  const responses = await pair.send("LeaseTimeToLive", request);
  for (const response of responses) {
    const elapsed = response["grantedTTL"] - response["TTL"];
    if (elapsed >= -2 && elapsed <= pair.ageSeconds + 2) response["TTL"] = "plausible";
  }
  pair.check("LeaseTimeToLive", request, responses);
}

async function expiry({ pair, make, dice }: Run) {
  const ID = 1_000n;
  const key = `${make.key()}/expires`;
  const keys = [key, `${key}/child`, make.key(), "expires"];
  const success = [...new Set(keys)].map((name) => ({ request_put: { key: name, lease: ID } }));
  // The TTL leaves a loaded machine time for the transaction.
  await pair.call("LeaseGrant", { ID, TTL: 4 });
  await pair.call("Txn", { success });
  await pair.waitFor("Range", { key }, (response) => "header" in response && !response["count"]);
  await pair.waitFor("LeaseTimeToLive", { ID }, (response) => response["TTL"] === -1);
  // A short TTL is raised to the minimum.
  await pair.call("LeaseGrant", { ID, TTL: dice.between(-1, 1) });
  await pair.waitFor("LeaseTimeToLive", { ID }, (response) => response["TTL"] === -1);
}

/** If kvd has lost a change, it must name a revision from which a watch succeeds. */
async function oldestWatch({ pair, make }: Run) {
  const request = { ...prefix(make.key()), prev_kv: true, start_revision: 1 };
  for (;;) {
    const probe = pair.kvd.open("Watch", "gRPC");
    probe.send(pair.toKvd("Watch", { create_request: request }));
    probe.send({ progress_request: {} });
    let response = await probe.next();
    while (response["created"] || response["events"]) response = await probe.next();
    probe.cancel();
    if (response["watch_id"] === -1n) break;
    expect(response).toMatchObject({ canceled: true });
    const start = pair.revisionAt(response["compact_revision"] - 1) + 1;
    expect(start).toBeGreaterThan(request.start_revision);
    expect(start).toBeLessThanOrEqual(pair.horizon + 1);
    pair.note("accepted: compacted watch");
    request.start_revision = start;
  }
  await (await WatchPair.open(pair, request)).close();
}

async function jsonWatch({ pair, make, dice }: Run) {
  const key = make.key();
  const request = { key, prev_kv: dice.chance(0.5), watch_id: dice.maybe(0.5, 3n) };
  const calls = pair.open("Watch", { create_request: request }, "JSON");
  await pair.next("Watch", calls);
  for (const method of ["Put", "DeleteRange"] as const) {
    await pair.call(method, { key });
    await pair.next("Watch", calls);
  }
  for (const call of calls) call.cancel();
}

async function fragments({ pair }: Run) {
  const range = { ...prefix("/fragments/"), prev_kv: true };
  for (const name of "abcde")
    await pair.call("Put", { key: `/fragments/${name}`, value: name.repeat(600_000) });
  const calls = pair.open("Watch", { create_request: { ...range, fragment: true } }, "gRPC");
  await pair.next("Watch", calls);
  await pair.call("DeleteRange", range);
  while ((await pair.next("Watch", calls))["fragment"]) pair.note("fragments");
  for (const call of calls) call.cancel();
}

/** Returns an unused name, and the requests with which two leases claim it. */
async function rivals({ pair, make, dice }: Run) {
  const name = `${make.key()}#${pair.requests}${dice.pick(["", "/"])}`;
  const leases = [BigInt(pair.requests + FAR), -BigInt(pair.requests + FAR)];
  for (const ID of leases) await pair.call("LeaseGrant", { ID, TTL: LONG_TTL });
  if (dice.chance(0.5)) leases.reverse();
  const queued = () => pair.waitFor("Range", prefix(`${name}/`), (response) => response["count"] === 2);
  const revoke = async () => {
    for (const ID of leases) await pair.call("LeaseRevoke", { ID });
  };
  return { name, first: { name, lease: leases[0] }, second: { name, lease: leases[1] }, queued, revoke };
}

async function lock(run: Run) {
  const { pair, dice } = run;
  const { name, first, second, queued, revoke } = await rivals(run);
  await pair.call(dice.pick(["Lock", "Campaign"]), { name, lease: 404n });
  const { key } = await pair.call("Lock", first);
  if (dice.chance(0.3)) await pair.call("Lock", first);
  const waiting = pair.send("Lock", second);
  await queued();
  if (dice.chance(0.3)) await pair.call("LeaseRevoke", { ID: second.lease });
  await (dice.chance(0.7) ? pair.call("Unlock", { key }) : pair.call("LeaseRevoke", { ID: first.lease }));
  pair.check("Lock", second, await waiting);
  await pair.call("Unlock", { key: dice.pick([key, ""]) });
  await revoke();
}

async function election(run: Run) {
  const { pair, make, dice } = run;
  const { name, first, second, queued, revoke } = await rivals(run);
  await pair.call("Leader", { name });
  const observers = pair.open("Observe", { name }, pair.transport("Observe"));
  const { leader } = await pair.call("Campaign", { ...first, value: make.value() });
  await pair.next("Observe", observers);
  if (dice.chance(0.5)) await pair.call("Proclaim", { leader, value: make.value() });
  else await pair.call("Campaign", { ...first, value: "another value" });
  await pair.next("Observe", observers);
  const waiting = pair.send("Campaign", { ...second, value: make.value() });
  await queued();
  const stale = dice.pick([undefined, { ...leader, rev: leader.rev - 1 }]);
  await pair.call(dice.pick(["Proclaim", "Resign"]), { leader: stale });
  await pair.call("Leader", { name });
  await pair.call("Resign", { leader });
  pair.check("Campaign", second, await waiting);
  await pair.next("Observe", observers);
  await pair.call("Proclaim", { leader });
  for (const call of observers) call.cancel();
  await revoke();
}
