// Checks the access rules of every method in the table against /v2. Requests are generated from the methods' schemas.
//
// Each request runs twice: with all keys, and without those that /v2 denies to the caller. The responses must not
// differ, so a count, a comparison or an error cannot reveal such a key either.

import { setImmediate } from "node:timers/promises";
import { pathOfKey } from "@kv/store/internal";
import * as fc from "fast-check";
import { expect, test, vi } from "vitest";
import { sampled } from "../../../../../testing/support/sampled.mjs";
import { exportAccounts } from "../../auth/takeover/etcd-accounts.ts";
import { newRequest } from "../../entries/v2/request.ts";
import type { Field, Schema } from "../../entries/v3/schema.ts";
import { bodyOf } from "../../../test/support/http/fake-request.ts";
import { declaredMethods, put, V3Client } from "../../../test/support/http/v3-client.ts";

/** `/a` is stored as `/a/~value`, and a put of `/f/x` has to move `/f`. */
const KEYS = ["/a", "/a/x", "/a/_h", "/a/", "/a/b/y", "/ab", "/f", "r/x"];
const FILES = KEYS.map((key) => (key === "/a" ? "/a/~value" : pathOfKey(key)));
const DIRECTORIES = ["/a", "/a/b", "/~relative", "/~relative/r"];

/** No other number in a response is close to the TTL of the lease 1. */
const LEASE_TTL = 55_555;
const LEASE_TIME = /"5555\d"/;
/** Stand for revisions, which differ between runs. */
const [BEFORE, CREATED] = ["BEFORE", "CREATED"];

/** These methods must succeed without credentials, and may reveal nothing about keys. */
const PUBLIC = ["Alarm", "Authenticate", "Check", "MemberList", "Status"];

const anyKey = fc.constantFrom(...KEYS, "/a/b", "/f/x", "/f/x", "/a/new", "r", "/", "\0");
const ranges = anyKey.chain((key) =>
  fc
    .constantFrom("", "", key.replace(/\/$/, "0"), `${key}0`, "/b", "\0")
    .map((end) => ({ key: btoa(key), range_end: btoa(end) })),
);
const patterns = fc.array(
  fc.oneof(
    fc
      .tuple(fc.constantFrom(...FILES, ...DIRECTORIES, "/f/x"), fc.constantFrom("", "/", "*", "/*"))
      .map((parts) => parts.join("")),
    fc.constantFrom("/a/*", "/a*", "/a/_*", "/a/~*", "/~rel*", "/*"),
  ),
  { maxLength: 4 },
);
const grants = fc.oneof(
  fc.record({ read: patterns, write: patterns }),
  patterns.map((all) => ({ read: all, write: all })),
);

interface Case {
  readonly role: string;
  readonly kv: object;
  /** The owner of the lease 1, and the key that it holds. */
  readonly owner: string | null;
  readonly leased: string;
  readonly request: object;
}

const METHODS = await declaredMethods();

test("only known methods are public, and every other one has a JSON path to test it through", () => {
  const open = METHODS.filter(([, { access, paths }]) => access === "public" || paths.length === 0);
  expect(open.map(([name]) => name.split("/").at(-1) ?? "").toSorted()).toEqual(PUBLIC);
});

test("every other method rejects a bad token, and a large body without permissions, unread", async () => {
  const { v3 } = await V3Client.withUsers();
  await v3.setRole("guest", []);
  for (const [name, { paths }] of METHODS.filter(([, { access }]) => access !== "public")) {
    for (const [authorization, status] of [
      ["bad.1", 401],
      ["", 400],
    ] as const) {
      const request = v3.requestOf(paths[0] ?? "", "{}", { authorization, "content-length": "100000" });
      const reads = [vi.spyOn(request, "body"), vi.spyOn(request.chunks, Symbol.asyncIterator)];
      expect((await v3.handler(request)).status, name).toBe(status);
      for (const read of reads) expect(read).not.toHaveBeenCalled();
    }
  }
});

