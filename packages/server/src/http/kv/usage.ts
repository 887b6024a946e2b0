// The routes that show who uses what: /kv/top, /kv/usage and /kv/quotas.
// A user sees the directories that it may read recursively. Everything else requires root.

import type { HttpResponse } from "@kv/rafthttp/http";
import { ErrorCode, EtcdError } from "@kv/store";
import { z } from "zod";
import type { QuotaKind, QuotaStatus, UsageService } from "../../api/usage-api.ts";
import { audit } from "../../auth/access/audit-record.ts";
import { recordPath, USERS } from "../../auth/accounts/auth-records.ts";
import { isPermitted, type Identity } from "../../auth/access/identity.ts";
import type { KeyAccess } from "../../auth/accounts/role.ts";
import type { Outcome } from "../../entries/once/outcome.ts";
import { completing, pendingWriteOf } from "../../propose/pending-write.ts";
import { clientRowsSchema } from "../../usage/client-rows.ts";
import type { RouteCall } from "../routing/route-call.ts";
import { cleanKey } from "../routing/coding.ts";
import { invalidField, jsonBody, staleFlag } from "../routing/params.ts";
import { route, type Route } from "../routing/route.ts";

/** Bounds the memory of the quota table. */
const NAME_MAX_UNITS = 512;

const readQuery = z.strictObject({ stale: staleFlag });
const quotaBody = z.strictObject({ limit: z.int().nonnegative() });

const QUOTA_RESOURCES = [
  { kind: "bytes", path: "/kv/quotas/bytes/*", noun: "DirectoryQuota", what: "the bytes of a directory" },
  { kind: "leases", path: "/kv/quotas/leases/:user", noun: "LeaseQuota", what: "the leases of a user" },
] as const;

/** Creates the routes of usage reports. */
export function usageRoutes(): Route<UsageService>[] {
  const common = { method: "GET", feature: "usage", access: "root", audit: null } as const;
  return [
    route({
      ...common,
      path: "/kv/top",
      id: "listTopClients",
      summary: "List the heaviest clients of all members; requires root",
      responses: () => ({
        200: z.object({
          clients: clientRowsSchema(),
          missing: z.array(z.string()).describe("The members that did not report."),
        }),
      }),
      handle: async (call, _, usage) => call.json(await usage.top()),
    }),
    route({
      ...common,
      path: "/kv/usage/*",
      id: "getUsage",
      summary: "Get the memory use of a directory and its 100 largest children",
      access: "caller",
      query: readQuery,
      responses() {
        const counts = { keys: z.int(), bytes: z.int(), quotaBytes: z.int().optional() };
        const node = z.object({ key: z.string(), dir: z.boolean(), ...counts });
        return { 200: node.extend({ budgetBytes: z.int(), childCount: z.int(), children: z.array(node) }) };
      },
      handle: (call, { query }, usage) => showDirectory(call, usage, query.stale),
    }),
  ];
}

/** Creates the routes of quotas. */
export function quotaRoutes(): Route<UsageService>[] {
  const common = { feature: "quotas", access: "root" } as const;
  return [
    route({
      ...common,
      method: "GET",
      path: "/kv/quotas",
      id: "listQuotas",
      summary: "List the quotas that the caller may see, and their use",
      access: "caller",
      audit: null,
      query: readQuery,
      responses: () => ({ 200: enforcementSchema().extend({ quotas: z.array(quotaSchema()) }) }),
      handle: (call, { query }, usage) => listQuotas(call, usage, query.stale),
    }),
    ...QUOTA_RESOURCES.flatMap(({ kind, path, noun, what }): Route<UsageService>[] => [
      route({
        ...common,
        method: "PUT",
        path,
        id: `set${noun}`,
        summary: `Limit ${what}; requires root and feature level 3`,
        audit: "changed",
        body: jsonBody(quotaBody),
        responses: () => ({ 200: enforcementSchema().extend({ quota: quotaSchema() }) }),
        handle: (call, { body }, usage) => setQuota(call, usage, kind, body.limit),
      }),
      route({
        ...common,
        method: "DELETE",
        path,
        id: `remove${noun}`,
        summary: `Remove the limit on ${what}; requires root and feature level 3`,
        audit: "deleted",
        responses: () => ({ 200: z.object({}) }),
        replay: (call, outcome) => removalResponse(call, kind, outcome),
        handle: (call, _, usage) => removeQuota(call, usage, kind),
      }),
    ]),
  ];
}

