// Interrupts each method in the table at each of its steps: with a revocation, a failure and a disconnect.

import { isStream } from "@kv/http/internal";
import { expect, onTestFinished, test, vi } from "vitest";
import { newRequest } from "../../entries/v2/request.ts";
import { PUT_REQUEST } from "../../entries/v3/key-messages.ts";
import { etcdV3Error } from "../../errors/v3-error.ts";
import { ListingSlots } from "../../streams/listing-slots.ts";
import { bodyOf } from "../../../test/support/http/fake-request.ts";
import { expectNoLeaks, resourcesInUse } from "../../../test/support/http/leak-check.ts";
import { declaredMethods, V3Client } from "../../../test/support/http/v3-client.ts";
import { UNSLOTTED_KEYS_MAX } from "./transact.ts";

/** The lease 1 holds these keys, which are enough to need a slot. They also are the queue of a lock. */
const QUEUE = Array.from({ length: UNSLOTTED_KEYS_MAX + 1 }, (_, at) => `/alice/q/k${at}`);
const [name, key] = [btoa("/alice/q"), btoa("/alice/a")];
const range = { key: btoa("/alice/"), range_end: btoa("/alice0") };

/** For each method, a request and its steps. The leases 1 and 2 have no owner. */
const SAMPLES: Record<string, [request: object, steps: string]> = {
  Range: [range, "upload count slot barrier read"],
  Put: [{ key, lease: 2 }, "upload barrier write"],
  DeleteRange: [{ key, range_end: btoa("/alice/b"), prev_kv: true }, "upload count write"],
  Txn: [
    { success: [{ request_range: range }, { request_put: { key, lease: 2 } }] },
    "upload count slot barrier write",
  ],
  Compact: [{}, "upload barrier write"],
  Watch: [{ create_request: range }, "upload"],
  LeaseGrant: [{ TTL: 60 }, "upload write"],
  LeaseRevoke: [{ ID: 1 }, "upload barrier write"],
  LeaseKeepAlive: [{ ID: 1 }, "upload write"],
  LeaseTimeToLive: [{ ID: 1, keys: true }, "upload barrier slot"],
  LeaseLeases: [{}, "upload barrier"],
  Lock: [{ name, lease: 2 }, "upload count slot barrier write read park read barrier read"],
  Unlock: [{ key }, "upload write"],
  Campaign: [{ name, lease: 2 }, "upload count slot barrier write read park read barrier read"],
  Proclaim: [{ leader: { name, key, lease: 2 } }, "upload barrier write"],
  Resign: [{ leader: { name, key } }, "upload write"],
  Leader: [{ name: btoa("/alice/small") }, "upload count barrier read"],
  Observe: [{ name: btoa("/alice/vacant") }, "upload count barrier read park read"],
  MemberAdd: [{}, "upload barrier write"],
  MemberPromote: [{}, "upload barrier write"],
  MemberUpdate: [{}, "upload barrier write"],
  MemberRemove: [{}, "upload barrier write"],
  MoveLeader: [{}, "upload write"],
  Snapshot: [{}, "upload barrier"],
  Defragment: [{}, "upload"],
  HashKV: [{}, "upload read"],
  AuthStatus: [{}, "upload barrier"],
  AuthEnable: [{}, "upload barrier write"],
  AuthDisable: [{}, "upload barrier write"],
  UserAdd: [{ name: "new", options: { no_password: true } }, "upload barrier write"],
  UserGet: [{ name: "alice" }, "upload barrier"],
  UserList: [{}, "upload barrier"],
  UserDelete: [{ name: "alice" }, "upload barrier write"],
  UserChangePassword: [{ name: "alice" }, "upload barrier write"],
  UserGrantRole: [{ user: "root", role: "alice" }, "upload barrier write"],
  UserRevokeRole: [{ name: "alice", role: "root" }, "upload barrier write"],
  RoleAdd: [{ name: "new" }, "upload barrier write"],
  RoleGet: [{ role: "alice" }, "upload barrier"],
  RoleList: [{}, "upload barrier"],
  RoleDelete: [{ role: "alice" }, "upload barrier write"],
  RoleGrantPermission: [{ name: "alice", perm: { key } }, "upload barrier write"],
  RoleRevokePermission: [{ role: "alice", key: btoa("/exact") }, "upload barrier write"],
};

