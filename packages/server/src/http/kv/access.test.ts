// Checks the access rules of every route in the table and of the console. Requests are generated from the route
// declarations.

import { setImmediate } from "node:timers/promises";
import type { HttpResponse } from "@kv/rafthttp/http";
import * as fc from "fast-check";
import { expect, test, vi } from "vitest";
import { sampled } from "../../../../../testing/support/sampled.mjs";
import { z } from "zod";
import {
  clientIdentity,
  hasUnverifiedLogin,
  setVerifiedUser,
} from "../../../../http/src/runtime/client-identity.ts";
import { newRequest } from "../../entries/v2/request.ts";
import { localReads } from "../../streams/read-body.ts";
import { ManualClock } from "../../../../http/test/support/manual-clock.ts";
import { ReaderBudget } from "../call/reader-budget.ts";
import { bodyOf, fakeRequest } from "../../../test/support/http/fake-request.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";
import { startedServer } from "../../../test/support/http/started-server.ts";
import { consoleRoutes } from "../ui/api.ts";
import type { Route } from "../routing/route.ts";
import { tableRouter } from "../routing/router.ts";
import { routeDepsOf, routesOf, set, TestApi } from "../../../test/support/http/api.ts";

/** Has the name and the value of a lock's key, so that the console lists its directory as a lock. */
const LOCK_FILE = "/a/b/1";
const FILES = ["/a/x", "/a/b/y", LOCK_FILE, "/ab", "/c"];
const DIRECTORIES = ["/", "/a", "/a/b"];
const KEYS = [...DIRECTORIES, ...FILES];
/** Stands for the ID of the lease that each case creates. */
const LEASE = "LEASE";
/** No other number in a response is close to the lease's TTL. */
const LEASE_TTL = 55_555;
const LEASE_TIME = /\b5555[45]\b/;

/** Features whose requests vary in little but their key need fewer cases. */
const RUNS: Readonly<Record<string, number>> = {
  raw: 30,
  targets: sampled(30),
  consul: sampled(60),
  console: sampled(30),
};

const WRITE_ONLY = { read: [], write: ["/*"] };

const anyKey = fc.constantFrom("/", "/a/", "//a", "/a/../c", ...KEYS);
const patterns = fc.array(
  fc
    .tuple(fc.constantFrom("/", ...KEYS), fc.constantFrom("", "/", "*", "/*", "//*"))
    .map((parts) => parts.join("")),
  { maxLength: 3 },
);

const basic = (credentials: string) => ({ authorization: `Basic ${btoa(credentials)}` });
const secretOf = (file: string): string =>
  `${file === LOCK_FILE ? "00000000-0000-0000-0000-000000000000/" : ""}secret-${FILES.indexOf(file)}:80`;
const lineOf = ({ method, path }: Route): string => `${method} ${path}`;

function allRoutes(server: TestApi["server"]): readonly Route[] {
  const deps = routeDepsOf(server);
  const readers = new ReaderBudget({
    limitBytes: 1_000_000,
    clock: new ManualClock(),
    logger: silentLogger,
    metrics: deps.streamMetrics,
  });
  const consoleDeps = { ...deps, readers, reads: localReads(server.localState, deps.streamMetrics) };
  return [...routesOf(server), ...consoleRoutes(consoleDeps, false)];
}

test("a password on a public route leaves a new connection unverified, and a user's connection its own", async () => {
  await using api = await TestApi.start();
  await api.enableAuth();
  const [guest, fresh, used] = [{}, {}, {}];
  const send = async (socket: object, path: string, headers = basic("alice:secret")) =>
    api.handler(Object.assign(fakeRequest("GET", path, { headers }), { socket }));

  await api.handler(Object.assign(fakeRequest("GET", "/version"), { socket: guest }));
  await send(used, "/v2/keys/alice/a");
  for (const socket of [fresh, used]) await send(socket, "/version");

  expect([guest, fresh, used].map(hasUnverifiedLogin)).toEqual([false, true, false]);
  expect(clientIdentity(used)).toBe("user:alice");
});

test("every non-public route rejects a wrong password, and a large body without permissions, unread", async () => {
  await using api = await TestApi.start();
  await api.enableAuth();
  await api.send("DELETE /v2/auth/roles/guest", undefined, "root");
  const routes = allRoutes(api.server);
  for (const route of routes.filter(({ access }) => access !== "public")) {
    for (const credentials of [basic("root:wrong"), {}]) {
      const request = fakeRequest(route.method, route.path, {
        headers: { ...credentials, "content-length": "100000" },
      });
      const reads = [vi.spyOn(request, "latin1"), vi.spyOn(request.chunks, Symbol.asyncIterator)];
      expect((await api.handler(request)).status, lineOf(route)).toBe(route.dialect ? 403 : 401);
      for (const read of reads) expect(read).not.toHaveBeenCalled();
    }
  }
});

