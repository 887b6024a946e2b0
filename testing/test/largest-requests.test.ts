// Fills a small heap to its budget, and sends each v3 method and /kv/ route at its largest size from many clients.
// KV_CASES=long uses a 128 MB heap, 100 clients and every kind of content. CI runs a sample.

import { once } from "node:events";
import { request } from "node:http";
import { connect } from "node:http2";
import process from "node:process";
import { budgetBytes } from "@kv/http/internal/memory";
import { expect, test } from "vitest";
import { jsonOf } from "../../packages/server/src/entries/v3/json-codec.ts";
import { encodeFrame } from "../../packages/server/src/entries/v3/protobuf.ts";
import { declaredMethods } from "../../packages/server/test/support/http/v3-client.ts";
import { initialCluster, newMember } from "../harness/member.ts";
import { sweepUntilDeadline } from "../harness/sweep.ts";
import { until } from "../harness/until.ts";
import { remainingMs } from "../support/time-budget.mjs";

const IS_LONG = process.env["KV_CASES"] === "long";
const HEAP_MB = IS_LONG ? 128 : 64;
const CLIENT_COUNT = IS_LONG ? 100 : 20;
/** The limits are shared by address, so several addresses get more than one. */
const ADDRESS_COUNT = CLIENT_COUNT / 5;
/** Clients then cancel a call that has no end. */
const STREAM_MS = IS_LONG ? 3_000 : 300;
/** A member serves reads of all keys one at a time, for minutes. Under a time budget, clients cancel the later ones. */
const WAIT_MS = IS_LONG ? Math.max(STREAM_MS, Math.floor(remainingMs() / 200)) : STREAM_MS;

const METHODS = new Map((await declaredMethods()).map(([name, method]) => [name.split("/")[2], method]));

const binary = (length: number): string => "\udcff\u0001".repeat(length / 2);
const times = <T>(length: number, item: (at: number) => T): T[] =>
  Array.from({ length }, (_, at) => item(at));

const CONTENTS = {
  "small keys": { key: (n: number) => `/d/k${n}`, value: "v", perTxn: 128 },
  "binary values": { key: (n: number) => `/d/k${n}`, value: binary(8_000), perTxn: 16 },
  "long keys": { key: (n: number) => `/d/k${n}`.padEnd(4_000, "x"), value: "v", perTxn: 16 },
};

const LEASE = "0000000000000001";
const LARGEST = binary(1.5 * 2 ** 20 - 64);
/** Not a whole directory, so a delete has one event for each key. */
const ALL = { key: "/d/k", rangeEnd: "/d/l" };
const SOME = { key: "/d/k2", rangeEnd: "/d/k3" };
const LEADER = { name: "/d", key: "/d/k0", rev: 1, lease: LEASE };
const WATCH = "GET /kv/watch?key=/d&recursive=true";

const txnOf = (count: number, operation: (at: number) => object) => ({ success: times(count, operation) });
const nestedTxnOf = (operation: (at: number) => object) =>
  txnOf(63, (outer) => ({ requestTxn: txnOf(64, (at) => operation(64 * outer + at)) }));

/** A v3 method with its messages, or a request line with its body. */
type Row = readonly [call: string, input?: object | string];