const METHODS = (await declaredMethods()).filter(([, { access }]) => access !== "public");

test.each(METHODS)(
  "%s is authorized after each wait, and releases all that it takes",
  async (path, method) => {
    const [request, steps] =
      SAMPLES[path.split("/").at(-1) ?? ""] ?? expect.unreachable("add a sample request");
    const member = await steppedMember(method.access === "root" ? "root" : "alice");
    const run = (fault?: Fault) => member.run(method.paths[0] ?? "", request, fault);
    expect(await run()).toMatchObject({ steps, result: { code: undefined } });
    const revoked = await run({ at: BEFORE_CALL, inject: member.revoke });
    if (method.access === "root") expect(revoked.result.code).toBe(7);
    expect(revoked.steps).not.toMatch(/read|write/);

    for (const [at, step] of steps.split(" ").entries()) {
      const label = `step ${at}: ${step}`;
      await run({ at, inject: async (client) => client.abort() });
      if (/barrier|read|write/.test(step)) {
        const failed = await run({ at, inject: () => Promise.reject(etcdV3Error("too-many-requests")) });
        expect(failed.result.code, label).toBe(8);
      }
      if (/read|write/.test(step)) continue;
      // The revocation has the same result as one before the call, and no read or write follows it.
      const late = await run({ at, inject: member.revoke });
      expect(late.result, label).toEqual(revoked.result);
      expect(late.steps.split(" ").slice(at).join(" "), label).not.toMatch(/read|write/);
    }
  },
);

test("a call holds no slot while it waits for a key or for its client, and ends when its body is discarded", async () => {
  const { v3, token, reset, acquire } = await steppedMember("alice");
  await reset();
  const open = async (path: string, request: object) => {
    const { body } = await v3.handler(v3.requestOf(path, JSON.stringify(request), { authorization: token }));
    return (body as AsyncIterable<string>)[Symbol.asyncIterator]();
  };
  const observer = await open("/election/observe", { name });
  await observer.next();
  expect(acquire).toHaveBeenCalled();
  await expectNoLeaks();

  const parked = observer.next();
  await vi.waitFor(() => expect(v3.api.server.storeStats().watchers).toBe(1), { timeout: 10_000 });
  await observer.return?.();
  await parked;
  const waiter = v3.post("/lock/lock", { name, lease: 2 }, token);
  await vi.waitFor(
    () =>
      expect(resourcesInUse()).toEqual([
        ["readerReservations", 1],
        ["storeWatchers", 2],
      ]),
    { timeout: 10_000 },
  );
  await v3.post("/lease/revoke", { ID: 2 }, token);
  await waiter;
  await v3.post("/kv/put", { key: "/alice/large", value: "x".repeat(1_000_000) }, token);
  await (await open("/kv/range", range)).return?.();
});

const BEFORE_CALL = -1;

interface Fault {
  /** The position of the step during which it happens. */
  readonly at: number;
  readonly inject: (client: AbortController) => Promise<unknown>;
}