test("every root route that changes state or exports data logs its user", async () => {
  await using api = await TestApi.start();
  const notice = vi.fn<typeof silentLogger.notice>();
  const deps = { ...routeDepsOf(api.server), logger: { ...silentLogger, notice } };
  const unlogged: string[] = [];
  for (const { body: _, query: _query, ...route } of allRoutes(api.server).filter(
    ({ access }) => access === "root",
  )) {
    const router = tableRouter([{ ...route, handle: (call) => call.json({}) }], deps);
    notice.mockClear();
    const request = fakeRequest(route.method, route.path);
    setVerifiedUser(request, "root");
    await router(request);
    if (notice.mock.lastCall?.[1]?.["by"] !== "root") unlogged.push(lineOf(route));
  }
  expect(unlogged).toEqual([
    "GET /kv/leases",
    "POST /kv/verify",
    "GET /kv/top",
    "GET /kv/files",
    "GET /ui/api/leases",
  ]);
});

test.each<[line: string, role: string, body?: object | string]>([
  ["POST /kv/txn", "alice", { writes: [set("/alice/a", { lease: LEASE })] }],
  ["POST /kv/txn", "alice", { reads: [{ key: "/alice/a" }] }],
  [`PUT /kv/raw/alice/a?lease=${LEASE}`, "alice", "v"],
  ["GET /kv/raw/alice/a", "alice"],
  ["GET /kv/list/alice/a", "alice"],
  ["GET /kv/leases", "root"],
  ["DELETE /kv/leases?user=alice", "root"],
  ["GET /kv/backup", "root"],
])("%s is denied if the role %s is revoked during its read barrier", async (line, role, body) => {
  await using api = await TestApi.start();
  const lease = await api.grant(60);
  await api.enableAuth();
  const changeRoles = (change: object) =>
    api.send("PUT /v2/auth/users/alice", { user: "alice", ...change }, "root");
  if (role === "root") await changeRoles({ grant: [role] });
  const barrier = vi.spyOn(api.server, "readBarrier");
  barrier.mockImplementationOnce(async () => {
    await changeRoles({ revoke: [role] });
    barrier.mockClear(); // the revocation has its own
  });

  const [status] = await api.send(
    line.replace(LEASE, lease),
    body && JSON.stringify(body).replace(LEASE, lease),
    "alice",
  );

  expect([status, barrier.mock.calls.length, api.server.peek("/1/alice/a")]).toEqual([401, 0, null]);
});

/** The routes by request line. Each test sends requests to its own member. */
async function declaredRoutes(): Promise<[string, Route][]> {
  await using server = await startedServer(3);
  return allRoutes(server).map((route) => [lineOf(route), route]);
}