async function showDirectory(call: RouteCall, usage: UsageService, stale: boolean) {
  const key = cleanKey(call.param || "/");
  const { identity } = await call.prepareRead(stale, (caller) => caller.require(subtreeRead(key)));
  return call.json(await usage.directory(key, { listsHidden: identity.isRoot }));
}

async function listQuotas(call: RouteCall, usage: UsageService, stale: boolean) {
  const { identity } = await call.prepareRead(stale, (caller) => caller.requireAny("read"));
  const isVisible = ({ kind, name }: QuotaStatus): boolean =>
    kind === "leases" ? name === identity.name : isListable(identity, name);
  const quotas = usage.quotas().filter((quota) => identity.isRoot || isVisible(quota));
  return call.json({ quotas, unenforcedBy: [] });
}

/** @throws {EtcdError} 209 if the user does not exist. */
export function requireUser(call: RouteCall, name: string): void {
  if (call.store.peekNode(recordPath(USERS, name)) === null)
    throw invalidField(`user ${name} does not exist`);
}

async function setQuota(call: RouteCall, usage: UsageService, kind: QuotaKind, limit: number) {
  audit(call.request, { keys: null, details: { limit } }); // the request writes no key
  const name = quotaName(call, kind);
  await call.readBarrier();
  // A quota for a misspelled name would protect nothing.
  if (kind === "leases") requireUser(call, name);
  const response = call.json({ quota: usage.statusWith(kind, name, limit), unenforcedBy: [] });
  await usage.setQuota(kind, name, limit, completing(call.request, response));
  return response;
}

async function removeQuota(call: RouteCall, usage: UsageService, kind: QuotaKind) {
  audit(call.request, { keys: null });
  const context = pendingWriteOf(call.request)?.context();
  return removalResponse(call, kind, await usage.removeQuota(kind, quotaName(call, kind), context));
}

function removalResponse(
  call: RouteCall,
  kind: QuotaKind,
  { index, writes }: Pick<Outcome, "index" | "writes">,
): HttpResponse {
  if (writes?.[0]?.modifiedIndex !== null) return call.json({});
  call.isAudited = false;
  const cause = `no quota is set for ${quotaName(call, kind)}`;
  return call.error(new EtcdError(ErrorCode.KeyNotFound, cause, index));
}

function quotaName({ param }: RouteCall, kind: QuotaKind): string {
  if (param.length > NAME_MAX_UNITS || !param.isWellFormed())
    throw invalidField(`the name of a quota must be valid UTF-8 of at most ${NAME_MAX_UNITS} characters`);
  return kind === "bytes" ? cleanKey(param) : param;
}

function subtreeRead(key: string): KeyAccess {
  return { key, isWrite: false, recursive: true };
}

/** Whether the caller may read a directory, and its permissions already name any hidden part of the path. */
function isListable(identity: Identity, key: string): boolean {
  const hiddenEnd = key.includes("/_") ? `${key}/`.indexOf("/", key.lastIndexOf("/_") + 1) : 0;
  const read = identity.read.filter((pattern) => pattern.startsWith(key.slice(0, hiddenEnd)));
  return isPermitted({ ...identity, read }, subtreeRead(key));
}

function quotaSchema(): z.ZodObject {
  return z.object({ kind: z.enum(["bytes", "leases"]), name: z.string(), limit: z.int(), used: z.int() });
}

function enforcementSchema(): z.ZodObject {
  return z.object({
    unenforcedBy: z.array(z.string()).describe("Always empty. kvctl 1.5 requires the field."),
  });
}
