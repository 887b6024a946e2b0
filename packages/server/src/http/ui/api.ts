// The routes of the web console's private API. They are tied to the console build and may change, so the OpenAPI
// description omits them.

import { z } from "zod";
import type { MemberServer } from "../../api/server-api.ts";
import type { LocalReads } from "../../streams/read-body.ts";
import { integer, repeated } from "../routing/params.ts";
import { provide, route, type RouteDeps, type Route } from "../routing/route.ts";
import { localLeases } from "../call/lease-access.ts";
import type { ReaderBudget } from "../call/reader-budget.ts";
import { clusterView } from "./cluster-view.ts";
import { directoryExpiry } from "./directory-expiry.ts";
import { groupAt } from "./event-group.ts";
import { listInstances, listLocks } from "./holders.ts";
import { countKeys } from "./key-count.ts";
import { KeyReader } from "./key-reader.ts";
import { listLeases } from "./lease-list.ts";
import { listNames } from "./names.ts";
import { Search } from "./search.ts";

const TEXT_LIMIT_UNITS = 1_000;
const PAGE_ROWS_MAX = 100;

const READ = { method: "GET", audit: null, responses: () => ({}) } as const;

/** Dependencies of the `/ui/api` routes. */
export interface ConsoleApiDeps extends RouteDeps {
  readonly readers: ReaderBudget;
  readonly reads: LocalReads;
}

/** Creates the routes under `/ui/api`. */
export function consoleRoutes(deps: ConsoleApiDeps, isReadOnly: boolean): Route[] {
  const { server, authorizer } = deps;
  const member = server.mode === "gateway" ? null : server;
  const reader = new KeyReader(server, deps.readers);
  const text = z.string().max(TEXT_LIMIT_UNITS);
  const pageQuery = z.strictObject({
    key: repeated(z.string()),
    text: text.default(""),
    start: integer.default(0),
    limit: integer.pipe(z.int().max(PAGE_ROWS_MAX)).default(PAGE_ROWS_MAX),
  });
  const leasesRoute: Route<MemberServer> = route({
    ...READ,
    path: "/ui/api/leases",
    id: "consoleLeases",
    summary: "List leases",
    access: "root",
    query: pageQuery.omit({ key: true }),
    handle: async (call, { query }, provider) => call.json(await listLeases(localLeases(provider), query)),
  });
  return [
    route({
      ...READ,
      path: "/ui/api/me",
      id: "consoleIdentity",
      summary: "Identify the caller, or report that its credentials are wrong",
      access: "public",
      handle: async (call) =>
        call.json({
          ...(await authorizer.identify(call.request.header("authorization"), call.request)),
          hasValueFiles: undefined,
          isReadOnly,
          isGateway: member === null,
          index: server.etcdIndex,
        }),
    }),
    route({
      ...READ,
      path: "/ui/api/cluster",
      id: "consoleCluster",
      summary: "Get the status of all members",
      access: "public",
      handle: async (call) => call.json(await clusterView(server)),
    }),
    route({
      ...READ,
      path: "/ui/api/ages",
      id: "consoleAges",
      summary: "Get the approximate ages of store indexes",
      access: "caller",
      handle(call) {
        call.caller.requireAny("read");
        return call.json({ ranges: member?.indexAges(Number(deps.now() / 1_000_000n)) ?? [] });
      },
    }),
    route({
      ...READ,
      path: "/ui/api/group",
      id: "consoleGroup",
      summary: "Get the extent of the transaction at an index",
      access: "caller",
      query: z.strictObject({ index: integer }),
      handle(call, { query }) {
        call.caller.requireAny("read");
        return call.json({ group: groupAt(deps.reads.local.store.changes, query.index) });
      },
    }),
    route({
      ...READ,
      path: "/ui/api/names/*",
      id: "consoleNames",
      summary: "List the names in a directory",
      access: "caller",
      handle: (call) => listNames(call, server, deps.reads),
    }),
    route({
      ...READ,
      path: "/ui/api/count/*",
      id: "consoleCount",
      summary: "Count the keys below a directory",
      access: "caller",
      handle: async (call) => call.json(await countKeys(call, reader, deps.reads.local)),
    }),
    route({
      ...READ,
      path: "/ui/api/expiry/*",
      id: "consoleExpiry",
      summary: "Get the directory TTL that limits a key's lifetime",
      access: "caller",
      query: z.strictObject({ since: integer.optional() }),
      handle: async (call, { query }) =>
        call.json(await directoryExpiry(call, query.since, deps.reads, deps.now)),
    }),
    route({
      ...READ,
      path: "/ui/api/find/*",
      id: "consoleFind",
      summary: "Search paths and values",
      access: "caller",
      query: z.strictObject({ text: text.min(1) }),
      async handle(call, { query }) {
        const search = new Search(query.text);
        await reader.visit(call, call.param, search);
        return call.json({ hits: search.hits, hasMore: search.isDone() });
      },
    }),
    route({
      ...READ,
      path: "/ui/api/instances",
      id: "consoleInstances",
      summary: "List service instances",
      access: "caller",
      query: pageQuery,
      handle: async (call, { query }) => call.json(await listInstances(call, query, { server, reader })),
    }),
    route({
      ...READ,
      path: "/ui/api/locks",
      id: "consoleLocks",
      summary: "List locks with their holders and waiters",
      access: "caller",
      query: pageQuery,
      handle: async (call, { query }) => call.json(await listLocks(call, query, { server, reader })),
    }),
    ...provide([leasesRoute], member),
  ];
}