test.each(await declaredRoutes())(
  "%s exposes no key that /v2 denies, and no other user's lease",
  { timeout: 120_000 },
  async (_line, route) => {
    await using api = await TestApi.start();
    await api.enableAuth();
    const { server } = api;
    let successCount = 0;
    const check = async ({ role, kv, owner, leased, request }: Case): Promise<void> => {
      await server.do({
        ...newRequest("PUT", `/2/roles/${role}`),
        val: JSON.stringify({ role, permissions: { kv } }),
      });
      const { id } = await server.leases.grant(LEASE_TTL, owner);
      await resetKeys(api, leased, id);
      const user = role === "guest" ? undefined : role;
      const { unreadable, unwritable } = await deniedByV2(api, user);
      const stateOf = (file: string): unknown => [
        server.txn.read({ checks: [], reads: [`/1${file}`] }).reads,
        file === leased && server.metrics().txns?.renewed,
      ];
      const before = unwritable.map(stateOf);
      api.clock.advance(10); // a renewal then needs no timer

      const headers = user === undefined ? {} : basic(`${user}:secret`);
      const response = await api.handler(
        fakeRequest(route.method, request.url.replaceAll(LEASE, id), {
          headers,
          body: request.body.replaceAll(LEASE, id),
        }),
      );

      const text = await textOf(response);
      for (const file of unreadable) {
        for (const secret of [secretOf(file), btoa(secretOf(file))]) expect(text).not.toContain(secret);
        if (!decodeURIComponent(request.url + request.body).includes(file))
          expect(text).not.toMatch(new RegExp(`"/?${file.slice(1)}"`));
      }
      if (owner !== null && owner !== user) expect(text).not.toMatch(LEASE_TIME);
      expect(unwritable.map(stateOf)).toEqual(before);
      if (response.status < 300) successCount++;
    };
    const numRuns =
      route.access === "caller"
        ? (RUNS[route.path.startsWith("/ui/") ? "console" : (route.feature ?? "")] ?? sampled(200))
        : 5;
    const anyGrant = casesOf(route, anyKey, fc.record({ read: patterns, write: patterns }));
    await fc.assert(fc.property(anyGrant, check), { seed: 1, numRuns });
    // Random grants rarely match the request. These cover exactly the requested directory, or every key.
    const exactGrant = fc.constantFrom(...DIRECTORIES).chain((directory) => {
      const spellings = [directory, directory.replace(/\/?$/, "/")];
      const grants = fc.constantFrom(spellings, spellings, ["/*"]).map((all) => ({ read: all, write: all }));
      return casesOf(route, fc.constantFrom(...spellings), grants);
    });
    const writeOnly = casesOf(route, fc.constantFrom(...FILES), fc.constant(WRITE_ONLY));
    for (const cases of route.method === "GET" ? [exactGrant] : [exactGrant, writeOnly])
      await fc.assert(fc.property(cases, check), { seed: 1, numRuns: Math.min(numRuns, 30) });
    // A route whose generated requests are all invalid would pass without being tested.
    expect(successCount > 0).toBe(route.access !== "root");
  },
);

test.each([0, 3] as const)(
  "at level %i, a v2 write shows a stored value only if a GET does",
  async (level) => {
    await using api = await TestApi.start(level);
    await api.enableAuth();
    const options = [
      "value=v",
      "prevValue=guess",
      "prevIndex=1",
      "prevExist=true",
      "prevExist=false",
      "refresh=true&ttl=60",
      "dir=true",
      "recursive=true",
    ];
    const cases = fc.record({
      role: fc.constantFrom("alice", "guest"),
      read: fc.oneof(patterns, fc.constant(["/*"])),
      method: fc.constantFrom("PUT", "PUT", "POST", "DELETE"),
      key: fc.constantFrom(...KEYS, "/a/x/", "/c/d"),
      query: fc.subarray(options, { maxLength: 2 }),
    });
    let shownCount = 0;
    const property = fc.property(cases, async ({ role, read, method, key, query }) => {
      const put = (path: string, val: string) => api.server.do({ ...newRequest("PUT", path), val });
      await put(`/2/roles/${role}`, JSON.stringify({ role, permissions: { kv: { ...WRITE_ONLY, read } } }));
      for (const name of api.server.names("/1"))
        await api.server.do({ ...newRequest("DELETE", `/1/${name}`), recursive: true });
      for (const file of FILES) await put(`/1${file}`, secretOf(file));
      const user = role === "guest" ? undefined : role;
      const readable = JSON.stringify(await api.send(`GET /v2/keys${key}`, undefined, user));

      const text = JSON.stringify(
        await api.send(`${method} /v2/keys${key}?${query.join("&")}`, undefined, user),
      );

      const shown = FILES.map(secretOf).filter((secret) => text.includes(secret));
      expect(shown.filter((secret) => !readable.includes(secret))).toEqual([]);
      shownCount += shown.length;
    });
    await fc.assert(property, { seed: 1, numRuns: 400 });
    expect(shownCount).toBeGreaterThan(0);
  },
);

interface Case {
  /** The caller, whose role has the permissions `kv`. */
  readonly role: string;
  readonly kv: object;
  /** The owner of the lease, and the file that it holds. */
  readonly owner: string | null;
  readonly leased: string;
  readonly request: { readonly url: string; readonly body: string };
}

function casesOf(route: Route, keys: fc.Arbitrary<string>, kv: fc.Arbitrary<object>): fc.Arbitrary<Case> {
  return fc.record({
    role: fc.constantFrom("alice", "guest"),
    kv,
    owner: fc.constantFrom(null, "alice", "root"),
    leased: fc.constantFrom(...FILES),
    request: requestsOf(route, keys),
  });
}