test.each(METHODS.filter(([, { paths }]) => paths.length > 0))(
  "%s reveals and changes nothing that /v2 denies",
  { timeout: 120_000 },
  async (name, method) => {
    const { v3, root, alice } = await V3Client.withUsers();
    const { server } = v3.api;
    let successCount = 0;

    const reset = async ({ owner, leased }: Case, keys: readonly string[]) => {
      for (const { id } of server.leases.local.all()) await server.leases.revoke(id, null);
      await v3.post("/kv/deleterange", { key: "\0", range_end: "\0" }, root);
      await server.v3.grant({ id: "0000000000000001", ttl: LEASE_TTL, keptDepth: 9 }, owner);
      const before = server.etcdIndex + 1;
      const success = keys.map((key) => put(key, { value: secretOf(key), lease: Number(key === leased) }));
      expect(await v3.post("/kv/txn", { success }, root)).toMatchObject({ status: 200 });
      return (text: string) =>
        text.replaceAll(BEFORE, String(before)).replaceAll(CREATED, String(server.etcdIndex));
    };

    const check = async (given: Case): Promise<void> => {
      const { role, kv, owner, leased, request } = given;
      const [user, token] = role === "guest" ? [undefined, ""] : [role, alice];
      await server.do({
        ...newRequest("PUT", `/2/roles/${role}`),
        val: JSON.stringify({ role, permissions: { kv } }),
      });
      const send = (fill: (text: string) => string) =>
        exchange(v3, method.paths[0] ?? "", fill(JSON.stringify(request)), token);
      const fill = await reset(given, KEYS);
      const unreadable = await deniedByV2(v3, "GET", FILES, user);
      const unwritable = await deniedByV2(v3, "PUT", [...FILES, ...DIRECTORIES], user);
      const stateOf = (path: string): unknown => [
        server.localState.store.peekNode(`/1${path}`)?.modifiedIndex,
        path === FILES[KEYS.indexOf(leased)] && server.metrics().txns?.renewed,
      ];
      const before = unwritable.map(stateOf);

      const accounts = accountsOf(v3);

      const text = await send(fill);

      expect(accountsOf(v3)).toEqual(accounts);
      // A user may read its own user and role. Every other request gets the same denial, whichever names exist.
      if (/Auth\/(?!Authenticate)/.test(name)) {
        const isOwn = name.endsWith("Get") && Object.values(request)[0] === user;
        expect(JSON.parse(text).code).toBe(isOwn ? undefined : user === undefined ? 3 : 7);
      }

      const hidden = KEYS.filter((_, at) => unreadable.includes(FILES[at] ?? ""));
      for (const key of hidden) {
        expect(text).not.toContain(btoa(secretOf(key)));
        // A role names its keys whether or not they exist, which the second run checks.
        if (!name.endsWith("RoleGet") && !JSON.stringify(request).includes(btoa(key)))
          expect(text).not.toContain(`"${btoa(key)}"`);
      }
      const isShared =
        user !== undefined &&
        !(hidden.includes(leased) && unwritable.includes(FILES[KEYS.indexOf(leased)] ?? ""));
      if (owner !== null && owner !== user && !isShared) expect(text).not.toMatch(LEASE_TIME);
      expect(unwritable.map(stateOf)).toEqual(before);
      const created = filesBelow(v3, "").filter((file) => !FILES.includes(file));
      expect(await deniedByV2(v3, "PUT", created, user)).toEqual([]);
      if (/"code":|"canceled"|^$/.test(text)) return;
      successCount++;
      const kept = KEYS.filter((key, at) => !hidden.includes(key) || !unwritable.includes(FILES[at] ?? ""));
      if (method.access === "caller") expect(masked(await send(await reset(given, kept)))).toBe(masked(text));
    };

    const cases = messagesOf(method.request, 0).chain((request) =>
      fc.record({
        role: fc.constantFrom("alice", "guest"),
        kv: fc.oneof(grants, grants, fc.constant(exactGrantFor(request))),
        owner: fc.constantFrom(null, "alice", "root"),
        leased: fc.constantFrom(...KEYS),
        request: fc.constant(request),
      }),
    );
    const numRuns = method.access !== "caller" ? 5 : sampled(name.endsWith("Txn") ? 250 : 70);
    await fc.assert(fc.property(cases, check), { seed: 1, numRuns });
    // Few random grants let a lock or an election succeed, so these cases permit its directory.
    const kv = { read: ["/a/*"], write: ["/a/*"] };
    if (method.request.fields[0]?.name === "name" && method.access === "caller")
      for (const key of ["/a/b", "/a/new"])
        await check({ role: "alice", kv, owner: null, leased: "/f", request: { name: btoa(key) } });
    // A method whose generated requests all fail would pass without being tested.
    expect(successCount > 0).toBe(method.access !== "root" && !name.endsWith("Authenticate"));
  },
);

