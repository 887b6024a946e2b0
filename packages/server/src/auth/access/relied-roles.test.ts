import * as fc from "fast-check";
import { expect, test, vi } from "vitest";
import { sampled } from "../../../../../testing/support/sampled.mjs";
import { newRequest } from "../../entries/v2/request.ts";
import { put, V3Client } from "../../../test/support/http/v3-client.ts";

const USER = "/2/users/alice";
const KEYS = ["/a", "/a/x", "/a/x/y", "/b"];

/** Starts a member with the key `/a`, on which alice has one role for each entry of `roles`. */
async function memberWith(roles: readonly { read: string[]; write: string[]; isRange?: boolean }[]) {
  const { v3, root, alice } = await V3Client.withUsers();
  const { server } = v3.api;
  const store = (path: string, record: object) =>
    server.do({ ...newRequest("PUT", path), val: JSON.stringify(record) });
  for (const [at, { isRange, ...kv }] of roles.entries()) {
    await store(`/2/roles/r${at}`, { role: `r${at}`, ...(!isRange && { permissions: { kv } }) });
    for (const [type, patterns] of isRange ? Object.entries(kv) : [])
      for (const key of patterns) {
        const range = key.endsWith("/*")
          ? { key: key.slice(0, -1), range_end: `${key.slice(0, -2)}0` }
          : { key };
        const perm = { permType: type.toUpperCase(), ...range };
        expect(await v3.post("/auth/role/grant", { name: `r${at}`, perm }, root)).toMatchObject({
          status: 200,
        });
      }
  }
  await store(USER, { ...JSON.parse(server.peek(USER)!), roles: roles.map((_, at) => `r${at}`) });
  await v3.post("/kv/put", { key: "/a" }, root);
  return { v3, server, root, alice };
}

const key = fc.constantFrom(...KEYS);
const patterns = fc.subarray([...KEYS, "/a/*", "/a/x/*", "/*"], { maxLength: 3 });
const role = fc.record({ read: patterns, write: patterns, isRange: fc.boolean() });
const operation = fc.oneof(
  fc.tuple(key, fc.boolean()).map(([name, prev_kv]) => put(name, { prev_kv })),
  key.map((name) => ({ request_delete_range: { key: name } })),
  key.map((name) => ({ request_range: { key: name } })),
  key.map((name) => ({ request_txn: { success: [put(name)] } })),
);
const some = <T>(item: fc.Arbitrary<T>) => fc.array(item, { maxLength: 1 });
const write = fc.oneof(
  fc.record({ compare: some(fc.record({ key })), success: some(operation), failure: some(operation) }),
  fc.record({
    checks: some(fc.record({ key, exists: fc.boolean() })),
    reads: some(fc.record({ key })),
    writes: fc.tuple(key).map(([name]) => [{ op: "delete", key: name, recursive: name === "/a/x" }]),
  }),
);

const cases = await fc.sample(
  fc.tuple(fc.array(role, { minLength: 2, maxLength: 3 }), fc.array(write, { minLength: 30, maxLength: 30 })),
  {
    seed: 118,
    numRuns: sampled(40),
  },
);

test.each(cases)(
  "a write right after the deletion of a role acts as if the member had known of it (%#)",
  async (roles, bodies) => {
    const members = [await memberWith(roles), await memberWith(roles)];
    for (const [at, body] of bodies.entries()) {
      const outcomes = [];
      for (const { v3, server, root, alice } of members) {
        const path = `/2/roles/r${at % roles.length}`;
        const undo = { ...newRequest("PUT", path), val: server.peek(path)! };
        const deleting = server.do(newRequest("DELETE", path));
        if (outcomes.length === 0) await deleting;
        const { status } =
          "writes" in body
            ? { status: (await v3.api.send("POST /kv/txn", body, "alice"))[0] }
            : await v3.post("/kv/txn", { ...body, success: [...body.success, put("/a/x/z")] }, alice);
        await deleting;
        await server.do(undo);
        outcomes.push([status, (await v3.post("/kv/range", { key: "/", range_end: "0" }, root)).kvs]);
      }
      expect(outcomes[1], JSON.stringify({ roles, at, body })).toEqual(outcomes[0]);
    }
  },
);

test("a write has guards only on the roles that it needs", async () => {
  const roles = Array.from({ length: 10 }, (_, at) => ({ read: [`/r${at}/*`], write: [`/r${at}/*`] }));
  roles[0] = { read: [], write: ["/r1/deep/*", "/split/*"] };
  roles[2]!.read.push("/split/*");
  const { v3, server, root, alice } = await memberWith(roles);
  await v3.post("/lease/grant", { ID: 1, TTL: 60 }, alice);
  await v3.post("/lease/grant", { ID: 2, TTL: 60 }, root);
  await v3.post("/kv/put", { key: "/r9/held", lease: 2 }, root);
  const peekNode = vi.spyOn(server.localState.store, "peekNode");
  const guardedRoles = async (send: () => Promise<unknown>) => {
    peekNode.mockClear();
    await send();
    return [...new Set(peekNode.mock.calls.flatMap(([path]) => /^\/2\/roles\/(.*)/.exec(path)?.[1] ?? []))];
  };
  const txn = (...success: object[]) => guardedRoles(() => v3.post("/kv/txn", { success }, alice));

  expect(await txn(put("/r7/a"))).toEqual(["r7"]);
  expect(await txn(put("/r1/deep/a"))).toEqual(["r1"]); // r0 could not change /r1 itself
  expect(await txn(put("/split/a", { prev_kv: true }))).toEqual(["r0", "r2"]);
  expect(await txn(put("/r3/a", { lease: 1 }), put("/r5/a"))).toEqual(["r3", "r5"]);
  expect(await txn(put("/r3/b", { lease: 2 }))).toContain("r9"); // which permits the lease's other key
  expect(await guardedRoles(() => v3.api.send("PUT /kv/raw/r4/a", "v", "alice"))).toEqual(["r4"]);
});