async function resetKeys(api: TestApi, leased: string, lease: string): Promise<void> {
  await api.txn(
    { writes: api.server.names("/1").map((key) => ({ op: "delete", key, recursive: true })) },
    "root",
  );
  const writes = FILES.map((file) =>
    set(file, { value: secretOf(file), lease: file === leased ? lease : undefined }),
  );
  expect((await api.txn({ writes }, "root"))[0]).toBe(200);
}

/** Returns the files that no spelling of a v2 request lets the user read, and those that none lets it write. */
async function deniedByV2(
  api: TestApi,
  user?: string,
): Promise<{ unreadable: string[]; unwritable: string[] }> {
  const send = (method: string, key: string, query = "") =>
    Promise.all(
      [key.replace(/\/$/, ""), key.replace(/\/?$/, "/")].map((path) =>
        api.send(`${method} /v2/keys${path}${query}`, undefined, user),
      ),
    );
  const visible = JSON.stringify(await Promise.all(KEYS.map((key) => send("GET", key))));
  const writes = await Promise.all(FILES.map((file) => send("PUT", file, "?prevExist=false")));
  return {
    unreadable: FILES.filter((file) => !visible.includes(secretOf(file))),
    unwritable: FILES.filter((_, i) => writes[i]?.every(([status]) => status === 401)),
  };
}

function requestsOf(
  { path, query, body, dialect }: Route,
  keys: fc.Arbitrary<string>,
): fc.Arbitrary<Case["request"]> {
  // Consul's flags have no value, and a blocking query would not return.
  const flags = fc
    .subarray(["recurse", "keys", "raw", "stale"])
    .map((names) => Object.fromEntries(names.map((name) => [name, ""])));
  const queries = dialect
    ? flags
    : valuesOf({ ...z.toJSONSchema(query ?? z.object({})), required: [] }, keys);
  const bodies = body ? valuesOf(z.toJSONSchema(body.schema, { io: "input" }), keys) : fc.constant({});
  return fc.tuple(keys, queries, bodies).map(([key, parameters, json]) => {
    const pairs = Object.entries(parameters ?? {}).flatMap(([name, values]) =>
      [values].flat().map((value) => `${name}=${encodeURIComponent(String(value))}`),
    );
    return {
      url: `${path.replace("/*", key).replace(/:\w+/, LEASE)}?${pairs.join("&")}`,
      body: JSON.stringify(json),
    };
  });
}

/** Generates values of a JSON schema. Every free-form string is a key. */
function valuesOf(
  schema: z.core.JSONSchema._JSONSchema | undefined,
  keys: fc.Arbitrary<string>,
): fc.Arbitrary<unknown> {
  if (typeof schema !== "object") return keys;
  const variants = schema.oneOf ?? schema.anyOf;
  if (variants) return fc.oneof(...variants.map((variant) => valuesOf(variant, keys)));
  if (schema.enum ?? schema.const) return fc.constantFrom(...(schema.enum ?? [schema.const]));
  if (schema.type === "boolean") return fc.boolean();
  if (schema.type === "integer") return fc.integer({ min: 1, max: 60 });
  if (schema.type === "array") return fc.array(valuesOf([schema.items].flat()[0], keys), { maxLength: 2 });
  if (schema.type !== "object") return schema.pattern === undefined ? keys : fc.constant(LEASE);
  // Base64 fields exclude their plain forms, and most numeric options only narrow or fail a request.
  const fields = Object.entries(schema.properties ?? {}).filter(([name]) => !name.endsWith("Base64"));
  const entries = fields.map(([name, field]) => {
    const weight = schema.required?.includes(name)
      ? 0
      : typeof field === "object" && field.type === "integer"
        ? 16
        : 1;
    return fc.oneof(
      { weight, arbitrary: fc.constant([]) },
      { weight: 4, arbitrary: valuesOf(field, keys).map((value) => [[name, value]]) },
    );
  });
  return fc.tuple(...entries).map((chosen) => Object.fromEntries(chosen.flat()));
}

/** Reads a body until it is complete or, like a watch stream, idle. */
async function textOf(response: HttpResponse): Promise<string> {
  const { body } = response;
  if (!(body instanceof Object && Symbol.asyncIterator in body)) return bodyOf(response);
  const chunks = body[Symbol.asyncIterator]();
  let text = "";
  for (;;) {
    const next = await Promise.race([chunks.next(), idle()]);
    if (next === null || next.done === true) break;
    text += Buffer.from(next.value).toString();
  }
  await chunks.return?.();
  return text;
}

async function idle(): Promise<null> {
  for (let i = 0; i < 10; i++) await setImmediate();
  return null;
}