/** The requests that keep the keys. `past` is a revision before a large change that is still in the change log. */
const rowsAt = (past: number): Row[] => [
  ["Range", { ...ALL, limit: 100, revision: past }],
  ["Range", { ...SOME, revision: past }],
  ["Range", ALL],
  ["Range", { ...ALL, limit: 100, sortTarget: 3, sortOrder: 2 }],
  ["Range", { key: LARGEST }],
  ["Watch", { createRequest: { ...ALL, startRevision: past + 1, prevKv: true } }],
  ["Watch", times(4_000, (at) => ({ createRequest: { key: `/d/k${at}` } }))],
  [`${WATCH}&from=${past + 1}`],
  [`${WATCH}&initial=true`],
  ["GET /kv/history/d?recursive=true"],
  ["GET /v2/keys/largest"],
  ["GET /kv/raw/largest"],
  ["LeaseTimeToLive", { id: LEASE, keys: true }],
  [`GET /kv/leases/${LEASE}`],
  ["Txn", txnOf(128, () => ({ requestRange: ALL }))],
  [
    "Txn",
    { success: [{ requestDeleteRange: { key: "/x" } }, { requestRange: SOME }, { requestRange: SOME }] },
  ],
  ["Txn", nestedTxnOf((at) => ({ requestRange: { key: `/d/k${at}`, keysOnly: true } }))],
  [
    "Txn",
    nestedTxnOf((at) => ({ requestPut: { key: `/d/k${3_000 + at}`, ignoreValue: true, ignoreLease: true } })),
  ],
  ["Put", { key: "/largest", value: LARGEST, prevKv: true }],
  ["Range", { key: "/largest" }],
  ["Lock", { name: "/d", lease: LEASE }],
  ["Lock", { name: LARGEST, lease: LEASE }],
  ["Unlock", { key: LARGEST }],
  ["Campaign", { name: "/d", lease: LEASE, value: LARGEST }],
  ["Proclaim", { leader: LEADER, value: LARGEST }],
  ["Resign", { leader: { ...LEADER, key: LARGEST } }],
  ["Leader", { name: "/d" }],
  ["Observe", { name: "/d" }],
  ["LeaseGrant", { ttl: 9_000_000_000 }],
  ["LeaseKeepAlive", times(4_000, () => ({ id: LEASE }))],
  ["RoleAdd", { name: "r" }],
  ["RoleGrantPermission", { name: "r", perm: { key: LARGEST } }],
  ["RoleRevokePermission", { role: "r", key: LARGEST }],
  ["UserGrantRole", { user: LARGEST }],
  ..."UserAdd UserGet UserDelete UserChangePassword UserRevokeRole RoleAdd"
    .split(" ")
    .map((name): Row => [name, { name: LARGEST }]),
  ...["RoleGet", "RoleDelete"].map((name): Row => [name, { role: LARGEST }]),
  ...["UserList", "RoleList", "AuthEnable", "AuthDisable"].map((name): Row => [name]),
  ["Authenticate", { name: "n".repeat(7_000) }],
  ["Check", { service: "s".repeat(7_000) }],
  ..."Compact LeaseLeases AuthStatus MemberList Status Alarm Defragment HashKV Snapshot"
    .split(" ")
    .map((name): Row => [name]),
  ["GET /v2/keys/d?recursive=true"],
  ["GET /kv/list/d?recursive=true"],
  ["GET /kv/targets/d"],
  ["GET /kv/usage/d"],
  ["POST /kv/txn", { reads: times(128, (at) => ({ key: at < 2 ? "/largest" : `/d/k${at}` })) }],
  ["POST /kv/txn", { writes: [{ op: "set", key: "/largest", valueBase64: "////".repeat(262_000) }] }],
  ["PUT /kv/raw/largest", "\u0001".repeat(10 * 2 ** 20)],
  ...["GET", "HEAD", "DELETE"].map((method): Row => [`${method} /kv/raw/largest`]),
  ["POST /kv/leases", { ttl: 86_400 }],
  [`POST /kv/leases/${LEASE}/renew`],
  ["DELETE /kv/leases?user=unknown"],
  ...["bytes/d", "leases/unknown"].flatMap((name): Row[] => [
    [`PUT /kv/quotas/${name}`, { limit: 1 }],
    [`DELETE /kv/quotas/${name}`],
  ]),
  ["PUT /kv/level", { level: 3 }],
  ["POST /kv/members", { peerURLs: times(100_000, () => "invalid") }],
  ["POST /kv/members/promote", { id: "1" }],
  ["MemberAdd", { peerUrls: times(100_000, () => "invalid") }],
  ["MemberUpdate", { id: 1n, peerUrls: times(100_000, () => "invalid") }],
  ...["MemberPromote", "MemberRemove", "MoveLeader"].map((name): Row => [name]),
  ..."backup/record verify leader auth/rotate-key".split(" ").map((name): Row => [`POST /kv/${name}`, {}]),
  ..." backup files files/FILE leases members quotas top features openapi.json"
    .split(" ")
    .map((name): Row => [`GET /kv/${name}`]),
];

/** The requests that remove all keys. */
const REMOVALS: Row[] = [
  ["LeaseRevoke", { id: LEASE }],
  ["DeleteRange", { ...ALL, prevKv: true }],
  ["DeleteRange", ALL],
  [`DELETE /kv/leases/${LEASE}`],
  ["POST /kv/txn", { writes: [{ op: "delete", key: "/d", recursive: true }] }],
];

const ENDLESS = /^(Watch|Observe|Lock|Campaign|GET .kv.watch|GET .v2.*wait)/;
/** A member buffers these responses, and disconnects readers while they exceed the readers' budget. */
const BUFFERED = /^GET .v2.keys(?!.*wait)/;