/** Starts a member on which alice has `role`, and whose calls pause at each step. */
async function steppedMember(role: string) {
  const { v3, alice: token } = await V3Client.withUsers();
  const { server, clock } = v3.api;
  const { store } = server.localState;
  let onStep: ((step: string) => Promise<unknown>) | null = null;
  let steps: string[] = [];

  const pauseBefore = <T extends object>(step: string, target: T, method: keyof T): void => {
    const original = (target[method] as (...args: unknown[]) => unknown).bind(target);
    Object.assign(target, {
      [method]: async (...args: unknown[]) => (await onStep?.(step), original(...args)),
    });
  };
  const commit = server.v3.commit.bind(server.v3);
  const putAll = (keys: string[], lease: string | null) => {
    const success = keys.map((one) => ({ requestPut: { ...PUT_REQUEST.empty(), key: one, lease } }));
    return commit({ compare: [], success, failure: [] }, null);
  };
  const remove = (from: string, rangeEnd: string) =>
    commit(
      { compare: [], success: [{ requestDeleteRange: { key: from, rangeEnd, prevKv: false } }], failure: [] },
      null,
    );
  const user = JSON.parse(server.peek("/2/users/alice") ?? "");
  const setRoles = async (roles: string[]) =>
    server.do({ ...newRequest("PUT", "/2/users/alice"), val: JSON.stringify({ ...user, roles }) });

  pauseBefore("barrier", server, "readBarrier");
  // Changes to users and roles are not applied, so that each run finds the same records.
  server.txn.commit = async () => server.txn.read({ checks: [], reads: [] });
  pauseBefore("write", server.txn, "commit");
  pauseBefore("read", server.v3, "read");
  for (const method of ["commit", "grant"] as const) pauseBefore("write", server.v3, method);
  for (const method of ["renew", "revoke"] as const) pauseBefore("write", server.leases, method);
  // A single member cannot repeat these changes, so they have no effect here. member-methods.test.ts runs them.
  const changeMembers = async (_: unknown, options?: { confirm?: () => Promise<void> }) => {
    await options?.confirm?.();
    await onStep?.("write");
    return server.members()[0];
  };
  Object.assign(server, {
    addMember: changeMembers,
    updateMember: changeMembers,
    removeMember: changeMembers,
  });
  Object.assign(server.maintenance, { promoteLearner: changeMembers, transferLeadership: changeMembers });
  const count = server.v3.keys.count.bind(server.v3.keys);
  vi.spyOn(server.v3.keys, "count").mockImplementation(function* (counted) {
    // Later counts are part of a read or a write.
    const pause = { isOver: onStep === null || steps.includes("count") };
    if (!pause.isOver) void onStep?.("count").then(() => (pause.isOver = true));
    while (!pause.isOver) yield;
    return yield* count(counted);
  });
  const watch = store.watch.bind(store);
  vi.spyOn(store, "watch").mockImplementation((...args) => {
    if (!steps.includes("park"))
      void onStep?.("park").then(() =>
        Promise.all([remove("/alice/q/k", "/alice/q/l"), putAll(["/alice/vacant/1"], null)]),
      );
    return watch(...args);
  });
  // oxlint-disable-next-line typescript/unbound-method -- the spy passes `this` on
  const { acquire: acquireNow } = ListingSlots.prototype;
  const acquire = vi.spyOn(ListingSlots.prototype, "acquire").mockImplementation(function (
    this: ListingSlots,
    holder,
  ) {
    void onStep?.("slot").then(() => holder.granted());
    return acquireNow.call(this, holder) && onStep === null;
  });
  onTestFinished(() => acquire.mockRestore());

  const reset = async (): Promise<void> => {
    await setRoles([role]);
    await remove("/", "0");
    const ids = ["1", "2"].map((id) => id.padStart(16, "0"));
    for (const id of ids)
      if (server.leases.local.get(id, null) === null)
        await server.v3.grant({ id, ttl: 600, keptDepth: 9 }, null);
    for (let at = 0; at < QUEUE.length; at += 128) await putAll(QUEUE.slice(at, at + 128), ids[0]!);
    await putAll(["/alice/small/1"], null);
    clock.advance(10); // a renewal then needs no timer
  };

  /** Makes a call and reads its first response. Returns its steps and the gist of that response. */
  const run = async (path: string, message: object, fault?: Fault) => {
    await reset();
    const client = new AbortController();
    if (fault?.at === BEFORE_CALL) await fault.inject(client);
    steps = [];
    onStep = async (step) => steps.push(step) - 1 === fault?.at && fault.inject(client);
    const request = {
      ...v3.requestOf(path, JSON.stringify(message), { authorization: token }),
      signal: client.signal,
    };
    pauseBefore("upload", request, "body");
    const response = await v3.handler(request);
    const isEndless = /watch|observe|snapshot/.test(path) && isStream(response.body);
    const reply = JSON.parse(await (isEndless ? firstLine(response.body) : bodyOf(response)));
    onStep = null;
    await expectNoLeaks();
    const { code, canceled, keys } = reply.result ?? (isEndless ? reply.error : reply);
    return { steps: steps.join(" "), result: { code, canceled, keys } };
  };

  return { v3, token, acquire, reset, run, revoke: () => setRoles([]) };
}

async function firstLine(body: unknown): Promise<string> {
  for await (const chunk of body as AsyncIterable<string>) return Buffer.from(chunk).toString();
  throw new Error("the stream has no response");
}