/** Random grants rarely match a request. This one covers exactly its keys, and none of their ancestors. */
function exactGrantFor(request: object): object {
  const keys = JSON.stringify(request).match(/(?<="key":")[^"]+/g) ?? [];
  const paths = keys.map((key) => pathOfKey(atob(key)));
  return { read: paths, write: paths };
}

function accountsOf({ api: { server } }: V3Client): object {
  return exportAccounts({
    peek: (path) => server.peek(path),
    peekNode: (path) => server.localState.store.peekNode(path),
  });
}

function secretOf(key: string): string {
  return `secret-${KEYS.indexOf(key)}`;
}

/** Removes the numbers that differ between two runs, and the keys that end in a random lease ID. */
function masked(text: string): string {
  return text
    .replaceAll(/"(\w*rev(?:ision)?|ID|TTL|lease)":"\d+"/g, "$1")
    .replaceAll(/"key":"[^"]{20,}"/g, "key");
}

function filesBelow(v3: V3Client, path: string): string[] {
  const { server } = v3.api;
  if (server.peek(`/1${path}`) !== null) return [path];
  return server.names(`/1${path}`).flatMap((name) => filesBelow(v3, `${path}/${name}`));
}

/** Returns the existing paths for which /v2 denies a method in both spellings. The PUT changes nothing. */
async function deniedByV2(
  v3: V3Client,
  method: string,
  paths: readonly string[],
  user?: string,
): Promise<string[]> {
  const isDenied = async (path: string): Promise<boolean> =>
    (await v3.api.send(`${method} /v2/keys${encodeURI(path)}?prevExist=false`, undefined, user))[0] === 401;
  const denials = await Promise.all(
    paths.map(async (path) => (await isDenied(path)) && isDenied(`${path}/`)),
  );
  return paths.filter((_, at) => denials[at]);
}

/** Returns the response's text. The client leaves once the call is idle, as a watch or a queued lock is. */
async function exchange(v3: V3Client, path: string, json: string, authorization: string): Promise<string> {
  const controller = new AbortController();
  v3.api.clock.advance(10); // a renewal then needs no timer
  const pending = Promise.resolve(
    v3.handler({ ...v3.requestOf(path, json, { authorization }), signal: controller.signal }),
  );
  if ((await Promise.race([pending, idle()])) === null) controller.abort();
  const response = await pending;
  const { body } = response;
  if (!(body instanceof Object && Symbol.asyncIterator in body)) return bodyOf(response);
  const chunks = body[Symbol.asyncIterator]();
  let text = "";
  for (;;) {
    const next = await Promise.race([chunks.next(), idle()]);
    if (next === null || next.done === true) break;
    text += Buffer.from(next.value).toString();
  }
  controller.abort();
  await chunks.return?.();
  return text;
}

async function idle(): Promise<null> {
  for (let i = 0; i < 100; i++) await setImmediate();
  return null;
}

/** Generates the JSON of a message. If all its fields are requests, exactly one is set. */
function messagesOf({ fields }: Schema, depth: number): fc.Arbitrary<object> {
  const usable = fields.filter(({ name }) => name !== "requestTxn" || depth < 2);
  const entries = usable.map((field) => valuesOf(field, depth).map((value) => ({ [field.json]: value })));
  if (fields.length > 1 && fields.every(({ name }) => /request/i.test(name))) return fc.oneof(...entries);
  const range = fields.some(({ name }) => name === "rangeEnd") ? ranges : fc.constant({});
  return fc.tuple(...entries, range).map((parts) => Object.assign({}, ...parts));
}

function valuesOf(field: Field, depth: number): fc.Arbitrary<unknown> {
  if (field.isRepeated) return fc.array(valuesOf({ ...field, isRepeated: false }, depth), { maxLength: 2 });
  if (field.type === "message") return messagesOf(field.schema(), depth + 1);
  if (field.type === "enum") return fc.constantFrom(...field.names);
  if (field.type === "bool") return fc.constantFrom(false, false, true);
  if (field.type === "lease") return fc.constantFrom(0, 1, 1);
  if (field.name === "value") return fc.constantFrom("", btoa("secret-3"));
  if (field.type === "string" && /^(name|user|role)$/.test(field.name))
    return fc.constantFrom("alice", "alice", "root", "guest", "missing", "");
  if (field.type === "bytes" || field.type === "value" || field.type === "string") return anyKey.map(btoa);
  if (field.name === "startRevision") return fc.constant(BEFORE);
  return field.name === "rev" || field.name === "revision" ? fc.constantFrom(0, CREATED) : fc.constant(0);
}