/** Returns a function that sends a row as one of the clients. Its outcome is `ok`, `cancelled` or an error's text. */
function senderOf(
  url: string,
  [call, input]: Row,
): (client: number, signal?: AbortSignal) => Promise<string> {
  const method = METHODS.get(call);
  const messages = [input ?? {}].flat() as object[];
  const [verb, path] = method ? ["POST", `/v3${method.paths[0]}`] : call.split(" ");
  const frames = method && Buffer.concat(messages.map((message) => encodeFrame(method.request, message)));
  const text = method && messages.map((message) => jsonOf(method.request, message)).join("");
  const body = Buffer.from(text ?? (typeof input === "object" ? JSON.stringify(input) : (input ?? "")));

  async function overHttp(localAddress: string, signal?: AbortSignal): Promise<string> {
    const sent = request(url + path, { method: verb, localAddress, agent: false, ...(signal && { signal }) });
    const [response] = await once(sent.on("error", () => {}).end(body), "response");
    let last = Buffer.alloc(0);
    for await (last of response);
    return response.statusCode < 300
      ? "ok"
      : `error ${response.statusCode}: ${last.toString().slice(0, 150).trim()}`;
  }

  async function overGrpc(localAddress: string, signal?: AbortSignal): Promise<string> {
    const session = connect(url, { localAddress } as object).on("error", () => {});
    const headers = { ":method": "POST", ":path": method!.name, "content-type": "application/grpc" };
    const stream = session.request(headers, signal && { signal });
    const fields: Record<string, string> = {};
    for (const event of ["response", "trailers"]) stream.on(event, (more) => Object.assign(fields, more));
    await once(stream.end(frames).resume(), "end").finally(() => session.destroy());
    const { "grpc-status": status, "grpc-message": message } = fields;
    if (status === undefined) throw new Error("the call has no status");
    return status === "0" ? "ok" : `error ${status}: ${message}`;
  }

  return (client, signal) => {
    const isGrpc = method !== undefined && (client % 2 === 0 || method.paths.length === 0);
    return (isGrpc ? overGrpc : overHttp)(`127.0.0.${1 + (client % ADDRESS_COUNT)}`, signal).catch((error) =>
      signal?.aborted ? "cancelled" : `disconnected: ${error.message}`,
    );
  };
}

test(
  "a member survives requests at the ceilings of its limits, and replays them without the flags",
  { timeout: 600_000 },
  async () => {
    await using member = await newMember("single");
    member.env = {
      NODE_OPTIONS: `--max-old-space-size=${HEAP_MB}`,
      ETCD_MAX_TXN_OPS: "1000000",
      ETCD_MAX_REQUEST_BYTES: "1000000000",
    };
    await member.start([...initialCluster([member]), "--feature-level=3"]);
    const send = (...row: Row) => senderOf(member.clientUrl, row)(0);
    await until("the v3 API", async () => (await send("Put", { key: "k" })) === "ok" || null);
    const budget = budgetBytes({ heapBytes: HEAP_MB * 2 ** 20, residentBytes: Infinity }, "clustered");
    const [count, sizeBytes] = [Math.floor(budget / 10_240), Math.floor(budget / 10)];
    const rowsWith = (extra: number): Row[] => [
      ["Put", { key: "k", value: "v".repeat(sizeBytes - 1 + extra) }],
      ["Txn", txnOf(count + extra, (at) => ({ requestPut: { key: `/d/k${at}` } }))],
      ["Put", { key: "k", value: "\udcff".repeat(sizeBytes - 1 + extra) }],
    ];
    for (const row of rowsWith(1)) expect(await send(...row)).toMatch(/too large|too many operations/);
    for (const row of rowsWith(0)) expect(await send(...row)).toBe("ok");
    for (const row of rowsWith(0)) await Promise.all(times(ADDRESS_COUNT, senderOf(member.clientUrl, row)));
    expect(await send("GET /livez")).toBe("ok");

    await member.crash();
    member.env = { NODE_OPTIONS: `--max-old-space-size=${HEAP_MB}` };
    await member.start();
    await until("the last key", async () => (await send(`GET /kv/raw/d/k${count - 1}`)) === "ok" || null);
  },
);

sweepUntilDeadline("kinds of content");

test.each(Object.entries(CONTENTS).slice(0, IS_LONG ? undefined : 1))(
  "a member that is full of %s survives the largest requests",
  { timeout: 7_200_000 },
  async (_, { key, value, perTxn }) => {
    await using member = await newMember("single");
    member.env = { NODE_OPTIONS: `--max-old-space-size=${HEAP_MB}` };
    await member.start([...initialCluster([member]), "--feature-level=3"]);
    const send = (...row: Row) => senderOf(member.clientUrl, row)(0);
    // oxlint-disable-next-line typescript/no-explicit-any -- the test reads arbitrary fields
    const json = async (path: string, init = {}): Promise<any> =>
      (await fetch(member.clientUrl + path, init)).json();
    const countAll = async () => {
      const body = jsonOf(METHODS.get("Range")!.request, { ...ALL, countOnly: true });
      const { count = 0, header } = await json("/v3/kv/range", { method: "POST", body });
      return { count: Number(count), revision: Number(header.revision) };
    };
    async function fill(): Promise<void> {
      await send("LeaseGrant", { id: LEASE, ttl: 86_400 });
      let [next, outcome] = [0, "ok"];
      const put = () => ({ requestPut: { key: key(next++), value, lease: LEASE } });
      while (outcome === "ok")
        outcome = await send(
          "Txn",
          txnOf(8, () => ({ requestTxn: txnOf(perTxn - 8, put) })),
        );
      expect(outcome).toContain("memory is nearly full");
    }
    async function droppedCount(): Promise<number> {
      const metrics = await (await fetch(`${member.clientUrl}/metrics`)).text();
      return Number(/^kv_readers_dropped_total (\d+)$/m.exec(metrics)![1]);
    }
    async function flood(row: Row, waitMs = ENDLESS.test(row[0]) ? STREAM_MS : WAIT_MS): Promise<void> {
      const sender = senderOf(member.clientUrl, row);
      const signalOf = () => (Number.isFinite(waitMs) ? AbortSignal.timeout(waitMs) : undefined);
      const droppedBefore = BUFFERED.test(row[0]) ? await droppedCount() : null;
      const outcomes = await Promise.all(times(CLIENT_COUNT, (client) => sender(client, signalOf())));
      const kinds = Object.entries(Object.groupBy(outcomes, (outcome) => outcome.slice(0, 80)));
      if (IS_LONG)
        process.stdout.write(
          `${row[0]}: ${kinds.map(([kind, all]) => `${all!.length} ${kind}`).join("; ")}\n`,
        );
      const liveness = await send("GET /livez");
      expect(liveness, `after ${row[0]}:\n${member.process.log.slice(-4_000)}`).toBe("ok");
      const internalErrors = outcomes.filter((one) => one.includes("internal error"));
      expect.soft(internalErrors, row[0]).toEqual([]);
      // A member may disconnect a stream that exceeds the readers' budget. Its client resumes it.
      if (ENDLESS.test(row[0])) return;
      const disconnects = outcomes.filter((one) => one.startsWith("disconnected"));
      const dropped = droppedBefore === null ? 0 : (await droppedCount()) - droppedBefore;
      expect.soft(disconnects.slice(dropped), `${row[0]}, with ${dropped} readers dropped`).toEqual([]);
    }

    await until(
      "the v3 API",
      async () => (await send("Put", { key: "/largest", value: LARGEST })) === "ok" || null,
    );
    await fill();
    const { revision } = await countAll();
    expect(await send("DeleteRange", { key: "/d/k20", rangeEnd: "/d/k21" })).toBe("ok");
    const rows = rowsAt(revision);
    const calls = [...rows, ...REMOVALS].map(([call]) => call.split("?")[0]);
    const routes = Object.entries<object>((await json("/kv/openapi.json")).paths).flatMap(([path, verbs]) =>
      Object.keys(verbs).map((verb) => `${verb.toUpperCase()} ${path.replaceAll(/\{\w+\}/g, "[^/]+")}`),
    );
    const isMissing = (name: string) => !calls.some((call) => new RegExp(`^${name}/?$`).test(call));
    expect
      .soft([...METHODS.keys(), ...routes.filter((route) => route.includes(" /kv/"))].filter(isMissing))
      .toEqual([]);

    for (const [call, input] of IS_LONG ? rows : rows.slice(0, 20)) {
      const files = call.endsWith("FILE") && (await json("/kv/files"));
      await flood(
        files ? [call.replace("FILE", `${files.segments[0].name}?member=${files.member}`)] : [call, input!],
      );
    }
    for (const [at, removal] of REMOVALS.slice(0, IS_LONG ? undefined : 2).entries()) {
      if (at > 0) await fill();
      const watchers = [WATCH, "GET /v2/keys/d?wait=true&recursive=true&stream=true"].map((call) =>
        flood([call]),
      );
      await Promise.all([...watchers, flood(["Watch", { createRequest: ALL }]), flood(removal, Infinity)]);
      await member.crash();
      await member.start();
      expect((await countAll()).count).toBe(0);
    }
  },
);
